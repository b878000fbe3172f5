/**
 * The queue of a `Session`: applies its limits, and keeps it in step with the journal. It is a base class, so that a session costs no
 * further object.
 */
import type { Backlog } from '../../../core/disk-share.ts'
import { bytesMaxWithExpired, messagesMaxWithExpired } from '../../../core/expiry/expiry-sweeper.ts'
import type { ClientId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { DiscardReason } from '../../../core/losses/discard-reasons.ts'
import type {
  DepartureMark,
  QueuedId,
  QueuedRecord,
  TailMark,
} from '../../../core/ports/storage/session-journal.ts'
import type { MessageTracer } from '../../../core/ports/tracing.ts'
import { queuedBytes, type Publication } from '../../../core/publication.ts'
import { loggedName } from '../client-warning.ts'
import { DeliveryQueue, PACKET_IDS } from './delivery-queue.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { countDiscards } from '../mqtt-stats.ts'
import { TRIM_STEP_MESSAGES } from './queue-trimmer.ts'
import type { SweptMessage } from './message-expiry.ts'
import type { SessionClient } from './session-client.ts'
import type { Subscriber } from './slow-subscribers.ts'
import type { SessionHistory } from '../migration/session-history.ts'
import { fitsMerge, fitsReturn } from '../migration/merge-limits.ts'
import { endOfGap } from '../migration/tail-marks.ts'

/** Held publishers resume once a full session has drained to this fraction of its limits, or earlier on a timeout or disconnect. */
const RESUME_FRACTION = 7 / 8

export abstract class SessionQueue implements Backlog {
  readonly clientId: ClientId
  protected attachedClient: SessionClient | undefined
  /** True if the session's state and all changes to it are written to the journal. */
  isJournaled = false
  /** See `LocalSession.dropped`. It is neither stored nor migrated. */
  droppedDeliveries = 0
  /** Undefined until `queue` is first used. */
  protected existingQueue: DeliveryQueue | undefined
  /** The queue's next position, saved when `compactQueue` frees an empty queue, so that a new queue continues from there. */
  #nextPosition = 0
  isEnded = false
  /** Set while the session is migrating away; deliveries at QoS ≥ 1 are then queued for the new owner. */
  departure: DepartureMark | undefined
  /** The departing session's messages below this position may have reached the new owner. After a restart, any may have. */
  offeredBelow = 0
  /** True while the departing session is migrating back to this node. */
  isReturning = false
  /** Undefined until `history` is first used. */
  existingHistory: SessionHistory | undefined
  /** Messages below this position may have been queued under another user or ACL, or on another node, so they are authorized again. */
  protected reauthorizeBelow = 0
  protected readonly services: MqttServices

  constructor(clientId: ClientId, services: MqttServices) {
    this.clientId = clientId
    this.services = services
  }

  abstract readonly subscriptions: Subscriber['subscriptions']
  abstract get client(): SessionClient | undefined
  abstract get tails(): readonly TailMark[]
  abstract pump(): void

  get isConnected(): boolean {
    return this.attachedClient !== undefined
  }

  /** The delivery queue, created on first use. Exposed for migration, durable queues and inspection. */
  get queue(): DeliveryQueue {
    if (this.existingQueue === undefined) {
      const { stats, options } = this.services
      this.existingQueue = new DeliveryQueue(stats.queued, options.queueWindow, this.positionsInFlight)
      this.existingQueue.skipTo(this.#nextPosition)
      if (this.isEnded) this.existingQueue.leaveTotals()
    }
    return this.existingQueue
  }

  get queuedCount(): number {
    return this.existingQueue?.size ?? 0
  }

  get inflightCount(): number {
    return this.existingQueue?.inflightCount ?? 0
  }

  /** False for a durable queue. */
  get isClient(): boolean {
    return true
  }

  /** Queue positions that are equal modulo this cannot be in flight together. For a client it is the number of packet identifiers. */
  protected get positionsInFlight(): number {
    return PACKET_IDS
  }

  get backlogName(): string {
    return `the session of ${loggedName(this.clientId)}`
  }

  get backlogBytes(): number {
    return this.isJournaled ? (this.existingQueue?.byteCount ?? 0) : 0
  }

  get shareBytes(): number {
    return this.sharesDisk ? this.bytesMax : Infinity
  }

  get isMigrating(): boolean {
    return this.isDeparting || this.tails.length > 0
  }

  /** True if the queue's limit in bytes is its share of the disk (PROTOCOL 1.17). */
  protected get sharesDisk(): boolean {
    return this.isJournaled && this.services.options.sharesDisk === true
  }

  /** The queue's current limit in bytes. */
  get bytesMax(): number {
    const { options, diskShare } = this.services
    return this.sharesDisk ? diskShare.bytesMax(diskShare.floors.sessionBytes) : options.queueBytesMax
  }

  /** Call before the queue grows, and once it has been restored. */
  protected watchIfLarge(): void {
    const { diskShare } = this.services
    if (this.backlogBytes >= diskShare.largeBytes) diskShare.watch(this)
  }

  hasRoomFor(publication: Publication): boolean {
    if (this.attachedClient === undefined && this.services.room.isFull) return false
    const { queueMessagesMax } = this.services.options
    const { messageCount = 0, byteCount = 0 } = this.existingQueue ?? {}
    const bytes = queuedBytes(publication)
    return (
      (messageCount < queueMessagesMax && byteCount + bytes <= this.bytesMax) ||
      this.fitsWithoutExpired(bytes)
    )
  }

  /** Returns an upper limit for the `queuedBytes` that `hasRoomFor` accepts, and calls `onChanged` once when the queue next changes. */
  protected watchQueue(onChanged: () => void): number {
    const { options, room, roomChanges, sweeper, timeline } = this.services
    if (this.attachedClient === undefined && room.isFull) return 0
    const queue = this.existingQueue
    if (queue === undefined) return this.bytesMax
    const expiryMs = sweeper.firstExpiryMs(this)
    if (expiryMs <= timeline.now()) return Infinity
    roomChanges.noteExpiry(expiryMs)
    queue.onChanged = () => {
      queue.onChanged = undefined
      onChanged()
    }
    return queue.messageCount < options.queueMessagesMax ? this.bytesMax - queue.byteCount : 0
  }

  /** Call for a full queue. True if a message may exceed the limits, because expired ones are about to be removed (PROTOCOL 1.19). */
  protected fitsWithoutExpired(bytes: number): boolean {
    const { sweeper, options } = this.services
    if (!sweeper.isMakingRoom(this) || bytes > this.bytesMax) return false
    const { messageCount, byteCount } = this.queue
    return (
      messageCount < messagesMaxWithExpired(options.queueMessagesMax) &&
      byteCount + bytes <= bytesMaxWithExpired(this.bytesMax)
    )
  }

  get isNodeSuspended(): boolean {
    return !this.services.ownership.mayAcknowledge()
  }

  get isDeparting(): boolean {
    return this.departure !== undefined
  }

  /** A session that is migrating away passes its messages to the new owner, so it has a backlog only if that owner falls behind. */
  addsToBacklog(_publication: Publication): boolean {
    if (this.departure === undefined) return this.attachedClient === undefined
    // The older messages do not count: they may stay for long, and the routes are withdrawn only once the last forwards are accepted.
    return this.#bytesSince(this.departure) > limits.departureBacklogBytes
  }

  /** Estimates the size of the messages that have arrived since the session began to migrate away, and that the new owner still lacks. */
  #bytesSince({ nextPosition, restTo = 0 }: DepartureMark): number {
    const { queue } = this
    const arrivedCount = queue.nextPosition - Math.max(nextPosition, restTo)
    return queue.byteCount * Math.min(1, arrivedCount / Math.max(1, queue.size))
  }

  /** True if the queue is far enough below its limits for publishers under backpressure to resume. */
  get hasRoom(): boolean {
    return this.isWithin(RESUME_FRACTION)
  }

  /** True if the queue uses at most this fraction of its limits. */
  protected isWithin(fraction: number): boolean {
    const { queueMessagesMax } = this.services.options
    const { messageCount = 0, byteCount = 0 } = this.existingQueue ?? {}
    return messageCount <= queueMessagesMax * fraction && byteCount <= this.bytesMax * fraction
  }

  /** True if no message is waiting; some may be in flight. */
  get isCaughtUp(): boolean {
    return (this.existingQueue?.waitingCount ?? 0) === 0
  }

  /**
   * Applies the queue limits and the drop policy. Returns false if the caller must discard the new message. A message that `isBacklog` may
   * exceed the limits, because it was acknowledged when another queue had room for it.
   */
  protected makeRoom(queue: DeliveryQueue, byteCount: number, isBacklog = false): boolean {
    const { slow, room, trimmer, options } = this.services
    const { queueMessagesMax, queueDrop } = options
    // A shortage of disk or memory is handled before routing (PROTOCOL 1.7). By now the message may have been acknowledged.
    if (this.attachedClient === undefined) room.noteStored?.()
    this.watchIfLarge()
    const queueBytesMax = this.admittedBytesMax(queue, isBacklog)
    let dropCount = 0
    while (queue.messageCount >= queueMessagesMax || queue.byteCount + byteCount > queueBytesMax) {
      if (this.fitsWithoutExpired(byteCount)) return true
      const isWithinExcess =
        queue.messageCount < queueMessagesMax + limits.sessionExcessMessagesMax &&
        queue.byteCount + byteCount <= queueBytesMax + limits.sessionExcessBytesMax
      if (isWithinExcess && (slow.mayExceed(this) || isBacklog)) return true
      if (this.#disconnectsAtLimit()) return true
      const keepsNew = queueDrop === 'oldest' && byteCount <= queueBytesMax
      if (keepsNew && this.isJournaled && (dropCount++ === TRIM_STEP_MESSAGES || trimmer.has(this))) {
        trimmer.add(this)
        return true
      }
      const start = this.isClient ? queue.unacknowledgedBelow : 0
      const [firstInMemory] = keepsNew ? queue.waitingFrom(start, 1) : []
      const dropped = keepsNew ? queue.dropFirstFrom(start) : undefined
      // All other messages are in flight. The newest may still wait behind them, so that the client ends with it.
      if (keepsNew && dropped === undefined && this.isClient) return true
      slow.dropped(this)
      if (dropped === undefined) return false
      if (firstInMemory?.position === dropped) this.discardAt(dropped, 'full', firstInMemory.publication)
      else if (this.services.discards.needsMessages) this.services.reader.discardOnceRead(this, dropped)
      else this.discardAt(dropped, 'full')
    }
    return true
  }

  /** See `QueueTrimmer`. */
  trim(): void {
    if (!this.isEnded) this.makeRoom(this.queue, 0)
  }

  /** A queue that has reached its share keeps its size, even if the share falls. It still takes messages that were stored elsewhere. */
  protected admittedBytesMax(queue: DeliveryQueue, isBacklog = false): number {
    if (!this.sharesDisk) return this.bytesMax
    // A message that is missing from a migration tail is lost, or arrives directly and is then delivered after the tail's later ones.
    if (this.departure !== undefined) return Infinity
    if (isBacklog || queue.byteCount < this.bytesMax) return Infinity
    return queue.byteCount
  }

  /**
   * Ends a full session that is not stored, so that its client does not miss messages unnoticed. An operator's limit or policy prevails.
   */
  #disconnectsAtLimit(): boolean {
    const { sharesDisk, queueMessagesMax, queueDrop } = this.services.options
    const isDefault = sharesDisk === true && queueMessagesMax === Infinity && queueDrop === 'newest'
    return isDefault && !this.isJournaled && this.services.slow.disconnect(this)
  }

  /** Reports a message that the client will not get. Every discarded delivery passes through here, until the session ends. */
  discard(reason: DiscardReason, publication: Publication | undefined, wasSent = false): void {
    const { stats, discards } = this.services
    countDiscards(stats, reason, 1)
    if (reason !== 'offline') this.droppedDeliveries++
    const isStored = this.isJournaled && publication?.qos !== 0 && reason !== 'too-slow'
    discards.report({
      kind: 'session',
      name: this.clientId,
      reason,
      publication,
      count: 1,
      wasSent,
      isStored,
    })
  }

  /** Undefined unless a trace is running. */
  protected get tracer(): MessageTracer | undefined {
    return this.services.router.local.point.tracer
  }

  /** Like `discard`, for a message that has left the queue, and is still in the journal. */
  discardAt(position: number, reason: DiscardReason, publication?: Publication, wasSent = false): void {
    this.services.journal.atomically(() => {
      this.discard(reason, publication, wasSent)
      this.forget(position)
    })
  }

  /** Deletes a message that has left the queue from the journal. */
  forget(position: number): void {
    if (this.isJournaled) this.services.journal.dequeue(this.clientId, position)
  }

  /** Removes a message that is not in flight from the queue and the journal. Returns false if none waits at that position. */
  removeWaiting(position: number): boolean {
    if (!this.queue.drop(position)) return false
    this.forget(position)
    return true
  }

  /** Removes those of the expired messages that still wait, and returns their number. */
  dropExpired(messages: readonly SweptMessage[]): number {
    const { queue } = this
    const sizeBefore = queue.size
    this.services.journal.atomically(() => {
      for (const message of messages) {
        // A delivery to a client that has begun must be completed [MQTT-4.3.3-7].
        if (this.isClient && queue.mayBeSent(message.position)) continue
        if (!queue.drop(message.position, message.bytes)) continue
        this.discardAt(message.position, 'expired', message.publication)
        this.existingHistory?.arrival?.noteRemoved(message)
        this.existingHistory?.saveExpiredId(message)
      }
    })
    const count = sizeBefore - queue.size
    if (count > 0) this.pump()
    return count
  }

  /** Removes the messages below `position`, which the new owner has stored. */
  dropQueued(position: number): void {
    for (const message of this.existingQueue?.dropBelow(position) ?? []) this.forget(message.position)
  }

  /** Evicts a journaled session's messages beyond the in-memory window. While tails are pending, `keepsForMerging` limits them instead. */
  unload(): void {
    const queue = this.existingQueue
    if (!this.isJournaled || queue === undefined) return
    if (this.tails.length === 0) queue.unload()
    else queue.pinnedBelow = 0
  }

  /** True if a new message stays in memory even beyond the window, so that `TailMerger` can compare it with a tail's. */
  protected keepsForMerging(queue: DeliveryQueue): boolean {
    return this.isReturning ? fitsReturn(queue) : this.tails.length > 0 && fitsMerge(queue)
  }

  /**
   * Adds a message forwarded by the previous owner, subject to the queue's limits and drop policy. If its position is taken or
   * delivery has passed it, it gets a later one. `gap` is the start of the range reserved for this tail (`gapFor`).
   */
  addTail(record: QueuedRecord, gap = Infinity, wasQueued = false): void {
    const queue = this.queue
    // A durable queue accepts new messages without knowing the size of its older backlog, which they must not displace.
    const isExempt = wasQueued && !this.isClient
    if (isExempt) this.watchIfLarge()
    else if (!this.makeRoom(queue, queuedBytes(record.publication), this.sharesDisk))
      return this.discard('full', record.publication)
    const place = this.#placeFor(record.position, gap) ?? queue.nextPosition
    this.insert(place === record.position ? record : { ...record, position: place })
  }

  /** Moves a waiting message forward to the position it has in a migration tail, if it can still be inserted earlier than it is. */
  advance(waiting: QueuedRecord, position: number, gap: number): void {
    const place = this.#placeFor(position, gap)
    if (place === undefined || place >= waiting.position) return
    this.removeWaiting(waiting.position)
    this.insert({ ...waiting, position: place })
  }

  /** Drops a waiting will that would follow its client's newer status. */
  dropOvertakenWill(will: QueuedId): void {
    this.removeWaiting(will.position)
    this.existingHistory?.arrival?.noteRemoved(will)
    this.services.stats.willsSuperseded++
  }

  /**
   * Returns `position` if a message can still be inserted there. Otherwise returns an open position in the reserved range that starts at
   * `gap` (or after it, if it is used up), or undefined if `gap` is Infinity.
   */
  #placeFor(position: number, gap: number): number | undefined {
    const queue = this.queue
    if (queue.isOpen(position)) return position
    return gap === Infinity ? undefined : queue.openFrom(gap, endOfGap(gap))
  }

  /** Stores a message of a migration tail at its final position. */
  protected insert(record: QueuedRecord): void {
    this.reauthorizeBelow = Math.max(this.reauthorizeBelow, record.position + 1) // the message was authorized on another node
    const storeSequence = this.isJournaled ? this.services.journal.enqueue(this.clientId, record) : 0
    const { position, target } = record
    this.services.sweeper.add(this, position, record.publication.expiresAtMs)
    if (target !== undefined) this.services.sharedRecipients.add(this.clientId)
    const queue = this.queue
    this.existingHistory?.arrival?.noteQueued(record)
    // Only another tail can bring one of these messages again.
    const mayUnload = this.tails.length <= 1 || !this.keepsForMerging(queue)
    if (this.isJournaled && mayUnload && queue.isBeyondWindow(position)) queue.addStored(record)
    else queue.insert({ ...record, duplicate: false, storeSequence })
  }

  /** Evicts all waiting messages from memory. With `mayFree`, an empty queue is freed. */
  protected compactQueue(mayFree: boolean): void {
    const queue = this.existingQueue
    if (queue === undefined || queue.isReading) return
    if (queue.size > 0) queue.unload(0)
    else if (mayFree) {
      this.#nextPosition = queue.nextPosition
      this.existingQueue = undefined
    }
  }
}
