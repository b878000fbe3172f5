/**
 * The worker side of `SimulationPool`: runs simulations one after another. A worker module calls `serveSimulations` and
 * is named `…-thread.ts`.
 */
import { parentPort } from 'node:worker_threads'

/** A message from a worker thread to the pool. */
export type ThreadMessage<Result> =
  { readonly result: Result } | { readonly error: unknown } | { readonly share: number }

/** Calls `simulate` for each argument from the pool and posts its progress and result. All values are cloned in transit. */
export function serveSimulations(
  simulate: (argument: never, onProgress: (share: number) => void) => Promise<unknown>,
): void {
  const port = parentPort
  if (port === null) throw new Error('a simulation thread must be started by a SimulationPool')
  port.on('message', (argument: unknown) => {
    // The cast to `never` below relies on the pool's `Argument` type matching the parameter of `simulate`.
    const onProgress = (share: number): void => port.postMessage({ share } satisfies ThreadMessage<unknown>)
    simulate(argument as never, onProgress).then(
      result => port.postMessage({ result } satisfies ThreadMessage<unknown>),
      (error: unknown) => port.postMessage({ error } satisfies ThreadMessage<unknown>),
    )
  })
}
