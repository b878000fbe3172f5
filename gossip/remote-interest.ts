/**
 * This node's view of the interest of one peer incarnation.
 *
 * After an initial full transfer (a repair), it applies the peer's changes to the remote index exactly once and in sequence order. While
 * the interest is unknown, the peer matches every topic (but see `inheritsRoutes`) and deltas are buffered. Losses are detected by a gap
 * or a digest; a repair then fetches the Bloom filter segments that differ, and all patterns if any differs. `onDigest` and `onRepair`
 * return the protocol violation, if any. Invariant: while the interest is known, the index holds what an honest peer announced up to
 * `sequence`, plus the filters that buffered deltas add while a rebuilt Bloom filter is awaited. With a `loan`, the machine's relay writes
 * and verifies the Bloom filter, and may be ahead.
 */
import { limits } from '../core/limits.ts'
import { SEGMENT_BITS, SEGMENT_POSITIONS } from '../core/interest-hash.ts'
import type { Timer } from '../core/ports/clock.ts'
import type { PeerAddress } from '../core/ports/peer-transport.ts'
import type { RemoteNodeInterest } from '../core/ports/remote-node-interest.ts'
import type { RemoteInterestStatus } from '../core/ports/routing.ts'
import { steppedTimeout } from '../core/stepped-timeout.ts'
import { AddedFilters } from './added-filters.ts'
import { applyExactChanges, type InterestDelta } from './wire/delta-codec.ts'
import type { FeedState } from './feeds/feed-image.ts'
import { HeldDeltas } from './deltas/held-deltas.ts'
import { RETRY_MS_MAX } from './deltas/retry-delay.ts'
import type { InterestPull, InterestSummary, RepairBegin, RepairPart } from './wire/interest-frame-codec.ts'
import { IncomingRepair } from './incoming-repair.ts'
import { PeerPatterns } from './peer-patterns.ts'
import type { FilterLoan } from './sharing/filter-loan.ts'
import type { ExchangeContext } from './exchange-options.ts'

/** Time to wait for a missing delta before requesting a repair, unless a digest or a buffer overflow triggers one sooner. */
const GAP_WAIT_MS = 250
/** The relay covers a missing delta without a notice, so a borrower checks for that at this interval. */
const COVER_CHECK_MS = 2
/** Backoff limit: after repeated checksum mismatches, the next pull waits for at most this many further digests. */
const REPAIR_BACKOFF_DIGESTS_MAX = 64

export type DeltaPath = 'gossip' | 'link' | 'relay'

interface RemoteInterestComponents extends Omit<ExchangeContext, 'onApplied'> {
  /** Requests the differences from the peer. Returns false if the frame cannot be sent. */
  readonly sendPull: (pull: InterestPull) => boolean
  /** Acknowledges the peer's changes up to `sequence`. Returns false if the frame cannot be sent. */
  readonly sendApplied: (sequence: number, isRelayed: boolean) => boolean
  /** Calls `send` once, asynchronously, when the acknowledgement is due. */
  readonly whenToSendApplied: (send: () => void, isRelayed: boolean) => void
  readonly onKnownChanged: () => void
  /** Called after a delta or a complete repair has changed `state`. */
  readonly onApplied: (sequence: number, delta?: InterestDelta) => void
  readonly onNewSummary?: () => void
}

/** Logged when a peer's known interest is found to be outdated or inconsistent. Until the repair ends, the peer matches every topic. */
export const REPAIRING = "repairing a peer's interest; all topics are forwarded to it meanwhile"

export class RemoteInterest {
  readonly peer: Pick<PeerAddress, 'nodeId' | 'incarnation'>
  readonly added: AddedFilters
  readonly #components: RemoteInterestComponents
  readonly #node: RemoteNodeInterest
  readonly #patterns: PeerPatterns
  readonly #held = new HeldDeltas()
  isKnown = false
  /** Set while the index reads the relay's Bloom filter (PROTOCOL 8.9). */
  loan: FilterLoan | undefined
  #sequence = 0
  /** The latest sequence that this node has acknowledged since the interest became known, or -1. */
  #confirmedSequence = -1
  /** Bloom filter generation of the latest repair, even an unfinished one; 0 before the first, or if it failed its checksums. */
  #generation = 0
  #exactCount = 0
  #dueTimer: Timer | undefined
  #gapTimer: Timer | undefined
  #coverTimer: Timer | undefined
  #incoming: IncomingRepair | undefined
  /** True from a pull until its repair ends or the link is lost. A link loses no frame, so a pull is never repeated on it. */
  #isPulling = false
  /** Set if `markStale` is called while a pull is outstanding, so that another pull follows the response. */
  #isAnswerStale = false
  /** The changes up to this sequence were announced by a digest, and have had time to arrive. */
  #dueSequence = 0
  /** The sequence in the latest digest. */
  #announcedSequence = 0
  #appliedAtDigest = 0
  #isFirstDigest = true
  /** True if an acknowledgement is still to be sent. */
  #isAppliedPending = true
  #isAppliedScheduled = false
  /** True if only relayed deltas await the acknowledgement. The peer repeats those if a relay loses it, but nothing else. */
  #mayRelayApplied = false
  #isDisposed = false
  /** True while the index may still use the routes that it kept while the peer was offline; see `inheritsRoutes`. */
  #hasInherited = true
  /** True until the first pull if the index has the Bloom filter of the peer's previous incarnation. */
  #hasPreviousFilter: boolean
  /** Repairs caused by a checksum mismatch since a digest last agreed. */
  #ineffectiveRepairs = 0
  #digestsToSkip = 0

  /** With `inheritsRoutes`, the routes kept while the peer was offline stay in use until `onLinkUp` or `markStale` (PROTOCOL 7.1). */
  constructor(
    peer: Pick<PeerAddress, 'nodeId' | 'incarnation'>,
    components: RemoteInterestComponents,
    inheritsRoutes = false,
  ) {
    this.peer = peer
    this.added = new AddedFilters(components.hasher)
    this.#components = components
    this.#node = components.index.node(peer.nodeId)
    const { hasher, onNewSummary } = components
    this.#patterns = new PeerPatterns({ node: this.#node, added: this.added, hasher, onNewSummary })
    this.#hasPreviousFilter = inheritsRoutes
    if (!inheritsRoutes) this.#discardInherited()
  }

  /** True if a digest or a buffered delta shows changes that the index lacks. */
  get isBehind(): boolean {
    this.#skipCovered()
    return this.#isPulling || this.#sequence < this.#announcedSequence || !this.#held.isEmpty
  }

  /** True if the interest is known, and no repair has been requested. */
  get isSettled(): boolean {
    return this.isKnown && !this.#isPulling
  }

  get progress(): Pick<FeedState, 'sequence' | 'generation' | 'exactCount'> {
    return { sequence: this.#sequence, generation: this.#generation, exactCount: this.#exactCount }
  }

  get status(): RemoteInterestStatus {
    this.#skipCovered()
    const { nodeId, incarnation } = this.peer
    const filters = (this.loan?.exactCount ?? this.#exactCount) + this.#patterns.subscriptionCount
    return { nodeId, incarnation, sequence: this.#sequence, filters, known: this.isKnown }
  }

  /** Counts and checksums of the peer's interest in the index; undefined while it is unknown, being pulled or borrowed. */
  get state(): FeedState | undefined {
    if (!this.isSettled || this.loan !== undefined) return undefined
    return {
      ...this.progress,
      exactChecksum: this.#node.checksum,
      patternCount: this.#patterns.count,
      patternChecksum: this.#patterns.checksum,
    }
  }

  /** `state` plus the incarnation and Bloom filter size, as in a digest; undefined while the interest is unknown. */
  get summary(): InterestSummary | undefined {
    const { state } = this
    if (state === undefined) return undefined
    const bits = SEGMENT_BITS + Math.log2(this.#node.checksums.length)
    return { ...state, incarnation: this.peer.incarnation, bits }
  }

  /** Size of the Bloom filter's bitmap, and the number of patterns. */
  get size(): { readonly bloomBytes: number; readonly patterns: number } {
    return {
      bloomBytes: this.#node.checksums.length * (SEGMENT_POSITIONS / 8),
      patterns: this.#patterns.count,
    }
  }

  onLinkUp(): void {
    this.#discardInherited()
    this.#isFirstDigest = true
    this.#isAppliedPending = true
    this.#mayRelayApplied = false
  }

  onLinkDown(): void {
    if (this.isKnown && this.#isPulling) this.#repair('its Bloom filter was rebuilt')
    this.#incoming = undefined // segments already written stay, so the next pull resumes the repair
    this.#isPulling = false
    this.#isAnswerStale = false
  }

  onBorrowed(loan: FilterLoan): void {
    this.loan = loan
    loan.confirm(this.#confirmedSequence)
  }

  onLoanEnded(): void {
    this.#exactCount = (this.loan as FilterLoan).exactCount
    this.loan = undefined
  }

  /** Call when this node acknowledges the changes up to `sequence`. */
  confirmed(sequence: number): void {
    this.#confirmedSequence = Math.max(this.#confirmedSequence, sequence)
    this.loan?.confirm(this.#confirmedSequence)
  }

  /** Marks the interest as unknown until a pull sent after this call is answered. */
  markStale(): void {
    this.#discardInherited()
    this.#setKnown(false)
    if (!this.#isPulling) this.#pull()
    else this.#isAnswerStale = true
  }

  /** Removes this incarnation's interest from the index, unless a successor replaces it or the node is offline (see `KeptInterest`). */
  dispose(hasSuccessor = false): void {
    this.#discardInherited()
    this.#isDisposed = true
    this.#dueTimer?.cancel()
    this.#gapTimer?.cancel()
    this.#coverTimer?.cancel()
    if (!hasSuccessor) this.#components.index.clear(this.peer.nodeId)
  }

  onDelta(delta: InterestDelta, via?: DeltaPath): void {
    this.#skipCovered()
    if (this.isKnown && delta.lastSequence <= this.#sequence) {
      if (via === 'link') this.#sendAppliedSoon() // the peer repeats a delta whose acknowledgement it lacks
      return
    }
    if (this.isSettled && this.#follows(delta)) {
      this.#apply(delta, via === 'relay')
      if (!this.#held.isEmpty) this.#applyHeld()
      return
    }
    if (!this.#held.put(delta)) {
      if (this.isKnown) this.#repair('too many deltas are buffered after a gap')
      this.#held.put(delta)
    }
    if (this.#isPulling) this.#addToOldFilter(delta)
    else this.#awaitMissing()
  }

  onDigest(digest: InterestSummary): string | undefined {
    if (digest.incarnation !== this.peer.incarnation) return 'a digest of another incarnation'
    this.#skipCovered()
    // A digest may overtake a delta, so a missing change is overdue only if an earlier digest covered it, or this is the link's first.
    const due = this.#isFirstDigest ? digest.sequence : this.#dueSequence
    const isBehindOnNewLink = this.#isFirstDigest && this.#sequence < due
    this.#isFirstDigest = false
    this.#announcedSequence = digest.sequence
    this.#expect(digest.sequence)
    // A delta may overtake a digest, so this digest need only include the changes applied here before the previous digest arrived.
    // A borrower may have skipped far beyond the digests that are waiting in its socket.
    const isAhead = digest.sequence < this.#appliedAtDigest
    this.#appliedAtDigest = this.loan === undefined ? this.#sequence : 0
    this.#countDigest(digest, due, isAhead)
    // A restarted or promoted node has mostly the same filters as before, so the first pull need only fetch the segments that differ.
    if (this.#hasPreviousFilter && this.#hasSizeOf(digest)) this.#generation = digest.generation
    if (this.#digestsToSkip > 0) this.#digestsToSkip--
    // A rebuilt Bloom filter is no loss. The old one stays in use until the repair begins.
    else if (!this.isKnown || (digest.generation !== this.#generation && !isBehindOnNewLink)) this.#pull()
    else if (isAhead) this.#repair('the applied sequence is ahead of its digest')
    else if (this.#sequence < due) this.#repair('changes were lost')
    else if (this.#sequence === digest.sequence && !this.#agreesWith(digest)) this.#onChecksumMismatch()
    else if (this.#sequence >= digest.sequence) {
      this.#ineffectiveRepairs = 0
      if (this.#isAppliedPending) this.#sendAppliedSoon()
    }
    return undefined
  }

  /** An overloaded node may read several digests at once, before it has verified the gossip that they announce. */
  #expect(sequence: number): void {
    this.#dueSequence = Math.min(this.#dueSequence, sequence)
    if (sequence <= this.#sequence || this.#dueTimer !== undefined) return
    this.#dueTimer = steppedTimeout(this.#components.clock, GAP_WAIT_MS, () => {
      this.#dueTimer = undefined
      this.#dueSequence = sequence
    })
  }

  /** Counts the digest in `stats` by comparison result. Missing changes that are not overdue yet are ignored. */
  #countDigest(digest: InterestSummary, due: number, isAhead: boolean): void {
    const { stats } = this.#components
    const isSame = this.#sequence === digest.sequence && digest.generation === this.#generation
    if (!this.isKnown) stats.digestsUnknown++
    else if (isAhead || (isSame && !this.#agreesWith(digest))) stats.digestsDiffered++
    else if (this.#sequence < due || digest.generation !== this.#generation) stats.digestsBehind++
    else stats.digestsAgreed++
  }

  /** Handles one frame of the response to a pull. */
  onRepair(frame: RepairPart): string | undefined {
    switch (frame.type) {
      case 'repair-begin':
        return this.#onRepairBegin(frame)
      case 'segments':
        return this.#incoming === undefined
          ? 'segments outside a repair'
          : this.#incoming.onSegments(frame.segments)
      case 'patterns':
        return this.#incoming === undefined
          ? 'unexpected patterns'
          : this.#incoming.onPatterns(frame.patterns)
      case 'repair-end':
        return this.#onRepairEnd()
    }
  }

  #onRepairBegin(repair: RepairBegin): string | undefined {
    if (!this.#isPulling) return 'an unsolicited repair'
    if (repair.incarnation !== this.peer.incarnation) return 'a repair of another incarnation'
    if (repair.patternCount > limits.interestPatternsMax) return 'more patterns than the per-node limit'
    const isSameFilter = repair.generation === this.#generation
    if (isSameFilter && !this.#hasSizeOf(repair)) return 'a Bloom filter of the wrong size'
    if (isSameFilter && this.loan !== undefined && repair.segments > 0)
      return 'segments of a borrowed Bloom filter'
    if (this.isKnown) this.#repair('its Bloom filter was rebuilt')
    this.#incoming = new IncomingRepair(repair, {
      ...this.#components,
      node: this.#node,
      patterns: this.#patterns,
    })
    if (!isSameFilter) {
      this.#generation = repair.generation
      this.#node.begin(repair.bits)
      if (repair.segments !== this.#node.checksums.length) return 'a Bloom filter with missing segments'
    }
    if (repair.hasPatterns) this.#patterns.clear()
    return undefined
  }

  #onRepairEnd(): string | undefined {
    if (this.#incoming === undefined) return 'a repair end without a repair'
    const { announced, hasAllSegments } = this.#incoming
    if (!hasAllSegments) return 'a repair shorter than announced'
    this.#exactCount = announced.exactCount
    if (!this.#agreesWith(announced)) {
      this.#generation = 0
      return 'a repair that does not match its checksum'
    }
    this.#generation = announced.generation
    this.#sequence = announced.sequence
    this.#appliedAtDigest = 0
    this.#incoming = undefined
    this.#isPulling = false
    this.#components.stats.repairsReceived++
    if (this.#isAnswerStale) {
      this.#isAnswerStale = false
      this.#pull()
      return undefined
    }
    this.loan?.awaitSequence(this.#sequence)
    this.added.addUnlisted()
    this.#setKnown(true)
    this.#components.onApplied(this.#sequence)
    this.#applyHeld()
    this.#sendAppliedSoon()
    return undefined
  }

  #discardInherited(): void {
    if (!this.#hasInherited) return
    this.#hasInherited = false
    this.#node.setKnown(false)
    this.#node.clearPatterns()
  }

  #follows(delta: InterestDelta): boolean {
    return delta.firstSequence === this.#sequence + 1 && delta.generation === this.#generation
  }

  #apply(delta: InterestDelta, isRelayed = false): void {
    if (this.loan === undefined) this.#exactCount += applyExactChanges(delta.exact, this.#node)
    else this.loan.add(delta)
    this.added.addHashed(delta.exact)
    for (const pattern of delta.patterns) this.#patterns.set(pattern)
    this.#components.stats.changesApplied += delta.lastSequence - delta.firstSequence + 1
    this.#sequence = delta.lastSequence
    this.#components.onApplied(this.#sequence, delta)
    this.#sendAppliedSoon(isRelayed)
    if (this.#exactCount < 0) {
      this.#exactCount = 0
      this.#repair('more filters were removed than added')
    } else if (this.#patterns.count > limits.interestPatternsMax) {
      this.#repair('it exceeds the per-node pattern limit')
    }
  }

  /** Routes new subscriptions while a rebuilt Bloom filter is awaited. Hashes fit a filter of any size, and the repair replaces this one. */
  #addToOldFilter(delta: InterestDelta): void {
    if (!this.isKnown) return
    // The patterns must stay as the pull described them.
    if (delta.patterns.some(({ members }) => members > 0)) return this.#repair('its Bloom filter was rebuilt')
    if (this.loan !== undefined) return this.loan.add(delta)
    applyExactChanges(delta.exact, {
      addExact: (low, high) => this.#node.addExact(low, high),
      removeExact() {},
    })
  }

  /** Advances past the deltas that the relay has acknowledged for this node instead of passing them on. */
  #skipCovered(): void {
    if (this.loan === undefined || !this.isSettled) return
    this.#sequence = Math.max(this.#sequence, this.loan.coveredSequence)
    if (!this.#held.isEmpty) this.#applyHeld()
  }

  #applyHeld(): void {
    for (let delta = this.#held.first; delta !== undefined && this.isKnown; delta = this.#held.first) {
      if (delta.lastSequence > this.#sequence) {
        if (!this.#follows(delta)) break
        this.#apply(delta)
      }
      this.#held.dropFirst()
    }
    if (!this.#held.isEmpty) return this.#awaitMissing()
    this.#gapTimer?.cancel()
    this.#gapTimer = undefined
  }

  #awaitMissing(): void {
    if (!this.isKnown) return
    if (this.loan !== undefined)
      this.#coverTimer ??= this.#components.clock.schedule(COVER_CHECK_MS, () => {
        this.#coverTimer = undefined
        this.#skipCovered()
      })
    if (this.#gapTimer !== undefined) return
    this.#components.stats.gaps++
    // A borrower's missing delta is probably at a slow relay.
    const waitMs = GAP_WAIT_MS + (this.loan === undefined ? 0 : RETRY_MS_MAX)
    this.#gapTimer = steppedTimeout(this.#components.clock, waitMs, () => {
      this.#gapTimer = undefined
      if (this.isSettled && !this.#held.isEmpty) this.#repair('a delta is missing')
    })
  }

  /**
   * Handles a checksum mismatch at the same sequence, as caused by a forged delta or an incorrect digest. If mismatches
   * repeat, the repairs back off exponentially, and the peer matches every topic meanwhile.
   */
  #onChecksumMismatch(): void {
    this.#ineffectiveRepairs++
    this.#digestsToSkip = Math.min(REPAIR_BACKOFF_DIGESTS_MAX, 2 ** (this.#ineffectiveRepairs - 1)) - 1
    if (this.#ineffectiveRepairs > 1) {
      this.#components.logger.warn(
        "a peer's digests repeatedly contradict its repairs; repairing less often",
        { event: 'interest.repair-throttled', peer: this.peer.nodeId, repairs: this.#ineffectiveRepairs },
      )
    }
    this.#repair('checksums differ')
  }

  #repair(reason: string): void {
    const fields = { peer: this.peer.nodeId, reason, sequence: this.#sequence }
    this.#components.logger.info(REPAIRING, { event: 'interest.repairing', ...fields })
    this.#components.stats.repairs++
    this.#setKnown(false)
    if (this.#digestsToSkip === 0) this.#pull()
  }

  #pull(): void {
    if (this.#isPulling) return
    this.#hasPreviousFilter = false
    // If the pull cannot be sent, the next digest triggers a retry.
    this.#isPulling = this.#components.sendPull({
      generation: this.#generation,
      patternCount: this.#patterns.count,
      patternChecksum: this.#patterns.checksum,
      checksums:
        this.#generation === 0 || this.loan !== undefined ? new Uint32Array(0) : this.#node.checksums,
    })
    if (this.#isPulling) for (const delta of this.#held.all) this.#addToOldFilter(delta)
  }

  /** Schedules one acknowledgement for any number of deltas. A failed send is retried after the next delta, repair or matching digest. */
  #sendAppliedSoon(isRelayed = false): void {
    this.#mayRelayApplied = isRelayed && (this.#mayRelayApplied || !this.#isAppliedPending)
    this.#isAppliedPending = true
    if (this.#isAppliedScheduled) return
    this.#isAppliedScheduled = true
    this.#components.whenToSendApplied(() => {
      this.#isAppliedScheduled = false
      if (this.#isDisposed || !this.isKnown || !this.#isAppliedPending) return
      if (this.#components.sendApplied(this.#sequence, this.#mayRelayApplied)) this.#isAppliedPending = false
    }, isRelayed)
  }

  #setKnown(known: boolean): void {
    this.isKnown = known
    this.#confirmedSequence = -1
    this.loan?.confirm(-1)
    this.#node.setKnown(known)
    this.#components.onKnownChanged()
  }

  #hasSizeOf({ bits }: InterestSummary): boolean {
    return this.#node.checksums.length === 2 ** (bits - SEGMENT_BITS)
  }

  #agreesWith(summary: InterestSummary): boolean {
    const hasSameHashes =
      this.#exactCount === summary.exactCount && this.#node.checksum === summary.exactChecksum
    return (
      (hasSameHashes || this.loan !== undefined) &&
      this.#patterns.count === summary.patternCount &&
      this.#patterns.checksum === summary.patternChecksum
    )
  }
}
