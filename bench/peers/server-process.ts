import { spawn, type ChildProcess, type SpawnOptions } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as pause } from 'node:timers/promises'

const OUTPUT_LENGTH_MAX = 20_000
const START_TIMEOUT_MS = 300_000
const POLL_MS = 50

interface ServerOptions extends SpawnOptions {
  /** Polled after each start. A rejection counts as false. */
  readonly isReady: () => Promise<boolean>
  /** The signal that ends the server without a clean shutdown. */
  readonly killSignal: NodeJS.Signals
}

/** A server such as Kafka or PostgreSQL, in a child process that can be killed and restarted on the same data. */
export class ServerProcess {
  readonly #command: readonly [string, ...string[]]
  readonly #options: ServerOptions
  #child: ChildProcess | undefined

  constructor(command: readonly [string, ...string[]], options: ServerOptions) {
    this.#command = command
    this.#options = options
  }

  /** Starts the server and waits until it is ready. Rejects with its output if it exits or times out first. */
  async start(): Promise<void> {
    const [program, ...args] = this.#command
    const { isReady, ...options } = this.#options
    const child = (this.#child = spawn(program, args, { ...options, stdio: ['ignore', 'pipe', 'pipe'] }))
    await once(child, 'spawn')
    const killAtExit = (): void => void child.kill(options.killSignal)
    process.once('exit', killAtExit)
    child.once('exit', () => process.off('exit', killAtExit))
    let output = ''
    for (const stream of [child.stdout, child.stderr])
      stream
        .setEncoding('utf8')
        .on('data', (text: string) => (output = output.slice(-OUTPUT_LENGTH_MAX) + text))
    const deadlineMs = Date.now() + START_TIMEOUT_MS
    while (!(await isReady().catch(() => false))) {
      if (!this.#isRunning || Date.now() > deadlineMs) {
        await this.kill()
        throw new Error(`${program} did not start:\n${output}`)
      }
      await pause(POLL_MS)
    }
  }

  async kill(): Promise<void> {
    if (this.#child === undefined || !this.#isRunning) return
    this.#child.kill(this.#options.killSignal)
    await once(this.#child, 'exit')
  }

  get #isRunning(): boolean {
    return this.#child?.exitCode === null && this.#child.signalCode === null
  }
}
