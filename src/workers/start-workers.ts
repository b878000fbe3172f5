/**
 * Runs a node as several processes. This primary process accepts connections on the ports that the workers do not share
 * (see `isHandedOver`) and hosts the node's embedded coordination store, if it has one; the workers serve the clients.
 */
import type { ChildProcess } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import type { NodeConfig } from '../config/schema.ts'
import { firstClientWorker, thisMachine, workerCount } from '../config/worker-count.ts'
import { longestStopDrainMs } from '../config/stop-drain.ts'
import { ConnectionEndLog } from '../../core/logging/connection-end-log.ts'
import { openFilesMax } from '../listeners/open-files.ts'
import { claimDataDir } from '../node/data-dir.ts'
import { openWorkersCoordination } from '../node/wiring/node-coordination.ts'
import { formerWorkers, retireWorkers, SIGNAL_INTERVAL_MS, type WorkersPorts } from './former-workers.ts'
import { serveCoordination } from './host-coordination.ts'
import { checkWorkerResources } from './worker-resources.ts'
import { openAcceptors } from './open-acceptors.ts'
import { startNodeProcesses } from './node-processes.ts'
import type { FormerWorkersUpdate, TicketSecret } from './node-protocol.ts'
import type { NodeEndpoints } from './running-nodes.ts'
import { createRuntimeDirectory, removeStaleRuntimeDirectories } from './runtime-directory.ts'
import { WorkerDispatcher } from './worker-dispatcher.ts'
import { workerId } from '../../core/ids.ts'
import { workerConfig } from '../config/worker-plan.ts'

export interface WorkersNode {
  /** Resolves with the node's public endpoints once every worker is listening. */
  readonly listening: Promise<NodeEndpoints>
  /** Resolves once every worker is ready, and every former worker serves its sessions or has failed to start. */
  readonly ready: Promise<void>
  /** Rejects on a fatal failure; never resolves. */
  readonly failed: Promise<never>
  /** Makes the listening workers reload users, ACLs and certificates. */
  reload(): void
  /** Ends the workers' drain during `stop` by repeating SIGTERM, which they ignore within `SIGNAL_DEBOUNCE_MS` of the first. */
  abandonDrain(): void
  /** Stops the workers, which first apply `sessions.onStop`. Idempotent. */
  stop(): Promise<void>
}

/**
 * Starts the workers without waiting for them to listen. If the primary process's own setup fails, cleans up and rejects, with a
 * `GrapevineError` for known causes. An error that a worker reports during its startup rejects `WorkersNode.failed` instead.
 */
export async function startWorkers(
  config: NodeConfig,
  { clock, logger, coordinationSocket, configOrigin }: WorkersPorts,
): Promise<WorkersNode> {
  const { node, coordination, sessions } = config
  const count = workerCount(config)
  checkWorkerResources(count, { ...thisMachine(), filesMax: openFilesMax() }, logger)
  const closers: (() => Promise<void>)[] = []
  const closeAll = async (): Promise<void> => {
    for (let close = closers.pop(); close !== undefined; close = closers.pop()) await close()
  }
  try {
    await claimDataDir(node.dataDir, {
      cluster: node.cluster,
      node: node.id,
      coordination: coordination.store,
    })
    const runtime = await createRuntimeDirectory(node.dataDir)
    closers.push(() => runtime.remove())
    let socket = coordinationSocket
    if (coordination.store === 'embedded' && socket === undefined) {
      const hosted = await serveCoordination(
        await openWorkersCoordination(node.dataDir, clock, config.storage),
        runtime,
      )
      closers.push(() => hosted.close())
      socket = hosted.socket
    }
    const siblings = { directory: runtime.path, secret: randomBytes(32).toString('hex') }
    const dispatcher = new WorkerDispatcher(count, clock, firstClientWorker(config))
    const ended = new ConnectionEndLog(clock, logger)
    const acceptors = await openAcceptors(config, { clock, ended }, arrival => dispatcher.push(arrival))
    closers.push(async () => acceptors.close())

    const ids = Array.from({ length: count }, (_, index) => workerId(node.id, index))
    const former = await formerWorkers(config)
    let awaitedWorkers = former.map(index => workerId(node.id, index))
    const listening = Promise.withResolvers<NodeEndpoints>()
    const ready = Promise.withResolvers<void>()
    const notReady = new Set(ids)
    const children = new Map<string, ChildProcess>()
    let tickets: TicketSecret = { ticketSecret: randomBytes(32) }
    // A send error is ignored: the worker has exited, and its successor receives both messages when it listens.
    const send = (child: ChildProcess, message: TicketSecret | FormerWorkersUpdate): void =>
      void child.send(message, () => undefined)
    const processes = startNodeProcesses({
      orders: ids.map((_, index) => ({
        config: workerConfig(acceptors.config, index, runtime.shortPath),
        coordinationSocket: socket,
        configOrigin,
        workers: ids,
        awaitedWorkers,
        siblings,
      })),
      clock,
      logger,
      drainTimeoutMs: longestStopDrainMs(sessions),
      onListening: ({ nodeId }, child) => {
        send(child, tickets)
        send(child, { awaitedWorkers })
        dispatcher.open(ids.indexOf(nodeId), child)
        children.set(nodeId, child)
        const first = processes.nodes.get(node.id)
        if (processes.nodes.size === count && first !== undefined)
          listening.resolve({ ...first, pid: process.pid })
      },
      onReady: nodeId => {
        notReady.delete(nodeId)
        if (notReady.size === 0) ready.resolve()
      },
      onTlsReloaded: () => {
        tickets = { ticketSecret: randomBytes(32) }
        for (const child of children.values()) send(child, tickets)
      },
      onDied: nodeId => dispatcher.close(ids.indexOf(nodeId)),
    })
    closers.push(() => processes.stop())
    // Once the first worker listens, it holds the local store's lock, so no other node is using this data directory.
    listening.promise
      .then(() => removeStaleRuntimeDirectories(node.dataDir, runtime))
      .catch((error: unknown) =>
        logger.warn('cannot remove stale socket directories', {
          event: 'worker.socket-cleanup-failed',
          error: String(error),
        }),
      )
    const onFormerServing = (worker: string): void => {
      awaitedWorkers = awaitedWorkers.filter(other => other !== worker)
      for (const child of children.values()) send(child, { awaitedWorkers })
    }
    const allReady = ready.promise.then(async () => {
      if (former.length === 0 || stopping !== undefined) return
      const ports = { clock, logger, coordinationSocket: socket }
      const retiring = retireWorkers(config, former, ports, siblings, runtime.shortPath, onFormerServing)
      closers.push(() => retiring.stop())
      await retiring.started
    })
    const signalAll = (signal: NodeJS.Signals): void => {
      for (const child of children.values()) child.kill(signal)
    }
    let stopping: Promise<void> | undefined
    return {
      listening: listening.promise,
      ready: allReady,
      failed: processes.failed,
      reload: () => signalAll('SIGHUP'),
      abandonDrain: () => {
        signalAll('SIGTERM')
        const timer = clock.repeat(SIGNAL_INTERVAL_MS, () => signalAll('SIGTERM'))
        // `closeAll` runs the first closer last, so the signal is repeated until the workers have exited.
        closers.unshift(async () => timer.cancel())
      },
      stop: () => (stopping ??= closeAll()),
    }
  } catch (error) {
    await closeAll()
    throw error
  }
}
