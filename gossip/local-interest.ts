/**
 * This node's side of the interest protocol. It numbers changes, batches them into deltas, and keeps the state that peers compare against:
 * a counting Bloom filter of hashed filters, the patterns, and the checksums of both.
 *
 * A change gets its sequence number when its batch is published, so the announced state never includes part of a batch, and a filter added
 * and removed within one batch is never announced. The first change after a pause is published at the end of the turn, later ones once per
 * batch interval, or earlier by `endInterval` or `repairFor`. Invariant: the announced state plus the pending changes equals the
 * node's current and lingering filters.
 */
import { BurstDetector } from '../core/burst-detector.ts'
import { chain } from '../core/collections/chain.ts'
import type { Incarnation, NodeId } from '../core/ids.ts'
import { TopicHasher } from '../core/interest-hash.ts'
import { limits } from '../core/limits.ts'
import type { Clock, Timer } from '../core/ports/clock.ts'
import type { LocalIndex } from '../core/ports/routing.ts'
import { hasWildcard } from '../core/topic.ts'
import { BloomRebuild, FILTERS_PER_TURN } from './bloom-rebuild.ts'
import { bloomBitsAfter, bloomBitsFor, minimumBloomBits } from './bloom-sizing.ts'
import { CountingBloom } from './counting-bloom.ts'
import { InitialHashes } from './initial-hashes.ts'
import { LingeringFilters } from './lingering-filters.ts'
import { encodeDeltas, ExactChanges } from './wire/delta-codec.ts'
import type { InterestPull, InterestSummary } from './wire/interest-frame-codec.ts'
import type { Pattern } from './wire/pattern-codec.ts'
import { PatternShares } from './pattern-shares.ts'
import { patternKey, PatternTable } from './pattern-table.ts'
import { WildcardSummaries } from './wildcard-summaries.ts'
import type { Segment } from './wire/segment-codec.ts'

/** Longest wait of the changes that concurrent migrations make. */
const MIGRATION_BATCH_MS = 100
/** Rebuilds that are not urgent are spread over this much time per peer, because each sends a whole Bloom filter to every peer. */
const REBUILD_STAGGER_MS = 1000

/** The data that brings a peer's view of this node's interest up to one sequence. */
export interface InterestRepair {
  readonly summary: InterestSummary
  readonly segments: readonly Segment[]
  /** Undefined if the peer's patterns are already correct. */
  readonly patterns: readonly Pattern[] | undefined
}

/** The size of a node's announced interest: its Bloom filter's bitmap, the filters hashed into it, and its patterns (see `Pattern`). */
export type InterestSize = Readonly<Record<'bloomBytes' | 'hashes' | 'patterns' | 'patternBytes', number>>

export interface LocalInterestComponents {
  readonly local: Pick<LocalIndex, 'filters'>
  readonly clock: Clock
  /** Sends one batch of encoded deltas to the peers. `changedAtMs` is the time of the batch's first change. */
  readonly publish: (messages: readonly Uint8Array[], lastSequence: number, changedAtMs: number) => void
  /** Called when a batch interval ends with no change pending, for example because the changes cancelled out. */
  readonly onIdle?: () => void
  /** Returns the highest sequence that all members have applied. */
  readonly appliedByAll: () => number
  /** Called after a Bloom filter rebuild, which peers must be notified of. */
  readonly onNewGeneration: () => void
  /** Returns the current minimum time between batches. */
  readonly batchIntervalMs: () => number
}

export class LocalInterest {
  /** Number of changes in the latest batch. */
  batchChanges = 0
  readonly #components: LocalInterestComponents
  readonly #hasher: TopicHasher
  readonly #patterns: PatternTable
  readonly #shares = new PatternShares()
  readonly #summaries: WildcardSummaries
  readonly #lingering: LingeringFilters
  /** Wildcard filters that are announced as text, or will be. All other filters added with `change` go into the Bloom filter. */
  readonly #verbatim = new Set<string>()
  /**
   * Hashed filters of an evicted summary, with the batch that announces their text. Their hashes are removed once all members have
   * applied that batch, because a member that borrows the Bloom filter can see a removal before earlier patterns.
   */
  readonly #unhashing = new Map<string, { sequence?: number }>()
  #nextBatch: { sequence?: number } = {}
  /** Collects the hashes of the filters added before `load` or `start`; undefined afterwards. */
  #initial: InitialHashes | undefined = new InitialHashes()
  /** The same hashes between `load` and `start`, in case the cluster needs a larger Bloom filter. */
  #loaded: InitialHashes | undefined
  #peerCount = 0
  #self: { readonly nodeId: NodeId; readonly incarnation: Incarnation } | undefined
  /** Unannounced changes of the filters in the Bloom filter: true if added, false if removed. */
  #pendingExact = new Map<string, boolean>()
  /** Unannounced patterns by `patternKey`. */
  readonly #pendingPatterns = new Map<string, Pattern>()
  #firstPendingMs = 0
  #isFlushAwaited = false
  /** Set from a flush to the end of its batch interval. */
  #interval: Timer | undefined
  readonly #migrations = new BurstDetector()
  /** True during a migration step whose changes may wait for `#migrationBatch`. */
  #mayWait = false
  #migrationBatch: Timer | undefined
  #isDraining = false
  #isStopped = false
  /** Number of changes that have been announced. */
  sequence = 0
  #generation = 1
  #exactCount = 0
  #bloom = new CountingBloom(minimumBloomBits(0))
  #rebuild: BloomRebuild | undefined
  #staggeredResize: Timer | undefined

  constructor(
    components: LocalInterestComponents,
    cluster: string,
    verbatimMax: number = limits.verbatimWildcardsPerShapeMax,
  ) {
    this.#components = components
    this.#hasher = new TopicHasher(cluster)
    this.#patterns = new PatternTable(this.#hasher)
    this.#lingering = new LingeringFilters(components.clock, filter => this.change(filter, false))
    this.#summaries = new WildcardSummaries(
      verbatimMax,
      ({ group, filter, members }) => this.changePattern(group, filter, members),
      {
        clock: components.clock,
        filters: () => this.#filters(),
        unhash: filter => this.#unhash(filter),
      },
    )
  }

  /** True if some changes have no sequence number yet. */
  get hasPending(): boolean {
    return this.#pendingExact.size > 0 || this.#pendingPatterns.size > 0
  }

  /** Time of the oldest unannounced change; Infinity if there is none. */
  get pendingSinceMs(): number {
    return this.hasPending ? this.#firstPendingMs : Infinity
  }

  get size(): InterestSize {
    const { size: patterns, bytes: patternBytes } = this.#patterns
    return { bloomBytes: 2 ** (this.#bloom.bits - 3), hashes: this.#exactCount, patterns, patternBytes }
  }

  /** Per-segment checksums of the announced Bloom filter. Do not modify. */
  get checksums(): Uint32Array {
    return this.#bloom.checksums
  }

  /** Returns a copy of one segment of the announced Bloom filter. */
  segment(index: number): Uint32Array {
    return this.#bloom.segment(index)
  }

  /**
   * Builds the Bloom filter of the filters added so far, yielding to the event loop between slices. If it is called, it must resolve
   * before `start`; if it is not called, `start` does the same work in one turn. Once it has resolved, it may be called again with the
   * number of peers, so that they do not fetch a Bloom filter that is about to be rebuilt.
   */
  async load(peerCount = 0): Promise<void> {
    this.#peerCount = peerCount
    const slices = this.#loadInSlices()
    while (!this.#isStopped && slices.next().done !== true)
      await new Promise<void>(resolve => this.#components.clock.defer(resolve))
  }

  /** Begins an incarnation at sequence 0 with the current filters. */
  start(nodeId: NodeId, incarnation: Incarnation): void {
    Array.from(this.#loadInSlices())
    this.#loaded = undefined
    this.#applyPending()
    this.#self = { nodeId, incarnation }
    this.#endBatch()
  }

  *#loadInSlices(): Generator<undefined, void> {
    const hashes = this.#initial ?? this.#loaded
    if (hashes === undefined) return
    const bits = bloomBitsFor(hashes.count, this.#lookups)
    if (hashes === this.#loaded && bits <= this.#bloom.bits) return
    this.#initial = undefined
    this.#loaded = hashes
    this.#bloom = yield* hashes.build(bits, FILTERS_PER_TURN)
    this.#exactCount = hashes.count
  }

  setPeerCount(count: number): void {
    this.#peerCount = count
    if (this.#wantedBits > this.#bloom.bits) this.#resizeLater()
  }

  /** Call exactly when a non-shared filter enters or leaves `LocalIndex.filters`, also before `start`. */
  change(filter: string, isAdd: boolean): void {
    if (this.#isStopped) return
    if (isAdd && this.#lingering.delete(filter)) return
    if (!isAdd && this.#unhashing.size > 0 && this.#unhashing.delete(filter)) this.#removeHash(filter)
    const isVerbatim =
      hasWildcard(filter) && (isAdd ? this.#addWildcard(filter) : this.#removeWildcard(filter))
    if (isVerbatim) this.changePattern('', filter, isAdd ? 1 : 0)
    else this.#changeHash(filter, isAdd)
  }

  /** Like `change` for a removal, but lets a hashed filter linger if possible. */
  removeLater(filter: string): void {
    if (this.#isStopped) return
    const hasPeers = this.#self !== undefined && this.#peerCount > 0
    const mayLinger = hasPeers && !this.#isDraining && !this.#verbatim.has(filter)
    if (!mayLinger || !this.#lingering.add(filter)) this.change(filter, false)
  }

  /** No filter lingers on a draining node: no client can return, and peers would store matching messages while the node is offline. */
  setDraining(isDraining: boolean): void {
    this.#isDraining = isDraining
    if (isDraining) this.#lingering.withdrawAll()
  }

  /** Returns a snapshot of the subscribed and the lingering filters. */
  #filters(): Iterable<string> {
    return chain(this.#components.local.filters(), this.#lingering.snapshot())
  }

  /** A faster way to add filters without wildcards before `load` or `start`. Returns false if `change` must be called instead. */
  addInitial(prefix: string, suffixes: readonly string[]): boolean {
    if (this.#initial === undefined || this.#pendingExact.size > 0) return false
    for (const suffix of suffixes) {
      this.#hasher.hashParts(prefix, suffix)
      this.#initial.add(this.#hasher.low, this.#hasher.high)
    }
    return true
  }

  #changeHash(filter: string, isAdd: boolean): void {
    this.#beginChange()
    if (this.#pendingExact.size > 0 && this.#pendingExact.delete(filter)) return
    if (isAdd && this.#initial !== undefined) {
      this.#hasher.hash(filter)
      this.#initial.add(this.#hasher.low, this.#hasher.high)
    } else this.#pendingExact.set(filter, isAdd)
  }

  /** Returns true if the new wildcard filter is to be announced verbatim, and false if it is to be hashed. */
  #addWildcard(filter: string): boolean {
    if (this.#summaries.add(filter)) return false
    this.#verbatim.add(filter)
    return true
  }

  /** Returns true if the wildcard filter was announced verbatim. */
  #removeWildcard(filter: string): boolean {
    const wasVerbatim = this.#verbatim.delete(filter)
    this.#summaries.remove(filter, !wasVerbatim)
    return wasVerbatim
  }

  /** See `EvictionPorts.unhash`. */
  #unhash(filter: string): boolean {
    if (this.#verbatim.has(filter) || this.#unhashing.has(filter)) return false
    this.#unhashing.set(filter, this.#nextBatch)
    this.changePattern('', filter, 1)
    return true
  }

  /** Call once the pending patterns have been announced. */
  #endBatch(): void {
    this.#nextBatch.sequence = this.sequence
    this.#nextBatch = {}
    this.removeUnhashed()
  }

  /** Call when `appliedByAll` may have increased. */
  removeUnhashed(): void {
    if (this.#unhashing.size === 0 || this.#isStopped) return
    const applied = this.#components.appliedByAll()
    for (const [filter, { sequence }] of this.#unhashing) {
      if (sequence === undefined || sequence > applied) return
      this.#unhashing.delete(filter)
      this.#removeHash(filter)
    }
  }

  #removeHash(filter: string): void {
    this.#verbatim.add(filter)
    this.#changeHash(filter, false)
  }

  /** Must be called whenever a pattern is added or removed, or its member count changes. */
  changePattern(group: string, filter: string, members: number): void {
    if (this.#isStopped) return
    const key = patternKey(group, filter)
    const announced = this.#patterns.membersOf(group, filter)
    const pending = this.#pendingPatterns.get(key)?.members
    const isAnnounced = members === announced
    if (isAnnounced && pending === undefined) return
    this.#shares.count(group, filter, Math.sign(members) - Math.sign(pending ?? announced))
    this.#beginChange()
    if (isAnnounced) this.#pendingPatterns.delete(key)
    else this.#pendingPatterns.set(key, { group, filter, members })
  }

  /** See `InterestListener.exceedsShare`. */
  exceedsShare(tenant: string, filter: string, group = ''): boolean {
    if ((group === '' && !hasWildcard(filter)) || this.#shares.hasRoomFor(tenant, group)) return false
    const pending = this.#pendingPatterns.get(patternKey(group, filter))?.members
    return (pending ?? this.#patterns.membersOf(group, filter)) === 0
  }

  /** Returns the counts and checksums of the announced state. Valid only after `start`. */
  summary(): InterestSummary {
    if (this.#self === undefined) throw new Error('the interest exchange was not started')
    return {
      incarnation: this.#self.incarnation,
      sequence: this.sequence,
      generation: this.#generation,
      bits: this.#bloom.bits,
      exactCount: this.#exactCount,
      exactChecksum: this.#bloom.checksum,
      patternCount: this.#patterns.size,
      patternChecksum: this.#patterns.checksum,
    }
  }

  /** Announces pending changes, then returns the parts of the state that differ from the peer's pull. */
  repairFor(pull: InterestPull): InterestRepair {
    this.#flush()
    const summary = this.summary()
    const { checksums } = this.#bloom
    const isSameFilter = pull.generation === summary.generation
    const isBorrowed = isSameFilter && pull.checksums.length === 0
    const isComparable = isSameFilter && pull.checksums.length === checksums.length
    const differs = (index: number): boolean => !isComparable || pull.checksums[index] !== checksums[index]
    const segments = isBorrowed ? [] : this.#bloom.segments([...checksums.keys()].filter(differs))
    const hasSamePatterns =
      pull.patternCount === summary.patternCount && pull.patternChecksum === summary.patternChecksum
    return { summary, segments, patterns: hasSamePatterns ? undefined : this.#patterns.all() }
  }

  stop(): void {
    this.#isStopped = true
    this.#migrationBatch?.cancel()
    this.#staggeredResize?.cancel()
    this.#lingering.withdrawAll()
    this.#summaries.stop()
    this.#rebuild = undefined
    this.#pendingExact = new Map()
    this.#pendingPatterns.clear()
  }

  #beginChange(): void {
    if (this.#self === undefined) return // `start` applies the change
    if (!this.hasPending) this.#firstPendingMs = this.#components.clock.now()
    this.scheduleFlush()
  }

  /** See `RouteBarrier.migrating`. */
  migrating<T>(step: () => T): T {
    const nowMs = this.#components.clock.now()
    this.#migrations.note(nowMs)
    this.#mayWait = this.#migrations.isBusy(nowMs)
    const result = step()
    this.#mayWait = false
    return result
  }

  /** Ensures that the pending changes will be published. */
  scheduleFlush(): void {
    if (this.#isFlushAwaited || this.#self === undefined) return
    const { clock } = this.#components
    if (this.#mayWait) {
      this.#migrationBatch ??= clock.schedule(MIGRATION_BATCH_MS, () => this.scheduleFlush())
      return
    }
    this.#migrationBatch?.cancel()
    this.#migrationBatch = undefined
    this.#isFlushAwaited = true
    clock.defer(() => this.#flushAndWait())
  }

  /** Publishes the pending changes at the end of the turn instead of the batch interval, except in concurrent migrations. */
  endInterval(): void {
    if (this.#interval === undefined || this.#mayWait) return
    this.#interval.cancel()
    this.#interval = undefined
    this.#components.clock.defer(() => this.#flushAndWait())
  }

  #flushAndWait(): void {
    this.#flush()
    const { clock, batchIntervalMs, onIdle } = this.#components
    this.#interval = clock.schedule(batchIntervalMs(), () => {
      this.#interval = undefined
      if (this.hasPending) return this.#flushAndWait()
      this.#isFlushAwaited = false
      onIdle?.()
    })
  }

  #flush(): void {
    if (this.#self === undefined) return
    if (!this.hasPending) return this.#endBatch()
    const { exact, patterns } = this.#applyPending()
    const firstSequence = this.sequence + 1
    this.batchChanges = exact.count + patterns.length
    this.sequence += this.batchChanges
    const generation = this.#generation
    const messages = encodeDeltas({ ...this.#self, firstSequence, generation, exact, patterns })
    this.#components.publish(messages, this.sequence, this.#firstPendingMs)
    this.#resizeIfDue()
    this.#endBatch()
  }

  #applyPending(): { readonly exact: ExactChanges; readonly patterns: readonly Pattern[] } {
    const exact = new ExactChanges()
    for (const [filter, isAdd] of this.#pendingExact) this.#applyExact(filter, isAdd, exact)
    // Removals go last: a batch may span several deltas, and a wider wildcard summary must arrive before the old one is removed.
    const patterns = [...this.#pendingPatterns.values()].sort(
      (a, b) => Number(a.members === 0) - Number(b.members === 0),
    )
    for (const pattern of patterns) this.#patterns.set(pattern)
    this.#pendingExact = new Map()
    this.#pendingPatterns.clear()
    return { exact, patterns }
  }

  #applyExact(filter: string, isAdd: boolean, changes: ExactChanges): void {
    this.#hasher.hash(filter)
    const { low, high } = this.#hasher
    this.#rebuild?.changed(low, high, isAdd)
    if (isAdd) {
      this.#exactCount++
      this.#bloom.add(low, high)
      changes.added(low, high)
    } else {
      this.#exactCount--
      changes.removed(low, high, this.#bloom.remove(low, high))
    }
  }

  /** See bloom-sizing.ts. Assuming that peers have this node's summaries gives every member an equal share of the wasted forwards. */
  get #lookups(): number {
    return this.#peerCount * (1 + this.#summaries.matchesMax)
  }

  get #wantedBits(): number {
    return bloomBitsAfter(this.#bloom.bits, this.#exactCount, this.#lookups)
  }

  /** Growth beyond the minimum size is staggered, because all members need it at about the same time. */
  #resizeIfDue(): void {
    const { bits } = this.#bloom
    if (this.#wantedBits > bits && minimumBloomBits(this.#exactCount) <= bits) this.#resizeLater()
    else this.#resize()
  }

  /** Resizes after a delay that depends on the node id, if that is still necessary then. */
  #resizeLater(): void {
    if (this.#staggeredResize !== undefined || this.#self === undefined || this.#isStopped) return
    this.#hasher.hash(this.#self.nodeId)
    const delayMs = ((this.#hasher.low >>> 0) / 2 ** 32) * this.#peerCount * REBUILD_STAGGER_MS
    this.#staggeredResize = this.#components.clock.schedule(delayMs, () => {
      // A flush can leave the removal of an evicted summary's hashes pending.
      while (this.hasPending) this.#flush()
      this.#staggeredResize = undefined
      this.#resize()
    })
  }

  /** Starts a rebuild if the Bloom filter is too small or far too large. No changes may be pending. */
  #resize(): void {
    const bits = this.#wantedBits
    if (this.#rebuild !== undefined || bits === this.#bloom.bits) return
    const rebuild = new BloomRebuild(bits, this.#filters(), new Set(this.#verbatim), this.#hasher)
    this.#rebuild = rebuild
    this.#continueRebuild(rebuild)
  }

  #continueRebuild(rebuild: BloomRebuild): void {
    this.#components.clock.defer(() => {
      if (this.#rebuild !== rebuild) return
      if (!rebuild.step()) return this.#continueRebuild(rebuild)
      if (rebuild.count !== this.#exactCount)
        throw new Error(
          `${this.#exactCount} filters were reported to the interest exchange, but ${rebuild.count} exist`,
        )
      this.#rebuild = undefined
      this.#bloom = rebuild.bloom
      this.#generation++
      this.#components.onNewGeneration()
      if (this.#wantedBits > this.#bloom.bits) this.#resizeLater()
    })
  }
}
