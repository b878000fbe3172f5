/**
 * Sends this node's deltas to its peers: by gossip while changes are rare, and over each peer's link when the cluster
 * sends many deltas or is congested, or this node has sustained churn. Siblings (see `areSiblings`) always receive them over a link.
 *
 * Sending over the links is called streaming. While the cluster sends too many deltas for gossip, the batch interval grows with
 * its size, and a large cluster uses its relays instead. A delta is streamed only to the relay of a machine whose
 * workers share their Bloom filters. A late delta is then repeated on another path; digests detect any other loss.
 */
import { limits } from '../../core/limits.ts'
import type { NodeId } from '../../core/ids.ts'
import type { InterestDelta } from '../wire/delta-codec.ts'
import { encodeStreamedDelta } from '../wire/interest-frame-codec.ts'
import type { MemberInterest } from '../member-interest.ts'
import type { MachineRelay } from '../relay/machine-relay.ts'
import type { CoveredCounts } from '../sharing/filter-borrower.ts'
import { CongestionDetector } from './congestion-detector.ts'
import { LateDeltas } from './late-deltas.ts'
import { RetryDelay } from './retry-delay.ts'
import type { ExchangeContext } from '../exchange-options.ts'

/** Minimum batch interval per peer while the cluster sends too many deltas for gossip. It limits a node's frames per second. */
const STREAM_MS_PER_PEER = 0.5
/** A batch with more changes doubles `streamIntervalMs`: it indicates a mass migration, in which few clients wait for SUBACK. */
const LARGE_BATCH_CHANGES = 100
/** Time constant of the moving counts of deltas and changes. */
const RATE_WINDOW_MS = 1000
/** At or above this rate of changes, a node sends its deltas over the links, because gossip costs every receiver a signature check. */
export const CHURN_CHANGES_PER_SECOND = 300
/**
 * At most this many changes of one batch count towards the churn rate, so that a single large batch is not taken for
 * sustained churn.
 */
const COUNTED_CHANGES_MAX = 200
/**
 * Under churn, `churnIntervalMs` proposes a batch interval of 1 ms per this many changes per second, within its caps.
 * With default settings, `quietCluster` is high enough that a client subscribing to one filter at a time does not lengthen the interval.
 */
const CHURN_RATE_PER_MS = { quietCluster: 20, busyCluster: 5 }
const CHURN_MS_PER_PEER = 5
const CHURN_INTERVAL_MS_MAX = 100
/** Minimum batch interval during congestion, when SUBACK is late anyway. Each batch costs every peer a read and a write. */
const CONGESTED_MS_PER_PEER = 10
const CONGESTED_INTERVAL_MS_MAX = 200
/** Below this rate in the cluster, the number of peers does not lengthen relayed batches. Above it, a storm needs the CPU time. */
export const RELAYED_CHANGES_PER_SECOND_MAX = 10_000
/** A larger delta is streamed, which keeps a relay's links below `limits.interestBytesPerSecondMax`. */
const RELAYED_BYTES_MAX = 8 * 1024

interface DeltaSpreaderComponents extends ExchangeContext {
  readonly relay: MachineRelay
  readonly members: () => ReadonlyMap<NodeId, MemberInterest>
}

/** Returns the minimum batch interval while the cluster sends too many deltas for gossip. `changes` is the batch's size. */
export function streamIntervalMs(peers: number, changes: number): number {
  return peers * STREAM_MS_PER_PEER * (changes > LARGE_BATCH_CHANGES ? 2 : 1)
}

/**
 * Returns the batch interval of a node with this rate of changes. It stays at `usualMs` unless it would more than double, because
 * a longer interval has a cost: fewer acknowledgements to peers can share a socket write with a batch (see `AppliedReports`).
 */
export function churnIntervalMs(
  usualMs: number,
  peers: number,
  changesPerSecond: number,
  isClusterBusy: boolean,
): number {
  const ratePerMs = isClusterBusy ? CHURN_RATE_PER_MS.busyCluster : CHURN_RATE_PER_MS.quietCluster
  const longMs = Math.min(changesPerSecond / ratePerMs, peers * CHURN_MS_PER_PEER, CHURN_INTERVAL_MS_MAX)
  return longMs > 2 * usualMs ? longMs : usualMs
}

function idOf({ remote }: MemberInterest): NodeId {
  return remote.peer.nodeId
}

export class DeltaSender {
  /**
   * How long the cluster must have been quiet for a batch to leave early: the latest interval, or Infinity if churn has filled a large
   * batch.
   */
  quietMs = 0
  readonly retryDelay: RetryDelay
  readonly #components: DeltaSpreaderComponents
  readonly #congestion: CongestionDetector
  readonly #late: LateDeltas
  /** Exponentially decaying count of the deltas that this node sent or received. */
  #recentDeltas = 0
  /** Exponentially decaying count of this node's changes, at most `COUNTED_CHANGES_MAX` per batch. */
  #recentChanges = 0
  /** Exponentially decaying count of the changes that this node received. */
  #recentPeerChanges = 0
  #recentAsOfMs: number
  /** The origin of the latest delta; undefined if that is this node. */
  #lastOrigin: NodeId | undefined
  /** True if the latest two deltas came from the same peer. */
  #hasSingleOrigin = false
  /** The ms by which congestion or churn has lengthened the latest batch interval. */
  #churnDelayMs = 0

  constructor(components: DeltaSpreaderComponents) {
    this.#components = components
    this.#congestion = new CongestionDetector(components.clock)
    this.retryDelay = new RetryDelay(components.clock)
    this.#late = new LateDeltas(components.clock)
    this.#recentAsOfMs = components.clock.now()
  }

  /** Returns the time from a batch of `changes` to the next one. */
  nextIntervalMs(leastMs: number, changes: number): number {
    const usualMs = this.#usualIntervalMs(leastMs, changes)
    this.#churnDelayMs = this.#churnDelayFor(usualMs)
    const intervalMs = usualMs + this.#churnDelayMs
    this.quietMs = this.#churnDelayMs > 0 && changes > LARGE_BATCH_CHANGES ? Infinity : intervalMs
    return intervalMs
  }

  /** Returns how long this node's acknowledgements may wait to share a write. `changes` is the size of its latest batch. */
  acknowledgementDelayMs(changes: number): number {
    // A peer that is the only sender gains nothing from a delay, and may be waiting with its next change.
    if (this.#hasSingleOrigin) return 0
    // A large batch doubles the delay, unless churn lengthened the batch interval, which by itself makes batches larger.
    return this.#intervalMs(0, this.#churnDelayMs > 0 ? 0 : changes)
  }

  /** Returns `leastMs`, raised to `streamIntervalMs` for a batch of `changes` while the cluster sends too many deltas for gossip. */
  #intervalMs(leastMs: number, changes: number): number {
    const peers = this.#components.members().size
    return this.isClusterBusy ? Math.max(leastMs, streamIntervalMs(peers, changes)) : leastMs
  }

  /** Like `#intervalMs`, but `leastMs` while the relays have capacity to spare, because a relayed delta does not cost a frame per peer. */
  #usualIntervalMs(leastMs: number, changes: number): number {
    const hasCapacity =
      this.#components.relay.isActive &&
      changes <= LARGE_BATCH_CHANGES &&
      this.#recentChanges < CHURN_CHANGES_PER_SECOND &&
      this.#recentChanges + this.#recentPeerChanges < RELAYED_CHANGES_PER_SECOND_MAX
    return hasCapacity ? leastMs : this.#intervalMs(leastMs, changes)
  }

  /** The longest time for which batching or a failed relay may currently delay a healthy peer's acknowledgement. */
  get acknowledgementDelayMsMax(): number {
    const { relay } = this.#components
    return Math.max(
      this.#intervalMs(0, Infinity),
      relay.isActive || relay.mayCoverAny ? this.retryDelay.ms : 0,
    )
  }

  /** True while the cluster sends too many deltas for gossip. */
  get isClusterBusy(): boolean {
    this.#age()
    return this.#recentDeltas >= limits.gossipMessagesPerSecondMax
  }

  /** Returns the ms that congestion, or this node's rate of subscription changes, adds to a batch interval of `usualMs`. */
  #churnDelayFor(usualMs: number): number {
    const { isClusterBusy } = this
    const peers = this.#components.members().size
    if (this.#congestion.isCongested)
      return Math.max(0, Math.min(peers * CONGESTED_MS_PER_PEER, CONGESTED_INTERVAL_MS_MAX) - usualMs)
    return churnIntervalMs(usualMs, peers, this.#recentChanges, isClusterBusy) - usualMs
  }

  /** Counts a delta received from a member, by gossip or over the link. */
  countReceived({ nodeId, firstSequence, lastSequence }: InterestDelta): void {
    this.#hasSingleOrigin = nodeId === this.#lastOrigin
    this.#lastOrigin = nodeId
    this.#age()
    this.#recentPeerChanges += lastSequence - firstSequence + 1
    this.#recentDeltas++
  }

  /** Counts the deltas that the relay has acknowledged for this node, because they too show how busy the cluster is. */
  countCovered({ deltas, changes }: CoveredCounts): void {
    this.#hasSingleOrigin = false
    this.#age()
    this.#recentPeerChanges += changes
    this.#recentDeltas += deltas
  }

  spread(messages: readonly Uint8Array[], changes: number, lastSequence: number, linksOnly = false): void {
    const { relay, members } = this.#components
    const all = [...members().values()]
    const siblings = all.filter(({ isSibling }) => isSibling)
    this.#age()
    this.#lastOrigin = undefined
    this.#recentChanges += Math.min(changes, COUNTED_CHANGES_MAX)
    const isStreamed =
      linksOnly ||
      siblings.length === all.length ||
      this.#recentChanges >= CHURN_CHANGES_PER_SECOND ||
      this.#congestion.isCongested
    this.#congestion.sent(lastSequence, all)
    for (const message of messages) {
      const { isClusterBusy } = this
      this.#recentDeltas++
      if (relay.isActive && message.length <= RELAYED_BYTES_MAX) this.#relay(message, all, lastSequence)
      else if (isStreamed) this.#streamByMachine(message, all, lastSequence)
      else if (isClusterBusy) {
        this.#streamByMachine(message, all, lastSequence)
        this.#late.watch(lastSequence, all, this.#intervalMs(0, Infinity), () => this.#gossip(message))
      } else {
        this.#gossip(message)
        this.#streamByMachine(message, siblings, lastSequence)
      }
    }
  }

  #gossip(message: Uint8Array): void {
    this.#components.stats.deltasSent++
    this.#components.gossip.publish(message) // a digest detects any loss
  }

  #streamByMachine(message: Uint8Array, to: readonly MemberInterest[], lastSequence: number): void {
    const { relay } = this.#components
    if (message.length > RELAYED_BYTES_MAX) return this.#stream(message, to)
    const { relayed = [], direct = [] } = Object.groupBy(to, member =>
      relay.mayCover(idOf(member)) ? 'relayed' : 'direct',
    )
    this.#stream(message, direct)
    if (relayed.length > 0) this.#relay(message, relayed, lastSequence)
  }

  #relay(message: Uint8Array, to: readonly MemberInterest[], lastSequence: number): void {
    const { relay, stats, members } = this.#components
    const { relayed = [], direct = [] } = Object.groupBy(to, member =>
      member.mayRelay ? 'relayed' : 'direct',
    )
    this.#stream(message, direct)
    stats.deltasRelayed += relayed.length
    const retry = (): void => {
      const late = relayed.filter(
        member => !member.hasApplied(lastSequence) && members().get(idOf(member)) === member,
      )
      stats.relayRetries += late.length
      this.#stream(message, late)
    }
    this.retryDelay.sent(lastSequence)
    relay.request(relayed.map(idOf), 'interest', encodeStreamedDelta(message), retry, this.retryDelay.ms)
  }

  #stream(message: Uint8Array, to: readonly MemberInterest[]): void {
    if (to.length === 0) return
    const { transport, stats } = this.#components
    const frame = encodeStreamedDelta(message)
    for (const member of to) if (transport.send(idOf(member), 'interest', frame)) stats.deltasStreamed++
  }

  #age(): void {
    const nowMs = this.#components.clock.now()
    const decay = Math.exp((this.#recentAsOfMs - nowMs) / RATE_WINDOW_MS)
    this.#recentDeltas *= decay
    this.#recentChanges *= decay
    this.#recentPeerChanges *= decay
    this.#recentAsOfMs = nowMs
  }
}
