/**
 * Keeps one copy of each Bloom filter per machine (PROTOCOL 8.9): the relay lends its copies, and its siblings borrow them.
 *
 * Every Bloom filter begins as a private copy, and returns to one whenever sharing fails. A review moves each towards shared memory. Large
 * Bloom filters take tens of milliseconds to copy, so a review copies one at most.
 */
import type { NodeId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { LentCopy, SharedFilters } from '../../core/ports/shared-filters.ts'
import type { SharedMemory } from '../../core/ports/shared-memory.ts'
import type { ExchangeContext } from '../exchange-options.ts'
import type { LocalInterest } from '../local-interest.ts'
import type { MemberInterest } from '../member-interest.ts'
import type { CoveredTargets, MachineRelay } from '../relay/machine-relay.ts'
import type { RemoteInterest } from '../remote-interest.ts'
import { applyExactChanges, decodeDelta, type InterestDelta } from '../wire/delta-codec.ts'
import type { Envelope } from '../wire/envelope-codec.ts'
import { decodeInterestFrame, encodeOffers } from '../wire/interest-frame-codec.ts'
import { DeferredTopics } from './deferred-topics.ts'
import { FilterBorrower, type DescribedOffer } from './filter-borrower.ts'
import { FilterLender } from './filter-lender.ts'
import type { FilterLoan } from './filter-loan.ts'

/** The delay of a review after an event or a copy, and after one that found the relay behind or memory short. */
const REVIEW_MS = 20
const RETRY_MS = 1000

/** What a review has done about one Bloom filter. */
type Step = 'none' | 'copied' | 'retry'

interface SharingComponents extends Pick<ExchangeContext, 'clock' | 'logger' | 'transport'> {
  readonly memory: SharedMemory
  readonly filters: SharedFilters
  readonly local: Pick<LocalInterest, 'summary' | 'segment'>
  readonly relay: Pick<MachineRelay, 'ownRelay'>
  readonly members: ReadonlyMap<NodeId, MemberInterest>
  /** True while the member's checksums are needed here, which a borrowed Bloom filter does not have. */
  readonly needsChecksums: (nodeId: NodeId) => boolean
}

export class FilterSharing {
  readonly deferred: DeferredTopics
  readonly borrower: FilterBorrower
  readonly #components: SharingComponents
  readonly #lender: FilterLender
  #own: LentCopy | undefined
  /** The siblings that have been told of all offers, on their current link. */
  readonly #informed = new Set<MemberInterest>()
  /** The id of the control block in each sibling's latest `offers` frame. */
  readonly #announcedBlocks = new WeakMap<MemberInterest, number>()
  #hasWarned = false
  #review: { readonly timer: Timer; readonly delayMs: number } | undefined
  #hasHadSiblings = false
  #isRunning = false

  constructor(components: SharingComponents) {
    const { clock, memory, filters } = components
    this.#components = components
    this.#lender = new FilterLender(memory)
    this.deferred = new DeferredTopics(clock, filters)
    const onMatchingAll = (): void => this.reviewSoon()
    this.borrower = new FilterBorrower({ memory, filters, deferred: this.deferred, onMatchingAll })
  }

  start(): void {
    this.#isRunning = true
    this.reviewSoon()
  }

  /** Call when the members, their links or the state of their interest may have changed. */
  reviewSoon(delayMs = REVIEW_MS): void {
    this.#hasHadSiblings ||= this.#components.members.values().some(({ isSibling }) => isSibling)
    if (!this.#isRunning || !this.#hasHadSiblings || (this.#review?.delayMs ?? Infinity) <= delayMs) return
    this.#review?.timer.cancel()
    this.#review = { timer: this.#components.clock.schedule(delayMs, () => this.#reviewNow()), delayMs }
  }

  onLinkDown(member: MemberInterest): void {
    this.#informed.delete(member)
  }

  /** Handles a sibling's `offers` frame. */
  onOffers(sibling: MemberInterest, regionId: number): void {
    this.#announcedBlocks.set(sibling, regionId)
    this.reviewSoon()
  }

  /** Call before a member's interest is disposed of. It may be kept for an offline node, which needs a complete private copy. */
  onLeaving(member: MemberInterest): void {
    const { remote } = member
    if (remote.loan?.trim() === false) remote.markStale()
    this.#components.filters.unshare(remote.peer.nodeId)
    this.#informed.delete(member)
  }

  /** Call after the index has applied a member's delta, or else a repair. */
  onApplied(remote: RemoteInterest, delta: InterestDelta | undefined): void {
    const { nodeId, incarnation } = remote.peer
    const lent = this.#lender.progressOf(incarnation)
    if (lent === undefined) return
    const { progress } = remote
    // A repair has undone forged changes. The siblings may have skipped to their sequence, so they need a repair too.
    if (progress.sequence < lent.sequence) this.#components.filters.unshare(nodeId)
    else this.#lender.written(incarnation, progress, delta)
  }

  /** Call with this member's own deltas, before they are sent. */
  onPublished(messages: readonly Uint8Array[]): void {
    if (this.#own === undefined) return
    const { exactCount } = this.#components.local.summary()
    for (const message of messages) {
      const delta = decodeDelta(message) as InterestDelta
      applyExactChanges(delta.exact, this.#own)
      this.#lender.written(delta.incarnation, { sequence: delta.lastSequence, exactCount }, delta)
    }
  }

  /** Call when this member's own Bloom filter has been rebuilt. */
  onNewGeneration(): void {
    this.#releaseOwn()
    this.reviewSoon()
  }

  /** Returns the targets of a relayed delta that need not get it. */
  cover({ origin, frame, targets }: Envelope): CoveredTargets | undefined {
    const sequence = this.#lender.progressOf(origin)?.sequence
    const decoded = sequence === undefined ? undefined : decodeInterestFrame(frame)
    if (sequence === undefined || decoded?.type !== 'delta' || decoded.delta.incarnation !== origin)
      return undefined
    return { sequence, targets: targets.filter(target => this.#lender.covers(target, decoded.delta)) }
  }

  stop(): void {
    this.#isRunning = false
    this.#review?.timer.cancel()
    this.deferred.stop()
  }

  #reviewNow(): void {
    this.#review = undefined
    const members = [...this.#components.members.values()]
    const siblings = members.filter(({ isSibling }) => isSibling)
    const incarnations = new Set(siblings.map(({ remote }) => remote.peer.incarnation))
    this.#lender.retainSiblings(incarnation => incarnations.has(incarnation))
    this.borrower.retainLenders(incarnation => incarnations.has(incarnation))
    if (this.#lender.hasFormerBlocks) this.reviewSoon(RETRY_MS)
    const relay = siblings.find(({ remote }) => remote.peer.nodeId === this.#components.relay.ownRelay)
    const borrowers = relay === undefined ? siblings.filter(sibling => this.#canShare(sibling)) : []
    const settled = members.filter(member => member.remote.isSettled && this.#canShare(member))
    let steps = this.#endAll(settled)
    if (relay !== undefined) steps = this.#borrowAll(settled, relay)
    else if (borrowers.length > 0) steps = this.#lendAll(settled)
    for (const step of steps) {
      if (step !== 'none') this.reviewSoon(step === 'copied' ? REVIEW_MS : RETRY_MS)
      if (step === 'copied') break
    }
    for (const sibling of borrowers) this.#inform(sibling)
  }

  /** True if the member is linked, and runs a release that shares Bloom filters. */
  #canShare({ isLinkUp, remote }: MemberInterest): boolean {
    return isLinkUp && this.#components.transport.capabilities.supports(remote.peer.nodeId, 'sharedFilters')
  }

  #inform(sibling: MemberInterest): void {
    if (this.#informed.has(sibling)) return
    const { nodeId, incarnation } = sibling.remote.peer
    const regionId = this.#lender.blockFor(incarnation)
    if (regionId !== undefined && this.#components.transport.send(nodeId, 'interest', encodeOffers(regionId)))
      this.#informed.add(sibling)
    else this.reviewSoon(RETRY_MS)
  }

  *#lendAll(members: readonly MemberInterest[]): Generator<Step> {
    const { filters, local } = this.#components
    if (this.#own === undefined) {
      const summary = local.summary()
      yield this.#lend(summary, lent => {
        this.#own = filters.lendCopy(summary.bits, index => local.segment(index), lent)
        return this.#own?.location
      })
    }
    for (const { remote } of members) {
      const { nodeId, incarnation } = remote.peer
      if (this.#lender.progressOf(incarnation) !== undefined) continue
      if (remote.loan !== undefined) yield this.#endLoan(remote)
      else yield this.#lend({ ...remote.progress, incarnation }, lent => filters.lend(nodeId, lent))
    }
  }

  #lend(...args: Parameters<FilterLender['lend']>): Step {
    if (this.#lender.lend(...args)) {
      this.#informed.clear()
      return 'copied'
    }
    if (!this.#hasWarned)
      this.#components.logger.warn(
        'cannot allocate shared memory, so each worker keeps its own routing tables; allow the shmget system call',
        {
          event: 'interest.sharing-refused',
        },
      )
    this.#hasWarned = true
    return 'retry'
  }

  *#borrowAll(members: readonly MemberInterest[], relay: MemberInterest): Generator<Step> {
    const { incarnation } = relay.remote.peer
    const regionId = this.#announcedBlocks.get(relay)
    if (regionId !== undefined && !this.borrower.open(incarnation, regionId)) yield 'retry'
    const offers = this.borrower.offersOf(incarnation)
    if (offers.size > 0) this.#releaseOwn()
    for (const { remote } of members) {
      const offer = offers.get(remote.peer.incarnation)
      const usable = offer?.generation === remote.progress.generation ? offer : undefined
      yield remote.loan === undefined
        ? this.#startLoan(remote, usable)
        : this.#renewLoan(remote, remote.loan, usable)
    }
  }

  /** For a member without siblings. */
  *#endAll(members: readonly MemberInterest[]): Generator<Step> {
    for (const { remote } of members) if (remote.loan !== undefined) yield this.#endLoan(remote)
  }

  #startLoan(remote: RemoteInterest, offer: DescribedOffer | undefined): Step {
    if (offer === undefined || this.#components.needsChecksums(remote.peer.nodeId)) return 'none'
    const isRelayBehind = offer.sequence < remote.progress.sequence
    return isRelayBehind || !this.#borrow(remote, offer) ? 'retry' : 'none'
  }

  #renewLoan(remote: RemoteInterest, loan: FilterLoan, offer: DescribedOffer | undefined): Step {
    loan.trim()
    if (loan.matchesAll || this.#components.needsChecksums(remote.peer.nodeId)) return this.#endLoan(remote)
    // A former relay's loan stays until the new one has an offer, so that the workers do not all hold private copies meanwhile.
    if (offer === undefined) return loan.isWithdrawn ? this.#endLoan(remote) : 'none'
    const isSameOffer = offer.block === loan.block && !loan.isWithdrawn
    if (isSameOffer) return 'none'
    if (!this.#borrow(remote, offer)) return this.#endLoan(remote)
    // The former relay may have acknowledged changes that the new one lacks. The repair tells how far they can reach.
    remote.markStale()
    return 'none'
  }

  #borrow(remote: RemoteInterest, offer: DescribedOffer): boolean {
    const loan = this.borrower.take(remote.peer.nodeId, offer, () => remote.onLoanEnded())
    if (loan !== undefined) remote.onBorrowed(loan)
    return loan !== undefined
  }

  /** The copy is made while the relay may be writing, so a repair must verify it. */
  #endLoan(remote: RemoteInterest): Step {
    this.#components.filters.unshare(remote.peer.nodeId)
    remote.markStale()
    return 'copied'
  }

  #releaseOwn(): void {
    this.#own?.release()
    this.#own = undefined
  }
}
