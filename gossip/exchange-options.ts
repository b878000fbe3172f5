import type { NodeId } from '../core/ids.ts'
import type { TopicHasher } from '../core/interest-hash.ts'
import type { ClockAndLogger } from '../core/ports/base-ports.ts'
import type { Gossip } from '../core/ports/gossip.ts'
import type { InterestRecords } from '../core/ports/interest-records.ts'
import type { PeerAddress, PeerTransport } from '../core/ports/peer-transport.ts'
import type { LocalIndex, RemoteIndex } from '../core/ports/routing.ts'
import type { SharedFilters } from '../core/ports/shared-filters.ts'
import type { SharedMemory } from '../core/ports/shared-memory.ts'
import type { InterestStats } from './interest-stats.ts'
import type { OfflineInterestStore } from './offline-interest-records.ts'

export interface InterestExchangeComponents extends ClockAndLogger {
  readonly gossip: Gossip
  readonly transport: PeerTransport
  /** The interest records in the coordination store. If undefined, only `gossip` mode is available. */
  readonly records?: InterestRecords
  /** Persists the last interest of offline nodes. If undefined, it is kept in memory only. */
  readonly store?: OfflineInterestStore
  /**
   * Identifies this node's current uninterrupted registration as a member; undefined while it may have lapsed. If this
   * function is omitted, an offline node matches every topic as soon as its next incarnation starts.
   */
  readonly registration?: () => number | undefined
  /** The filters of this node's clients. */
  readonly local: Pick<LocalIndex, 'filters'>
  readonly remote: Pick<RemoteIndex, 'node' | 'clear'>
  /** If undefined, this member keeps its own copy of every Bloom filter. `filters` must belong to the index behind `remote`. */
  readonly shared?: { readonly memory: SharedMemory; readonly filters: SharedFilters } | undefined
  /**
   * Called when the remote index has the peer's changes up to `sequence`, which may be well before they are acknowledged. With `sibling`,
   * it is that worker's index, for which this member acknowledges them.
   */
  readonly onApplied?: (peer: PeerAddress, sequence: number, sibling?: NodeId) => void
}

/** The dependencies that the parts of an `InterestExchange` share. */
export interface ExchangeContext extends Omit<InterestExchangeComponents, 'remote'> {
  readonly index: InterestExchangeComponents['remote']
  readonly hasher: TopicHasher
  readonly stats: InterestStats
}

export interface InterestExchangeOptions {
  /** The cluster name, which seeds the filter hashes. */
  readonly cluster: string
  /** Minimum time between this node's batches of deltas. A peer's pull or an etcd snapshot sends the pending batch early. */
  readonly batchIntervalMs: number
  /** Time between digests to each peer, unless it is up to date. Lost gossip is repaired within about two intervals. */
  readonly digestIntervalMs: number
  /** Overrides `limits.verbatimWildcardsPerShapeMax`, so that small simulations exercise wildcard summaries. */
  readonly verbatimWildcardsPerShapeMax?: number
  /** Relays at any cluster size and load, so that small simulations exercise the relays. */
  readonly alwaysRelays?: boolean
}
