/**
 * Migrates client sessions from a dedicated index worker to the node's other workers (PROTOCOL 10.12).
 *
 * The worker has such sessions if it stored them before it was dedicated. Until a session
 * has migrated, it receives messages and can be resumed like any other.
 */
import type { ClusterOwnership } from '../../../coordination/cluster-ownership.ts'
import type { ClientId, NodeId } from '../../../core/ids.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import { findConfigured, type Member } from '../../../core/ports/membership.ts'
import { preferredWorker } from '../../../core/preferred-worker.ts'
import { forEachConcurrently } from '../../../core/promises.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import type { ClientDirectory } from '../../mqtt/connection/client-directory.ts'
import type { BrokerPorts } from '../broker-ports.ts'

const PASS_INTERVAL_MS = 2000
const CONCURRENT_OFFERS_MAX = 32
/** Ends a pass early, so that workers without space are not offered every session in every pass. */
const REFUSALS_PER_PASS_MAX = 64

interface EvictionPorts extends Pick<BrokerPorts, 'clock' | 'logger'> {
  /** Configured ids of the node's workers, beginning with this one. */
  readonly workers: readonly NodeId[]
  readonly clients: Pick<ClientDirectory, 'clientIds' | 'find' | 'isDraining'>
  readonly ownership: Pick<ClusterOwnership, 'offer' | 'mayAcknowledge'>
  members(): readonly Member[]
}

export class SessionEviction {
  readonly #ports: EvictionPorts
  #timer: Timer | undefined
  #isStopped = false

  constructor(ports: EvictionPorts) {
    this.#ports = ports
  }

  /** Call when the worker begins to serve. */
  serve(): void {
    if (this.#isStopped) return
    this.#timer = this.#ports.clock.schedule(
      PASS_INTERVAL_MS,
      () => void this.#pass().then(() => this.serve()),
    )
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  async #pass(): Promise<void> {
    const { ownership, logger } = this.#ports
    const offers = this.#offers()
    let migrated = 0
    let refused = 0
    await forEachConcurrently(offers, CONCURRENT_OFFERS_MAX, async ([clientId, target]) => {
      if (await ownership.offer(clientId, target).catch(() => false)) migrated++
      else if (++refused >= REFUSALS_PER_PASS_MAX) offers.return()
    })
    if (migrated > 0)
      logger.info('migrated sessions from the dedicated index worker to the other workers', {
        event: 'worker.sessions-evicted',
        migrated,
        refused,
      })
  }

  /** Yields each offline session with the worker to which the primary process passes its client on a plain MQTT listener. */
  *#offers(): Generator<readonly [ClientId, NodeId], void> {
    const { workers, clients, ownership } = this.#ports
    const members = workers.map(worker => findConfigured(this.#ports.members(), worker))
    for (const clientId of clients.clientIds()) {
      if (this.#isStopped || clients.isDraining || !ownership.mayAcknowledge()) return
      const target = members[preferredWorker(clientId, workers.length, 1)]
      if (target?.state !== 'ready' || queueNameOf(clientId) !== undefined) continue
      const session = clients.find(clientId)
      if (session?.isConnected === false && session.departure === undefined) yield [clientId, target.nodeId]
    }
  }
}
