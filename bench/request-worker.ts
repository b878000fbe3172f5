import type { ChildProcess } from 'node:child_process'
import { RunFailure } from './load-generator.ts'
import { nodeHeapFlags, spawnPinned, stopChild } from './pinned-process.ts'
import { siblingScript } from './sibling-script.ts'

export interface RequestWorkerOptions {
  /** The caller's `import.meta.url`. `script` is relative to it and has no extension. */
  importer: string
  script: string
  args: readonly string[]
  core: number | null
  /** Number of Grapevine nodes in the process. Default: 1. */
  nodes?: number
  /** Aborting the signal kills the process. */
  signal: AbortSignal
}

/** A handle to a child process that answers requests over IPC. The child exits when this process does. */
export class RequestWorker<Request extends object, Answer> {
  readonly #child: ChildProcess
  readonly #script: string

  constructor({ importer, script, args, core, nodes, signal }: RequestWorkerOptions) {
    this.#script = script
    this.#child = spawnPinned({
      command: process.execPath,
      args: [...nodeHeapFlags(core, nodes), siblingScript(importer, script), ...args],
      core,
      signal,
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    })
    this.#child.on('error', () => {})
  }

  /** Sends a request; only one may be pending. Throws `RunFailure` if the process exits before responding. */
  async request(request: Request): Promise<Answer> {
    return await new Promise<Answer>((resolve, reject) => {
      const onExit = (): void => reject(new RunFailure(`${this.#script} exited without responding`))
      if ((this.#child.exitCode ?? this.#child.signalCode) !== null) return onExit()
      this.#child.once('exit', onExit)
      this.#child.once('message', message => {
        this.#child.off('exit', onExit)
        resolve(message as Answer)
      })
      this.#child.send(request)
    })
  }

  async stop(): Promise<void> {
    await stopChild(this.#child)
  }
}
