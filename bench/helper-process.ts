/** Child processes whose functions the bench calls over IPC. Arguments and results are sent as JSON. */
import { basename } from 'node:path'
import { errorMessage } from '../core/errors.ts'
import type { Logger } from '../core/ports/logger.ts'
import { nodeHeapFlags, spawnPinned, stopChild } from './pinned-process.ts'
import { type CoreRole, placeOn, RunFailure, type Scope } from './scope.ts'

type Functions = Record<string, (...args: never[]) => unknown>
type Response = { result: unknown } | { fault: string }

export interface Helper<Api extends Functions> {
  /** Only one call may be pending. Throws `RunFailure` if the function throws or the process exits. */
  call<Name extends keyof Api>(
    name: Name,
    ...args: Parameters<Api[Name]>
  ): Promise<Awaited<ReturnType<Api[Name]>>>
}

/** Starts a script that calls `serve`. `nodes` is the number of Grapevine nodes to tune V8 for; with 0, V8 keeps its defaults. */
export function startHelper<Api extends Functions>(
  scope: Scope,
  role: CoreRole,
  script: string,
  args: readonly (string | number)[] = [],
  nodes = 1,
): Helper<Api> {
  const place = placeOn(scope, role)
  const child = spawnPinned({
    ...place,
    command: process.execPath,
    args: [...(nodes === 0 ? [] : nodeHeapFlags(place.core, nodes)), script, ...args.map(String)],
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  })
  scope.own({ stop: () => stopChild(child) })
  const ended = new Promise<Response>(resolve => {
    const onEnd = (): void => resolve({ fault: `${basename(script)} exited without responding` })
    child.on('error', onEnd).on('exit', onEnd)
  })
  return {
    async call(name, ...args) {
      const responded = new Promise<Response>(resolve => child.once('message', resolve))
      child.send({ name, args })
      const response = await Promise.race([responded, ended])
      scope.signal.throwIfAborted()
      if ('fault' in response) throw new RunFailure(response.fault)
      return response.result as never
    },
  }
}

/** Runs in the child: answers the parent's calls, and exits when the parent does. */
export function serve(api: Functions): void {
  process.on('message', ({ name, args }: { name: string; args: never[] }) => {
    new Promise(resolve => resolve(api[name]!(...args))).then(
      result => process.send?.({ result }),
      (error: unknown) => process.send?.({ fault: errorMessage(error) }),
    )
  })
  process.on('disconnect', () => process.exit(0))
}

/** The logger of production code in a helper process. */
export const helperLogger: Logger = {
  debug() {},
  info() {},
  warn: (message, fields) => console.error(message, fields),
  error: (message, fields) => console.error(message, fields),
  child: () => helperLogger,
}
