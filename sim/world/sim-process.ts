/** A process of a simulated node, and the ways in which it stops by itself. */
import { pause } from '../../core/backoff.ts'
import { type BrokerNode, STALLED_CLOSE_MS } from '../../src/node/broker-node.ts'
import type { ClientSocket } from './client-socket.ts'
import type { ProcessClock } from './process-clock.ts'
import type { SimBroker } from './sim-broker.ts'

export const DRAIN = { ratePerSecond: 100, isForced: false }
/** Maximum drain time during a graceful shutdown. */
const DRAIN_MS = 10_000
/** Time that a node takes to close its admin server and listeners. Its broker runs meanwhile. */
const SERVERS_CLOSE_MS = 100

/** The state of one process, from start to exit. */
export interface SimProcess {
  readonly clock: ProcessClock
  readonly main: SimBroker
  readonly broker: BrokerNode
  /** Promoted replicas running in this process. */
  readonly promotedReplicas: Set<SimBroker>
  readonly sockets: Set<ClientSocket>
  isStopping: boolean
}

/** Stops the broker as SIGTERM does when a node is ready, with `onStop` as `sessions.onStop`. */
export async function stopGracefully({ broker }: SimProcess, onStop: 'drain' | 'keep'): Promise<void> {
  const isKept = onStop === 'keep' && (await broker.prepareRestart({ ...DRAIN, timeoutMs: DRAIN_MS }))
  if (!isKept) await broker.control.drainWithin(DRAIN, DRAIN_MS)
  await broker.stop()
}

/** Stops the broker as `runningNode` does after a fatal error, such as a failed write. */
export async function stopAfterFailure({ broker, clock }: SimProcess): Promise<void> {
  broker.hasFailed = true
  const isStalled = broker.diskWatchdog.stall !== undefined
  await pause(clock, SERVERS_CLOSE_MS)
  await (isStalled ? Promise.race([broker.stop(), pause(clock, STALLED_CLOSE_MS)]) : broker.stop())
}
