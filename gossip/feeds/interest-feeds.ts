/**
 * Controls which of the two interest feeds, gossip and records in the coordination store, this node writes, reads and
 * compares.
 *
 * It executes the `FeedPlan` that it is given and reports progress; the caller runs the phases of a mode switch. Both
 * feeds carry the same deltas and duplicates are dropped, so reading both is harmless. Invariant: a delta that arrives
 * only on a feed that is compared but not read never reaches the remote index.
 */
import type { NodeId } from '../../core/ids.ts'
import { oncePerTurn } from '../../core/once-per-turn.ts'
import type { InterestRecord, InterestRecords } from '../../core/ports/interest-records.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import { incarnationName } from '../../core/ports/subscription-mode.ts'
import type {
  FeedLoad,
  FeedPlan,
  FeedProgress,
  InterestFeedSwitch,
} from '../../core/ports/subscription-mode.ts'
import type { InterestDelta } from '../wire/delta-codec.ts'
import { decodeLog, joinRecords, LOG_PREFIX } from '../wire/feed-codec.ts'
import { DeltaComparison } from '../deltas/delta-comparison.ts'
import type { ExchangeContext } from '../exchange-options.ts'
import { FeedComparison } from './feed-comparison.ts'
import { FeedForecast } from './feed-forecast.ts'
import { FeedWriter, recordedBytes } from './feed-writer.ts'
import type { LocalInterest } from '../local-interest.ts'
import type { RemoteInterest } from '../remote-interest.ts'

interface InterestFeedsComponents extends Omit<ExchangeContext, 'local'> {
  /** This node's id; undefined before its incarnation starts. */
  readonly nodeId: () => NodeId | undefined
  readonly local: Pick<LocalInterest, 'repairFor' | 'checksums' | 'size'>
  readonly batchIntervalMs: number
  /** Called for each delta in a member's records while `FeedPlan.reads` includes `etcd`. */
  readonly take: (nodeId: NodeId, delta: InterestDelta) => void
  readonly remoteOf: (nodeId: NodeId) => Pick<RemoteInterest, 'state' | 'isSettled' | 'size'> | undefined
  /** Called when `needsChecksums` may have changed. */
  readonly onComparing: () => void
  /** Called when writes to etcd are paused, which drops the deltas that were queued for it. */
  readonly onPaused: () => void
}

interface Member {
  readonly peer: PeerAddress
  watch: { close(): void } | undefined
  isWatched: boolean
  comparison: FeedComparison | DeltaComparison | undefined
  /** The result of `comparison`; undefined while it is running. */
  verdict?: { readonly difference: string | undefined } | undefined
}

const GOSSIP_ONLY: FeedPlan = { writes: ['gossip'], reads: ['gossip'], compares: undefined }

export class InterestFeeds implements InterestFeedSwitch {
  readonly stats = {
    /** Deltas received through the coordination store. */
    recordedDeltas: 0,
    recordsRejected: 0,
    /** Completed comparisons of a member's interest between gossip and etcd, whatever their verdict. */
    comparisons: 0,
    mismatches: 0,
  }
  readonly forecast: FeedForecast
  readonly #components: InterestFeedsComponents
  readonly #writer: FeedWriter | undefined
  readonly #members = new Map<NodeId, Member>()
  #plan = GOSSIP_ONLY
  #onProgress: (progress: FeedProgress) => void = () => {}
  readonly #reportSoon: () => void
  #isStoreFull = false
  #isStopped = false

  constructor(components: InterestFeedsComponents) {
    this.#components = components
    const { records, clock, local } = components
    this.forecast = new FeedForecast(clock, components.batchIntervalMs)
    this.#reportSoon = oncePerTurn(clock, () => {
      if (!this.#isStopped) this.#onProgress(this.#progress())
    })
    if (records === undefined) return
    this.#writer = new FeedWriter({
      records,
      clock,
      local,
      onChanged: fault => {
        this.#isStoreFull = fault === 'full'
        this.#reportSoon()
      },
    })
  }

  follow(plan: FeedPlan, onProgress: (progress: FeedProgress) => void): void {
    if (this.#isStopped) return
    const before = this.#plan
    this.#plan = plan
    this.#onProgress = onProgress
    this.#isStoreFull = false
    const writer = this.#writer
    if (uses(plan, 'etcd') && writer === undefined)
      throw new Error('etcd mode requires a coordination store for interest records')
    if (plan.writes.includes('etcd') && !this.isEtcdPaused) writer?.start()
    else if (writer?.isRunning === true) writer.stop()
    if (keepsRecords(before) && !keepsRecords(plan)) writer?.erase()
    if (this.isEtcdPaused && before.isEtcdPaused !== true) this.#components.onPaused()
    for (const member of this.#members.values()) this.#endComparison(member)
    this.#applyPlan()
  }

  get writesGossip(): boolean {
    return this.#plan.writes.includes('gossip')
  }

  /** True while deltas must be sent over the links, because members that read only etcd ignore gossip. */
  get isEtcdPaused(): boolean {
    return this.#plan.isEtcdPaused === true
  }

  /** True while members depend on the coordination store to receive deltas. */
  get dependsOnEtcd(): boolean {
    return !this.#plan.reads.includes('gossip') || !this.writesGossip
  }

  /** True while the member's stored snapshot is compared with its checksums in the index. */
  needsChecksums(nodeId: NodeId): boolean {
    return this.#members.get(nodeId)?.comparison instanceof FeedComparison
  }

  /** Estimates the bytes that all members would occupy in the coordination store in `etcd` mode. */
  recordedBytes(): number {
    const { local, remoteOf } = this.#components
    const sizes = [...this.#members.keys()].flatMap(nodeId => remoteOf(nodeId)?.size ?? [])
    return [local.size, ...sizes].reduce((sum, size) => sum + recordedBytes(size), 0)
  }

  /** Estimates this member's writes in `etcd` mode. */
  feedLoad(): FeedLoad {
    return this.forecast.load(this.#components.local.size)
  }

  /** Queues encoded deltas for the coordination store, if this node is writing there. See `FeedWriter.add`. */
  spread(messages: readonly Uint8Array[], isUrgent: boolean): void {
    this.#writer?.add(messages, isUrgent)
  }

  /** Called when this node's Bloom filter has been rebuilt. */
  onNewGeneration(): void {
    this.#writer?.renew()
  }

  /** Called for each delta received by gossip or over a link. Returns true if it should be applied to the index. */
  onGossip(nodeId: NodeId, delta: InterestDelta, via: 'gossip' | 'link'): boolean {
    const isTrial = this.#plan.compares === 'gossip'
    this.#members.get(nodeId)?.comparison?.onDelta(delta, isTrial)
    // In `etcd` mode, the link carries the deltas that are overdue, and all those of a member that has paused its writes.
    return via === 'link' ? !isTrial : this.#plan.reads.includes('gossip')
  }

  /** Called when the member's state in the index changes. */
  onIndexed(nodeId: NodeId): void {
    this.#members.get(nodeId)?.comparison?.onIndexed()
  }

  setMembers(peers: readonly PeerAddress[]): void {
    const live = new Map(peers.map(({ nodeId, incarnation }) => [nodeId, incarnation]))
    for (const [nodeId, member] of this.#members) {
      if (live.get(nodeId) === member.peer.incarnation) continue
      this.#detach(member)
      this.#members.delete(nodeId)
    }
    for (const peer of peers) {
      if (this.#members.has(peer.nodeId)) continue
      this.#members.set(peer.nodeId, { peer, watch: undefined, isWatched: false, comparison: undefined })
    }
    this.#applyPlan()
  }

  stop(): void {
    this.#isStopped = true
    this.#writer?.stop()
    for (const member of this.#members.values()) this.#detach(member)
  }

  /** Starts or stops watching the members' records, and starts the missing comparisons, as the plan requires. */
  #applyPlan(): void {
    const { reads, compares } = this.#plan
    const { records } = this.#components
    this.#reportSoon()
    if (records === undefined || this.#isStopped) return
    const isWatchWanted = reads.includes('etcd') || compares === 'etcd'
    const successor = this.#successor()
    for (const [nodeId, member] of this.#members) {
      if (isWatchWanted) member.watch ??= this.#watch(member, records)
      else this.#unwatch(member)
      if (compares !== undefined) this.#compare(member, records, nodeId === successor)
    }
    this.#components.onComparing()
  }

  /** Returns the next member in the ring of node ids. This node checks its snapshot, so a switch reads each snapshot only once. */
  #successor(): NodeId | undefined {
    const self = this.#components.nodeId() ?? ''
    const ring = [...this.#members.keys()].sort()
    return ring.find(nodeId => nodeId > self) ?? ring[0]
  }

  #watch(member: Member, records: InterestRecords): { close(): void } {
    const { nodeId, incarnation } = member.peer
    return records.watch(nodeId, incarnation, LOG_PREFIX, {
      onReset: all => {
        this.#onRecords(member, all)
        if (member.isWatched) return
        member.isWatched = true
        this.#reportSoon()
      },
      onPut: some => this.#onRecords(member, some),
    })
  }

  #unwatch(member: Member): void {
    member.watch?.close()
    member.watch = undefined
    member.isWatched = false
  }

  /** Starts a comparison, unless the member already has an adequate one. */
  #compare(member: Member, records: InterestRecords, checksSnapshot: boolean): void {
    const { hasher, clock, logger, remoteOf } = this.#components
    const { peer, comparison: existing } = member
    if (existing instanceof FeedComparison || member.verdict?.difference !== undefined) return
    if (existing !== undefined && !checksSnapshot) return
    this.#endComparison(member)
    const components = {
      records,
      hasher,
      clock,
      indexed: () => remoteOf(peer.nodeId)?.state,
      isKnown: () => remoteOf(peer.nodeId)?.isSettled === true,
      onVerdict: (difference: string | undefined) => {
        this.stats.comparisons++
        member.verdict = { difference }
        if (difference !== undefined) {
          this.stats.mismatches++
          logger.error("a peer's interest differs between the gossip and etcd feeds", {
            event: 'interest.feeds-differ',
            peer: peer.nodeId,
            difference,
          })
        }
        this.#reportSoon()
      },
    }
    member.comparison = checksSnapshot
      ? new FeedComparison(peer, components)
      : new DeltaComparison(components)
  }

  #detach(member: Member): void {
    this.#unwatch(member)
    this.#endComparison(member)
  }

  #endComparison(member: Member): void {
    member.comparison?.stop()
    member.comparison = member.verdict = undefined
  }

  #onRecords(member: Member, records: readonly InterestRecord[]): void {
    for (const { name, value } of joinRecords(records)) {
      const deltas = decodeLog(value)
      if (deltas?.every(delta => isOf(member.peer, delta)) !== true) {
        this.stats.recordsRejected++
        member.comparison?.onMalformed()
        this.#components.logger.warn('ignoring a malformed interest record of a peer', {
          event: 'interest.record-invalid',
          peer: member.peer.nodeId,
          name,
        })
        continue
      }
      for (const delta of deltas) this.#onRecorded(member, delta)
    }
  }

  #onRecorded(member: Member, delta: InterestDelta): void {
    this.stats.recordedDeltas++
    const { compares, reads } = this.#plan
    member.comparison?.onDelta(delta, compares === 'etcd')
    if (reads.includes('etcd')) this.#components.take(member.peer.nodeId, delta)
  }

  #progress(): FeedProgress {
    const { writes, reads, compares } = this.#plan
    const members = [...this.#members.values()]
    const same = members.filter(({ verdict }) => verdict !== undefined && verdict.difference === undefined)
    const differing = members.find(({ verdict }) => verdict?.difference !== undefined)
    const isWritten = !writes.includes('etcd') || this.isEtcdPaused || this.#writer?.isWritten === true
    const isRead = !reads.includes('etcd') || members.every(({ isWatched }) => isWatched)
    const isCompared = compares === undefined || same.length === members.length
    return {
      isDone: isWritten && isRead && isCompared,
      compared: same.map(({ peer }) => incarnationName(peer.nodeId, peer.incarnation)),
      fault: differing && `mismatch for ${differing.peer.nodeId}: ${differing.verdict?.difference ?? ''}`,
      isStoreFull: this.#isStoreFull,
    }
  }
}

function uses({ writes, reads }: FeedPlan, mode: 'gossip' | 'etcd'): boolean {
  return writes.includes(mode) || reads.includes(mode)
}

/** A node keeps its records as long as any member may read them, unless the store needs the space. */
function keepsRecords(plan: FeedPlan): boolean {
  return uses(plan, 'etcd') && plan.isEtcdPaused !== true
}

function isOf({ nodeId, incarnation }: PeerAddress, delta: InterestDelta): boolean {
  return delta.nodeId === nodeId && delta.incarnation === incarnation
}
