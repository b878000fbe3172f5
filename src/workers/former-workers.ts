/**
 * Retires surplus workers after `node.workers` has been reduced. Each is started once more without accepting clients,
 * drains its sessions to the remaining workers or other nodes, and then has its data directory removed.
 */
import type { ChildProcess } from 'node:child_process'
import { rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { ConfigOrigin } from '../config/config-reload.ts'
import type { NodeConfig } from '../config/schema.ts'
import { workerCount } from '../config/worker-count.ts'
import type { NodeId } from '../../core/ids.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { SiblingOptions } from '../mesh/sibling-options.ts'
import { startNodeProcesses } from './node-processes.ts'
import { workerConfig, workerIndices, WORKERS_DIR } from '../config/worker-plan.ts'

/** If a drain times out, or is interrupted because the node stops, the next start resumes it. */
const DRAIN_TIMEOUT_MS = 3_600_000
export const SIGNAL_INTERVAL_MS = 250

export interface WorkersPorts extends ClockAndLogger {
  readonly configOrigin?: ConfigOrigin | undefined
  /** Unix socket of the embedded coordination store, if it is already being served. */
  readonly coordinationSocket?: string | undefined
}

/** Returns the indices of workers that have a data directory but are beyond the configured count. */
export async function formerWorkers(config: NodeConfig): Promise<readonly number[]> {
  const count = workerCount(config)
  return (await workerIndices(config.node.dataDir)).filter(index => index >= count)
}

/** True if the node is configured with several workers or still has data from former workers. */
export async function hasWorkers(config: NodeConfig): Promise<boolean> {
  return workerCount(config) > 1 || (await formerWorkers(config)).length > 0
}

interface Retirement {
  /** Resolves once each worker serves or has failed to start. */
  readonly started: Promise<unknown>
  /** Interrupts the drains and stops the workers. */
  stop(): Promise<void>
}

/** Starts draining the given workers. `onServing` is called once a worker's sessions can be resumed. */
export function retireWorkers(
  config: NodeConfig,
  indices: readonly number[],
  { clock, logger, coordinationSocket }: WorkersPorts,
  siblings: SiblingOptions,
  socketDir: string,
  onServing: (worker: NodeId) => void,
): Retirement {
  const children = new Set<ChildProcess>()
  const retiring = indices.map(index => {
    const own = workerConfig(retiringConfig(config), index, socketDir)
    const { id, dataDir } = own.node
    let isEmpty = false
    const started = Promise.withResolvers<void>()
    const processes = startNodeProcesses({
      // With only its own id in `workers`, the retiring worker treats the others as another machine and drains to them.
      orders: [{ config: own, coordinationSocket, siblings, workers: [id] }],
      clock,
      logger,
      drainTimeoutMs: DRAIN_TIMEOUT_MS,
      onListening: (_, child) => void children.add(child),
      onReady: () => {
        onServing(id)
        started.resolve()
        void processes.stop().then(end, end)
      },
      onDrained: () => {
        isEmpty = true
      },
    })
    const end = async (): Promise<void> => {
      if (!isEmpty) {
        logger.warn('a former worker still has sessions; their migration resumes at the next start', {
          event: 'worker.retirement-incomplete',
          worker: id,
        })
        return
      }
      try {
        await rm(dataDir, { recursive: true })
      } catch (error) {
        logger.warn(
          'the data directory of a former worker holds no sessions but could not be deleted; delete it by hand',
          { event: 'worker.directory-left', dataDir, error: String(error) },
        )
        return
      }
      await rmdir(join(config.node.dataDir, WORKERS_DIR)).catch(() => undefined) // fails while other workers' directories remain
      logger.info('a former worker has migrated all its sessions and was removed', {
        event: 'worker.retired',
        worker: id,
      })
    }
    processes.failed.catch((error: unknown) => {
      started.resolve()
      logger.error('a former worker failed to start; its sessions remain in its data directory', {
        event: 'worker.retirement-failed',
        worker: id,
        error: String(error),
      })
    })
    return { processes, started: started.promise }
  })
  return {
    started: Promise.all(retiring.map(({ started }) => started)),
    stop: async () => {
      const stopped = retiring.map(({ processes }) => processes.stop())
      // Another SIGTERM abandons the drain until the next start. Keep sending it, because a worker ignores signals that arrive within
      // `SIGNAL_DEBOUNCE_MS` of the first.
      const timer = clock.repeat(SIGNAL_INTERVAL_MS, () => children.forEach(child => child.kill('SIGTERM')))
      await Promise.all(stopped).finally(() => timer.cancel())
    },
  }
}

/** Makes the worker drain when stopped. Of its client listeners at most `mqtt.port` remains, which is handed no connections. */
function retiringConfig(config: NodeConfig): NodeConfig {
  const { node, mqtt, admin, sessions } = config
  return {
    ...config,
    node: { ...node, dedicatedIndexWorker: false },
    mqtt: {
      ...mqtt,
      listeners: [],
      tls: { ...mqtt.tls, port: undefined },
      ws: { ...mqtt.ws, port: undefined },
      wss: { ...mqtt.wss, port: undefined },
    },
    admin: { ...admin, host: '127.0.0.1', port: 0 },
    sessions: { ...sessions, onStop: 'drain', drainTimeoutMs: DRAIN_TIMEOUT_MS, restartMarker: undefined },
  }
}
