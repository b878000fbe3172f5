/** Observes the other members for `ReconnectTracker`. */
import type { CoordinationKeys } from '../../../coordination/records/keys.ts'
import { ownershipOf } from '../../../coordination/records/session-record.ts'
import type { ClientId, NodeId } from '../../../core/ids.ts'
import type { Member } from '../../../core/ports/membership.ts'
import { flushIntervalMs } from '../../../routing/forward/flush-rounds.ts'
import type { BrokerPorts } from '../broker-ports.ts'

interface ProbeContext extends Pick<BrokerPorts, 'clock' | 'coordinationStore'> {
  readonly nodeId: NodeId
  readonly keys: CoordinationKeys
  readonly coordinator: { readonly members: readonly Member[] }
  readonly forwarder: { whenFlushed(done: () => void): void }
}

/** A flush takes the path of forwarded messages, so a longer round trip means that established clients are delayed too. */
const SLOW_ROUND_TRIP_MS = 100

export class ClusterProbes {
  readonly #context: ProbeContext
  #flush: { readonly sentAtMs: number } | undefined
  #lastRoundTripMs = 0

  constructor(context: ProbeContext) {
    this.#context = context
  }

  /** Returns the clients whose sessions another member owns; none if the coordination store is unavailable. Never rejects. */
  async ownedElsewhere(clientIds: readonly ClientId[]): Promise<readonly ClientId[]> {
    const { coordinationStore, keys, nodeId } = this.#context
    const reads = clientIds.map(clientId => ({ type: 'get', key: keys.session(clientId) }) as const)
    const response = await coordinationStore.transact({ compare: [], success: reads, failure: [] })
    if (response.outcome !== 'done') return []
    const owners = response.result.results.map(result => ownershipOf(result)?.node ?? nodeId)
    return clientIds.filter((_, index) => owners[index] !== nodeId)
  }

  /** True if a round trip to the other members takes too long. Call periodically. */
  arePeersSlow(): boolean {
    const { clock, coordinator, forwarder } = this.#context
    if (this.#flush === undefined) {
      const flush = (this.#flush = { sentAtMs: clock.now() })
      forwarder.whenFlushed(() => {
        if (this.#flush !== flush) return // called again for each offline node that returns
        this.#flush = undefined
        this.#lastRoundTripMs = clock.now() - flush.sentAtMs
      })
    }
    const batchingMs = flushIntervalMs(coordinator.members.length, Infinity)
    const roundTripMs = Math.max(this.#lastRoundTripMs, clock.now() - this.#flush.sentAtMs)
    return roundTripMs > batchingMs + SLOW_ROUND_TRIP_MS
  }
}
