/**
 * The ordered queue of QoS ≥ 1 publications that one peer has not accepted.
 *
 * In direct mode, publications are in memory and publishers wait for the peer. In durable mode, used while the peer is lagging or offline,
 * they go to the outbox, publishers wait only for the disk unless the outbox is full, and a window is read back for sending. Durable mode
 * ends when the peer is online and has caught up (`#leaveDurable`). Invariants: publications are sent in the order added; a publisher is
 * acknowledged only when the peer has the publication or the outbox has committed it, unless the publication is refused, redispatched or
 * dropped (see `setOffline` and `abandon`).
 *
 * Unless the operator has set a limit, the outbox stores everything that reaches it. At its share of the disk, publishers are paused, and
 * later refused before their messages are routed (PROTOCOL 1.17).
 */
import type { Backlog } from '../../core/disk-share.ts'
import type { ClientId, NodeId } from '../../core/ids.ts'
import { errorMessage } from '../../core/errors.ts'
import { bytesMaxWithExpired, messagesMaxWithExpired } from '../../core/expiry/expiry-sweeper.ts'
import { limits } from '../../core/limits.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { OutboxRecord } from '../../core/ports/storage/outbox-journal.ts'
import type { Acceptance } from '../../core/ports/routing.ts'
import { isQueueOffer } from '../local-router.ts'
import { isForGroup, qosOf, withExpiry, withoutTarget } from '../wire/forward-codec.ts'
import { CountingAcceptance } from '../../core/counting-acceptance.ts'
import type { Outbox } from './outbox.ts'
import { OutgoingForwards, type OutgoingForward } from './outgoing-forwards.ts'
import { discardExpired, discardForwards } from './forward-discards.ts'
import type { ForwardContext } from './forward-context.ts'

export interface OutboxLimits {
  /** A peer that takes longer than this to accept a publication is lagging, and its queue moves to the outbox. */
  readonly acceptTimeoutMs: number
  /** The operator's limit for one peer's outbox, or Infinity. When the peer goes offline, its in-memory window is stored even beyond it. */
  readonly outboxMessagesMax: number
  /** With Infinity, the outbox may grow to its share of the disk. */
  readonly outboxBytesMax: number
  /** For this long after a planned stop, publishers wait at those limits as they do for a lagging peer. Default: 0. */
  readonly restartGraceMs?: number
}

interface PeerQueueComponents extends ForwardContext {
  readonly nodeId: NodeId
  readonly limits: OutboxLimits
  /** Called when `needsCommits` may have become true. */
  readonly onSpooling: () => void
}

/** A publication withdrawn from a peer's queue for redispatch. */
export type Undelivered = Pick<
  OutgoingForward,
  'frame' | 'expiresAtMs' | 'acceptance' | 'attempt' | 'publisher'
>

type Held = Omit<Undelivered, 'attempt'>

/** A record that is taken from memory may be uncommitted, so it needs its `OutgoingForward.gate`. */
type GatedRecord = OutboxRecord & { readonly gate?: Acceptance | undefined }

export class PeerQueue implements Backlog {
  readonly #components: PeerQueueComponents
  readonly #outbox: Outbox
  readonly outbox: Readonly<Pick<Outbox, 'count' | 'byteCount' | 'publishers' | 'readOf'>>
  readonly #onRefilled: () => void
  readonly #outgoing = new OutgoingForwards(entry => this.#onAccepted(entry))
  /** The in-memory window, as far as sending it needs. Set `lastSequence` only before anything is sent. */
  readonly outgoing: Pick<OutgoingForwards, 'next' | 'advance' | 'rewind' | 'find' | 'lastSequence'> =
    this.#outgoing
  /** Publications that wait, in order, for space in a live peer's outbox. They are neither stored nor acknowledged yet. */
  #held: Held[] = []
  /** The newest records of a nearly drained outbox. Reads alone would never catch up, because under load some are always uncommitted. */
  readonly #newest: GatedRecord[] = []
  /** True while all publications go through the outbox. */
  isDurable: boolean
  #isOffline = false
  /** Runs while an offline peer is expected back from a planned restart. */
  #restartTimer: Timer | undefined
  /** True if publishers should wait. */
  isFull = false
  /** To avoid flapping, this stays true until the queue is under half of its limits, or begins to drop messages. */
  #isAtLimit = false
  #isReading = false
  #isStopped = false
  /** Arrival time of the latest ACCEPT or RESUME. `abandon` clears it, so that the entries it releases record no latency. */
  #acceptedAtMs: number | undefined
  /**
   * Publications added so far, minus those that were withdrawn by `takeBack`, dropped for lack of space, or deleted as expired while older
   * ones were still queued.
   */
  #added = 0

  /** `onRefilled` is called after an outbox read or a handover, which may have made entries ready to send or freed space. */
  constructor(components: PeerQueueComponents, outbox: Outbox, onRefilled: () => void) {
    this.#components = components
    this.outbox = this.#outbox = outbox
    this.#onRefilled = onRefilled
    this.isDurable = outbox.count > 0
    outbox.onExpired = records => this.#dropExpired(records)
    this.#watchIfLarge()
  }

  get backlogName(): string {
    return `the outbox for ${this.#components.nodeId}`
  }

  get backlogBytes(): number {
    return this.#outbox.byteCount
  }

  get shareBytes(): number {
    const { diskShare, limits } = this.#components
    return limits.outboxBytesMax < Infinity ? Infinity : diskShare.bytesMax(diskShare.floors.outboxBytes)
  }

  releasePublishers(): void {
    if (this.isFull && !this.#isStopped) this.#useFreedSpace()
  }

  #watchIfLarge(): void {
    const { diskShare } = this.#components
    if (this.#outbox.byteCount >= diskShare.largeBytes) diskShare.watch(this)
  }

  /** True if publishers do not wait at the operator's limits, because the peer may be offline for long. */
  get #dropsAtLimit(): boolean {
    return this.#isOffline && this.#restartTimer === undefined
  }

  /** Unaccepted publications, in memory or on disk. */
  get count(): number {
    return this.#outgoing.count + this.#outbox.unreadCount + this.#held.length
  }

  /** A marker for the current end of the queue; see `hasPassed`. */
  get end(): number {
    return this.#added
  }

  /** True only if everything added before the marker `end` has left the queue. It may turn true late if some left out of order. */
  hasPassed(end: number): boolean {
    return this.count === 0 || this.#added - this.count >= end
  }

  /**
   * Queues a publication, or drops it if the peer is offline and its outbox is at a limit. `attempt` counts earlier dispatches; `publisher`
   * is the client whose message order must be kept.
   */
  add(
    frame: Uint8Array,
    expiresAtMs: number | undefined,
    acceptance: Acceptance | undefined,
    attempt: number,
    publisher: ClientId,
  ): void {
    if (!this.isDurable) {
      this.#outgoing.add(frame, expiresAtMs, acceptance, this.#components.clock.now(), attempt, publisher)
    } else if (this.#held.length === 0 && this.#outgoing.firstUnstored === undefined && this.#fits(frame)) {
      this.#store({ frame, expiresAtMs, acceptance, publisher })
    } else if (this.#dropsAtLimit && this.#fitsWithoutExpired(frame)) {
      this.#store({ frame, expiresAtMs, acceptance, publisher })
    } else if (this.#dropsAtLimit) {
      discardForwards(this.#components, 'full', [{ frame, expiresAtMs, publisher }])
      this.#added--
    } else {
      acceptance?.expect()
      this.#held.push({ frame, expiresAtMs, acceptance, publisher })
    }
    this.#added++
    this.#updateFull()
  }

  /** Releases everything up to `sequence`. Returns false if that sequence is above the last one assigned. */
  accept(sequence: number): boolean {
    this.#acceptedAtMs = this.#components.clock.now()
    if (!this.#outgoing.accept(sequence)) return false
    if (this.isDurable) {
      this.#storeWaiting()
      this.#leaveDurable()
    }
    this.#updateFull()
    return true
  }

  /** Time until the oldest publication exceeds `acceptTimeoutMs`. Undefined if the queue is empty or in durable mode. */
  get msUntilLagging(): number | undefined {
    const oldest = this.isDurable ? undefined : this.#outgoing.first
    if (oldest === undefined) return undefined
    return Math.max(0, this.#components.limits.acceptTimeoutMs - this.#ageOf(oldest))
  }

  /** Switches to durable mode until the peer accepts in time again. */
  makeDurable(): void {
    if (this.isDurable) return
    this.isDurable = true
    this.#storeWaiting()
    this.#updateFull()
  }

  /**
   * Marks an entry as refused, and returns the publication to redispatch. Returns undefined if it was already refused, is no longer queued,
   * or is a queue offer that was stored after it was sent; this queue resends that one itself.
   */
  refused(sequence: number): Undelivered | undefined {
    const entry = this.#outgoing.find(sequence)
    if (entry === undefined || entry.isRefused) return undefined
    if (!isForGroup(entry.frame)) {
      entry.isResendDue = true
      return undefined
    }
    entry.isRefused = true
    const { frame, expiresAtMs, acceptance, attempt, publisher } = entry
    entry.acceptance = undefined
    if (qosOf(frame) === 2 && !isQueueOffer(frame)) {
      // The entry is resent until its ACCEPT arrives. A restarted peer has forgotten its refusal, but delivers no expired message.
      entry.frame = withExpiry(frame)
      entry.expiresAtMs = this.#components.timeline.now()
    }
    // The outbox record stays until the redispatch has settled. The redispatch's journal writes precede its deletion, so they commit first.
    if (entry.position > 0) entry.handover = new CountingAcceptance()
    return { frame, expiresAtMs, acceptance: entry.handover ?? acceptance, attempt, publisher }
  }

  /** True if every queued publication is in the in-memory window, whether or not it is also in the outbox. */
  get isInMemory(): boolean {
    return this.#outbox.unreadCount === 0 && this.#held.length === 0
  }

  /** Withdraws the matching entries, which must not be in the outbox. Returns those not already refused and redispatched. */
  takeBack(isWanted: (entry: OutgoingForward) => boolean): readonly Undelivered[] {
    const taken = this.#outgoing.extract(isWanted)
    this.#added -= taken.length
    return taken.filter(({ isRefused }) => !isRefused)
  }

  /**
   * Marks the node as offline or back. While it is offline, publishers do not wait for it: the in-memory window is stored even if it
   * exceeds the outbox's limits, and other publications are dropped at those limits. If `isPlanned`, the drops begin after
   * `restartGraceMs`.
   */
  setOffline(isOffline: boolean, isPlanned = false): void {
    this.#isOffline = isOffline
    this.#restartTimer?.cancel()
    this.#restartTimer = undefined
    if (!isOffline) {
      this.#leaveDurable()
      return
    }
    this.isDurable = true
    // The sweep has skipped the entries that it found in the window while they could still be sent.
    for (const { position, expiresAtMs } of this.#outgoing.entries())
      if (position > 0) this.#outbox.watchExpiry(position, expiresAtMs)
    this.#storeWaiting()
    const { clock, limits } = this.#components
    if (isPlanned && limits.restartGraceMs !== undefined) {
      this.#restartTimer = clock.schedule(limits.restartGraceMs, () => {
        this.setOffline(true)
        this.#onRefilled()
      })
    } else this.#dropHeld()
    this.#updateFull()
  }

  #dropHeld(): void {
    const held = this.#held
    this.#held = []
    discardForwards(this.#components, 'full', held)
    for (const { acceptance } of held) acceptance?.settle()
    this.#added -= held.length
  }

  /**
   * Empties the in-memory window as if the peer had refused the matching entries and accepted the others. Returns the
   * publications that are discarded instead of being passed to `redispatch`.
   */
  abandon(
    isWanted: (entry: OutgoingForward) => boolean,
    redispatch: (one: Undelivered) => void,
  ): OutgoingForward[] {
    const discarded: OutgoingForward[] = []
    this.#acceptedAtMs = undefined
    for (let entry = this.#outgoing.first; entry !== undefined; entry = this.#outgoing.first) {
      const undelivered = isWanted(entry) ? this.refused(entry.sequence) : undefined
      if (undelivered !== undefined) redispatch(undelivered)
      if (!entry.isRefused) discarded.push(entry)
      entry.isResendDue = false
      this.#outgoing.accept(entry.sequence)
    }
    this.#updateFull()
    return discarded
  }

  /** Stops reading the outbox, because the local store is about to close. */
  stop(): void {
    this.#isStopped = true
    this.#restartTimer?.cancel()
  }

  /** True while `onCommitted` must be called. */
  get needsCommits(): boolean {
    return this.isDurable || this.#outbox.hasUncommitted
  }

  onCommitted(upTo: number): void {
    this.#outbox.onCommitted(upTo)
  }

  /**
   * Reads committed, unread outbox records while the in-memory window has space, then calls `onRefilled`. Does nothing if there are no such
   * records or no space, during another read, after a failed read, or after `stop`.
   */
  refill(): void {
    if (this.#isReading || this.#isStopped || !this.#outbox.hasReadable || !this.#hasRoom()) return
    this.#isReading = true
    void this.#read()
  }

  async #read(): Promise<void> {
    try {
      for await (const record of this.#outbox.read()) {
        if (this.#isStopped || !this.#outbox.hasReadable || !this.#hasRoom()) break
        this.#take(record)
      }
    } catch (error) {
      if (this.#isStopped) return
      this.#components.logger.error(
        'failed to read an outbox: its messages cannot be sent; check the disk and restart this node',
        { event: 'outbox.read-failed', error: errorMessage(error) },
      )
      return // leave `#isReading` set, so that the failing read is not retried
    }
    this.#isReading = false
    this.#takeNewest()
    this.#useFreedSpace() // the read may have deleted expired records
  }

  /** Continues from memory once the reads have reached `#newest`. */
  #takeNewest(): void {
    const readCount = this.#newest.length - this.#outbox.unreadCount
    if (readCount < 0 || this.#isStopped) return
    for (const record of this.#newest.splice(0).slice(readCount)) {
      if (this.#hasRoom()) this.#take(record)
      else this.#newest.push(record)
    }
  }

  #useFreedSpace(): void {
    if (this.isDurable && !this.#isStopped) this.#storeWaiting()
    this.#updateFull()
    this.#onRefilled()
  }

  #take({ position, expiresAtMs, publisher, frame, gate }: GatedRecord): void {
    const { clock, timeline } = this.#components
    if (!this.#outbox.isUnread(position)) return // the sweep has removed it
    this.#outbox.taken(position)
    if (expiresAtMs !== undefined && expiresAtMs <= timeline.now()) {
      // The record leaves ahead of those in the window, so it must not count towards `hasPassed`.
      if (this.#outgoing.count > 0) this.#added--
      discardExpired(this.#components, this.#outbox, [{ position, frame, publisher, expiresAtMs }])
    } else {
      // Copy the frame, because sending modifies it.
      const copy = Uint8Array.from(frame)
      this.#outgoing.addStored(copy, expiresAtMs, position, clock.now(), publisher, gate)
    }
  }

  /** Removes the unread ones among these records, and the expired entries in the window of an offline peer. */
  #dropExpired(records: readonly OutboxRecord[]): void {
    const nowMs = this.#components.timeline.now()
    const isExpired = ({ position, isRefused, expiresAtMs = Infinity }: OutgoingForward): boolean =>
      position > 0 && !isRefused && expiresAtMs <= nowMs
    const unread = records.filter(({ position }) => this.#outbox.isUnread(position))
    const inWindow =
      this.#isOffline && unread.length < records.length ? this.#outgoing.extract(isExpired) : []
    discardExpired(this.#components, this.#outbox, [...unread, ...inWindow])
    this.#added -= unread.length + inWindow.length
    if (unread.length > 0) this.#newest.length = 0
    this.#useFreedSpace()
  }

  #hasRoom(): boolean {
    const { count, byteCount } = this.#outgoing
    return count < limits.outboxWindowMessagesMax && byteCount < limits.outboxWindowBytesMax
  }

  #fits(frame: Uint8Array): boolean {
    const { outboxMessagesMax, outboxBytesMax } = this.#components.limits
    return this.#outbox.count < outboxMessagesMax && this.#outbox.byteCount + frame.length <= outboxBytesMax
  }

  #fitsWithoutExpired(frame: Uint8Array): boolean {
    const { outboxMessagesMax, outboxBytesMax } = this.#components.limits
    const { count, byteCount } = this.#outbox
    if (!this.#outbox.isMakingRoom() || count >= messagesMaxWithExpired(outboxMessagesMax)) return false
    return byteCount + frame.length <= bytesMaxWithExpired(outboxBytesMax)
  }

  /** Writes waiting publications to the outbox until it is full. An offline peer's in-memory window is always written. */
  #storeWaiting(): void {
    const { stats, onSpooling } = this.#components
    onSpooling()
    for (let entry = this.#outgoing.firstUnstored; entry !== undefined;) {
      if (!this.#isOffline && !this.#fits(entry.frame)) return
      if (!entry.isRefused) this.#outgoing.replaceFrame(entry, storedForm(entry.frame))
      const sequence = this.#outbox.add(entry.frame, entry.expiresAtMs, entry.publisher)
      stats.stored++
      this.#outbox.taken(this.#outbox.last)
      this.#outgoing.stored(this.#outbox.last)
      const { acceptance } = entry
      entry.acceptance = undefined
      acceptance?.requireCommitted(sequence)
      acceptance?.settle()
      entry = this.#outgoing.firstUnstored
    }
    let taken = 0
    for (const held of this.#held) {
      if (!this.#fits(held.frame)) break
      taken++
      this.#store(held)
      held.acceptance?.settle()
    }
    if (taken > 0) this.#held = this.#held.slice(taken)
  }

  #store(held: Held): void {
    const { expiresAtMs, acceptance, publisher } = held
    const frame = storedForm(held.frame)
    this.#watchIfLarge()
    const sequence = this.#outbox.add(frame, expiresAtMs, publisher)
    acceptance?.requireCommitted(sequence)
    this.#components.stats.stored++
    this.#components.onSpooling()
    const { last, unreadCount, byteCount } = this.#outbox
    if (unreadCount > 1 || !this.#hasRoom()) {
      const isNearlyDrained =
        unreadCount <= limits.outboxWindowMessagesMax && byteCount <= limits.outboxWindowBytesMax
      if (isNearlyDrained)
        this.#newest.push({ position: last, expiresAtMs, publisher, frame, gate: acceptance })
      else this.#newest.length = 0
      return
    }
    this.#outbox.taken(last)
    const { clock } = this.#components
    this.#outgoing.addStored(frame, expiresAtMs, last, clock.now(), publisher, acceptance)
  }

  #onAccepted({ position, frame, acceptance, atMs, publisher, handover }: OutgoingForward): void {
    if (handover !== undefined) {
      handover.whenSettled(() => {
        this.#outbox.remove(position, frame.length, publisher)
        // No further ACCEPT may come to release the publishers. The call is deferred, because the handover can end during `accept`.
        if (this.isFull) this.#components.clock.schedule(0, () => this.#isStopped || this.#useFreedSpace())
        this.#leaveDurable()
        this.#updateFull()
      })
    } else if (position > 0) {
      this.#outbox.remove(position, frame.length, publisher)
    } else {
      if (this.#acceptedAtMs !== undefined) this.#components.latency.add(this.#acceptedAtMs - atMs)
      acceptance?.settle()
    }
  }

  /** Leaves durable mode if the peer is online, `isInMemory` holds and no entry has waited half of `acceptTimeoutMs`. */
  #leaveDurable(): void {
    if (this.#isOffline || this.#outbox.unreadCount > 0 || this.#held.length > 0) return
    const oldest = this.#outgoing.first
    const isInTime = oldest === undefined || this.#ageOf(oldest) * 2 < this.#components.limits.acceptTimeoutMs
    if (isInTime) this.isDurable = false
  }

  #ageOf({ atMs }: OutgoingForward): number {
    return this.#components.clock.now() - atMs
  }

  #updateFull(): void {
    this.#isAtLimit = !this.#dropsAtLimit && this.#exceedsLimits()
    const isAtShare = this.isDurable && this.backlogBytes >= this.shareBytes
    if (isAtShare) this.#watchIfLarge()
    this.isFull = this.#isAtLimit || (isAtShare && !this.#components.diskShare.refuses(this))
  }

  #exceedsLimits(): boolean {
    const { outboxMessagesMax, outboxBytesMax } = this.#components.limits
    const { count, byteCount: bytes } = this.isDurable ? this.#outbox : this.#outgoing
    const countMax = this.isDurable ? outboxMessagesMax : limits.forwardUnacceptedMax
    const bytesMax = this.isDurable ? outboxBytesMax : limits.peerQueueBytesMax
    const isOver = count >= countMax || bytes >= bytesMax || this.#held.length > 0
    return isOver || (this.#isAtLimit && (count * 2 >= countMax || bytes * 2 >= bytesMax))
  }
}

/** Turns a queue offer into an ordinary forward. Storing it acknowledges its publisher, so the queue must no longer refuse it. */
function storedForm(frame: Uint8Array): Uint8Array {
  return isQueueOffer(frame) ? withoutTarget(frame) : frame
}
