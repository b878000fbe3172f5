import { flushCompileCache } from 'node:module'
import type { NodeConfig } from '../src/config/schema.ts'
import { longestStopDrainMs } from '../src/config/stop-drain.ts'
import { workerCount } from '../src/config/worker-count.ts'
import { SystemClock } from '../src/system/system-clock.ts'
import type { WorkersPorts } from '../src/workers/former-workers.ts'
import { startWorkers } from '../src/workers/start-workers.ts'
import { withProgress, STOP_DEADLINE_MS, stopInTime } from './waiting.ts'
import { untilStopped } from './process-handlers.ts'
import type { NodeEvents } from './run-node.ts'

/** Like `runNode`, for a node that has several workers or still has the data of former ones. */
export async function runWorkers(
  config: NodeConfig,
  ports: Omit<WorkersPorts, 'clock'>,
  events: NodeEvents,
): Promise<number> {
  const { logger } = ports
  const what = `the ${workerCount(config)} workers of ${config.node.id}`
  const stopRequest = untilStopped(logger, () => void starting.then(node => node.reload()))
  const starting = startWorkers(config, { ...ports, clock: new SystemClock() })
  const node = await starting
  const run = async (): Promise<never> => {
    events.onListening(await withProgress(() => `${what} to start`, node.listening))
    await withProgress(() => `${what} to be ready`, node.ready)
    flushCompileCache()
    events.onReady()
    return await node.failed
  }
  try {
    const { fault, forced: forcedStop } = await Promise.race([stopRequest, run(), node.failed])
    void forcedStop.then(() => node.abandonDrain())
    const deadlineMs = STOP_DEADLINE_MS + longestStopDrainMs(config.sessions)
    return (await stopInTime(what, node.stop(), deadlineMs)) || (fault === undefined ? 0 : 1)
  } catch (error) {
    await stopInTime(what, node.stop())
    throw error
  }
}
