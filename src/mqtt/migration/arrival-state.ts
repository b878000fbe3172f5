/**
 * Temporary state of a session that has migrated here: the ids of the messages it has received, needed while routes
 * lead to both owners, and whether all nodes have applied the new routes.
 *
 * Invariant: a message whose id is remembered here is not queued again, whichever path its copies take. At the
 * per-session or per-node limit, new ids are not remembered or old ones are evicted, so duplicates are then possible.
 */
import type { Incarnation, NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { KnownRecord, QueuedId } from '../../../core/ports/storage/session-journal.ts'
import { isWillId, type MessageId, type Publication, type RetainedStamp } from '../../../core/publication.ts'
import { isReplacedByOwnClient } from '../../../core/retained/late-will.ts'
import { SegmentHeads } from '../../../core/segment-heads.ts'
import type { DeliveryQueue } from '../session/delivery-queue.ts'
import type { DedupWatermarks } from './dedup-watermarks.ts'
import { deliveryId, deliveryKey, idKey } from './delivery-ids.ts'
import type { IngressGaps } from './ingress-gaps.ts'

/** The number of further message ids that all migrated sessions on this node may remember for deduplication. */
export interface IdBudget {
  left: number
}

/** Take the place of a remembered message's queue position. */
const NOT_QUEUED = -1
const UNKNOWN_POSITION = -2

/** A backlog leaves the remaining ids to the messages that arrive while it is in transit. */
const BACKLOG_IDS_MAX = (limits.tailIdsMax * 3) / 4

export class SessionArrival {
  /** True once all nodes route the session's messages to this node, so that the old owner can withdraw its routes. */
  isRouted = false
  /** True once this node has started waiting for all nodes to apply the session's new routes. */
  isAwaitingRoutes = false
  /**
   * If one of these nodes has pending forwards for a previous owner, new messages keep waiting after that owner's tail has caught up.
   * Filled with nodes that send directly or rejoin (`awaitPendingForwards`), and from `TailMark.unflushedNodes` on activation or restart.
   */
  readonly senders = new Set<NodeId>()
  /** True while `ArrivalWaits` checks periodically whether the wait for tails must end. */
  isWaitLimited = false
  /** The timer of the next such check. */
  waitCheck: Timer | undefined
  /** True if, since the last check, part of a backlog has arrived or this node has deferred a tail. The previous owner is then not late. */
  isTailOnTime = false
  /** Starts the timeout of a wait in which new messages are held for a node's pending forwards to a previous owner. */
  readonly onHeld: () => void
  readonly #budget: IdBudget
  readonly #mayEvict: () => boolean
  /** By incarnation and number, the queue position that each remembered message had last. */
  readonly #ids = new Map<Incarnation, Map<number, number>>()
  /** For each previous owner that has sent part of a backlog. */
  #backlogs: Map<NodeId, SegmentHeads> | undefined
  #count = 0
  /** By topic, a retained will that is the last message to have arrived directly, and that no tail has brought. */
  #directWills: Map<string, { readonly id: MessageId; readonly stamp: RetainedStamp }> | undefined
  readonly #timers: Timer[] = []

  /** `mayEvict` returns true if recent ids are more likely to be repeated than old ones. */
  constructor(budget: IdBudget, onHeld: () => void, mayEvict: () => boolean = () => false) {
    this.#mayEvict = mayEvict
    this.#budget = budget
    this.onHeld = onHeld
  }

  /** Remembers a `deliveryId`. Returns true if it was already known. */
  isRepeated(id: MessageId | undefined): boolean {
    if (id === undefined) return false
    if (this.#ids.get(id.incarnation)?.has(id.number) === true) return true
    this.#remember(id)
    return false
  }

  /**
   * Like `isRepeated`, for a message that was queued on `from` before the session left. Of a long backlog, only some ids are remembered.
   */
  isRepeatedInBacklog(message: QueuedId, from: NodeId): boolean {
    const id = deliveryId(message)
    const heads = (this.#backlogs ??= new Map<NodeId, SegmentHeads>()).getOrInsertComputed(
      from,
      () => new SegmentHeads(),
    )
    const remembers = heads.includes(message.position) && this.#count < BACKLOG_IDS_MAX
    return remembers ? this.isRepeated(id) : this.#positionOf(id) !== undefined
  }

  /** Remembers the id of a message that a previous owner has delivered. */
  addDelivered(id: MessageId): void {
    this.isRepeated(id)
    this.#setPosition(id, NOT_QUEUED)
  }

  /** Remembers the id and position of a message that is already in the queue. */
  addQueued(message: QueuedId): void {
    this.isRepeated(deliveryId(message))
    this.noteQueued(message)
  }

  /** Remembers the ids that `earlier` has for the disk-only messages of `queue`. Returns the positions of those that are duplicates. */
  inherit(earlier: SessionArrival, queue: DeliveryQueue): number[] {
    const duplicates: number[] = []
    for (const { id } of earlier.known()) {
      const position = earlier.storedPositionOf(id, queue)
      if (position === undefined) continue
      if (this.isRepeated(id)) duplicates.push(position)
      else this.#setPosition(id, position)
    }
    return duplicates
  }

  /** Call whenever a message gets a queue position. */
  noteQueued(message: QueuedId): void {
    this.#setPosition(deliveryId(message), message.position)
  }

  /**
   * Call when a message leaves a position that another message can still get, or is dropped without getting one. The next owner then learns
   * its id, and does not deliver a tail's copy of it after newer messages.
   */
  noteRemoved(message: Omit<QueuedId, 'position'>): void {
    this.#setPosition(deliveryId(message), NOT_QUEUED)
  }

  remembers(id: MessageId | undefined): boolean {
    return this.#positionOf(id) !== undefined
  }

  /** Returns the position of a remembered message if it is on disk only. */
  storedPositionOf(id: MessageId | undefined, queue: DeliveryQueue): number | undefined {
    const position = this.#positionOf(id)
    return position !== undefined && queue.isStored(position) ? position : undefined
  }

  /** Yields the remembered ids of the messages that are certainly not waiting in `queue`. */
  *notWaitingIn(queue: DeliveryQueue): Iterable<KnownRecord> {
    const inMemory = new Set(queue.waitingFrom(0).map(deliveryKey))
    for (const known of this.known()) {
      const position = this.#positionOf(known.id) as number
      const mayBeStored = position === UNKNOWN_POSITION ? queue.storedCount > 0 : queue.isStored(position)
      if (!mayBeStored && !inMemory.has(idKey(known.id))) yield known
    }
  }

  #positionOf(id: MessageId | undefined): number | undefined {
    return id && this.#ids.get(id.incarnation)?.get(id.number)
  }

  #setPosition(id: MessageId | undefined, position: number): void {
    if (id === undefined) return
    const numbers = this.#ids.get(id.incarnation)
    if (numbers?.has(id.number) === true) numbers.set(id.number, position)
  }

  /** Call after `isRepeated`, with a new message that did not arrive in a tail. */
  noteDirect({ topic, id, stamp }: Publication): void {
    if (stamp === undefined) return
    // Only remembered ids count, so that their limits also apply here.
    if (isWillId(id) && this.#ids.get(id.incarnation)?.has(id.number) === true)
      (this.#directWills ??= new Map()).set(topic, { id, stamp })
    else this.forgetDirectWill(topic)
  }

  forgetDirectWill(topic: string): void {
    this.#directWills?.delete(topic)
  }

  /** Returns the id of the directly received will that this status of the same client replaces, and forgets that will. */
  takeWillReplacedBy({ topic, id, stamp }: Publication): MessageId | undefined {
    const will = this.#directWills?.get(topic)
    if (will === undefined || stamp === undefined || isWillId(id)) return undefined
    if (!isReplacedByOwnClient(will.stamp, stamp)) return undefined
    this.forgetDirectWill(topic)
    return will.id
  }

  *known(): Iterable<KnownRecord> {
    for (const [incarnation, numbers] of this.#ids)
      for (const number of numbers.keys()) yield { id: { incarnation, number } }
  }

  /** Forgets the remembered ids that are at or below `watermarks` and not inside one of `gaps`. */
  forgetCovered(watermarks: DedupWatermarks, gaps: IngressGaps | undefined): void {
    for (const [incarnation, numbers] of this.#ids) {
      const upTo = watermarks.upTo(incarnation)
      // Usually all ids are at or below the watermark, so building a new map is cheaper than deleting them.
      const left = new Map<number, number>()
      for (const [number, position] of numbers)
        if (number > upTo || gaps?.has({ incarnation, number }) === true) left.set(number, position)
      this.#count -= numbers.size - left.size
      this.#budget.left += numbers.size - left.size
      if (left.size > 0) this.#ids.set(incarnation, left)
      else this.#ids.delete(incarnation)
    }
  }

  /** Registers a timer that `end` cancels. */
  until(timer: Timer): void {
    this.#timers.push(timer)
  }

  cancelTimers(): void {
    this.waitCheck?.cancel()
    for (const timer of this.#timers.splice(0)) timer.cancel()
  }

  end(): void {
    this.cancelTimers()
    this.#ids.clear()
    this.#budget.left += this.#count
    this.#count = 0
  }

  #remember({ incarnation, number }: MessageId): void {
    if (this.#count >= limits.tailIdsMax || this.#budget.left <= 0) {
      if (this.#count === 0 || !this.#mayEvict()) return
      this.#evict()
    }
    this.#count++
    this.#budget.left--
    const numbers = this.#ids.get(incarnation)
    if (numbers === undefined) this.#ids.set(incarnation, new Map([[number, UNKNOWN_POSITION]]))
    else numbers.set(number, UNKNOWN_POSITION)
  }

  /** Forgets the oldest eighth of the ids of the incarnation that has the most. */
  #evict(): void {
    const most = [...this.#ids.values()].reduce((a, b) => (b.size > a.size ? b : a))
    const count = Math.ceil(most.size / 8)
    for (const number of most.keys().take(count).toArray()) most.delete(number)
    this.#count -= count
    this.#budget.left += count
  }
}
