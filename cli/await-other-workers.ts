import type { GrapevineNode } from '../src/node/grapevine-node.ts'
import type { FromNodeProcess, StopRelease } from '../src/workers/node-protocol.ts'
import type { StopRequest } from './process-handlers.ts'

const REPORT_INTERVAL_MS = 1000

/** A worker's side of `StopBarrier`: resolves when this worker's drain (`preparing`) and those of the node's other workers have ended. */
export async function awaitOtherWorkers(
  node: GrapevineNode,
  preparing: Promise<unknown>,
  stop: StopRequest,
): Promise<void> {
  let isPrepared = false
  const report = (): void => {
    const message: FromNodeProcess = { type: 'stopping', isPrepared }
    // A send error is ignored: a closed IPC channel forces the stop.
    process.send?.(message, undefined, undefined, () => undefined)
  }
  const released = new Promise<void>(resolve => {
    process.on('message', ({ mayExit }: Partial<StopRelease>) => {
      if (mayExit === true) resolve()
    })
  })
  const timer = setInterval(report, REPORT_INTERVAL_MS)
  try {
    await preparing
    isPrepared = true
    report()
    // A worker that has not drained must not wait, because it would keep accepting clients.
    if (node.drainStatus().state !== 'idle') await Promise.race([released, stop.forced, node.stopped])
  } finally {
    clearInterval(timer)
  }
}
