/**
 * The messages of a `DeliveryQueue` that wait to be sent, in order of position. A journaled queue normally keeps only its first messages in
 * memory (few or none while its client is offline), and only the positions of the rest.
 */
import { PositionSet } from '../../../core/collections/position-set.ts'
import { limits } from '../../../core/limits.ts'
import type { SharedTarget } from '../../../core/ports/routing.ts'
import type {
  QueuedRecord,
  StoredQueueEntry,
  UnloadedMessages,
} from '../../../core/ports/storage/session-journal.ts'
import { queuedBytes } from '../../../core/publication.ts'
import { SharedSpans, type SharedSpan } from '../../../core/shared-spans.ts'
import { bytesOf, type QueuedMessage } from './queued-message.ts'

/** Running totals over all delivery queues of a node, so that statistics need no scan. */
export interface QueueTotals {
  messages: number
  /** Total of `queuedBytes`. */
  bytes: number
  /** The part of `bytes` that is in flight. */
  inflightBytes: number
}

/** While messages are in flight and none waits in memory, `#waiting` keeps its consumed slots until there are this many. */
const PASSED_MAX = 32

export abstract class WaitingMessages {
  #waiting: QueuedMessage[] = []
  #head = 0
  /** The position that the next appended message gets. */
  nextPosition = 0
  /** `isOpen` is false at or below this position, because delivery may already have reached it, here or on a previous owner. */
  #passed = -1
  /** Total `queuedBytes` of the messages in this queue. */
  byteCount = 0
  #copyCount = 0
  #totals: QueueTotals
  /** Positions of the messages that are on disk only. */
  #stored: PositionSet | undefined
  #storedBytes = 0
  #storedShared: SharedSpans | undefined
  /** Size of the largest message that has been on disk only; it never falls. After a restore it starts at the average size. */
  #largestStoredBytes = 0
  inflightBytes = 0
  /**
   * How many messages, and how many KiB, of a journaled session wait in memory before later ones stay on disk only. Messages that await
   * retransmission may stay in memory regardless (see `unload`), and so may others during a migration.
   */
  readonly window: number
  /** Messages below this position must be in memory, whatever the window. */
  pinnedBelow = 0
  /** Disk-only messages below this position may have been sent before. */
  #sentBelow = 0
  /** True while messages are being read from disk; stays true after a read failure. */
  isReading = false
  isOver = false
  /** Called whenever a message is added or removed. The queue may be in the middle of that change. */
  onChanged: (() => void) | undefined

  constructor(totals: QueueTotals, window: number) {
    this.#totals = totals
    this.window = window
  }

  /** Number of this queue's messages that are in flight. */
  protected abstract get sentCount(): number

  get waitingCount(): number {
    return this.#waiting.length - this.#head + this.storedCount
  }

  /** Number of messages that are on disk only. */
  get storedCount(): number {
    return this.#stored?.size ?? 0
  }

  /** Position of the first message that is on disk only, or Infinity. */
  get firstStored(): number {
    return this.#stored?.first ?? Infinity
  }

  /** Like `firstStored`, from `start` on. */
  firstStoredFrom(start: number): number {
    return this.#stored?.firstFrom(start) ?? Infinity
  }

  /** True if the message at this position is on disk only. */
  isStored(position: number): boolean {
    return this.#stored?.has(position) === true
  }

  /** Like `firstStoredFrom`, but skips messages that are known not to be from this shared subscription. */
  firstStoredOf(target: SharedTarget, start: number): number {
    const span = this.#storedShared?.of(target)
    if (span === undefined) return Infinity
    const position = this.firstStoredFrom(Math.max(start, span.start))
    return position < span.end ? position : Infinity
  }

  /** Returns the shared subscriptions that may have disk-only messages. */
  sharedSpans(): readonly SharedSpan[] {
    return this.#storedShared?.list().filter(({ start, end }) => this.firstStoredFrom(start) < end) ?? []
  }

  /** Bytes of the messages waiting in memory. */
  get waitingBytes(): number {
    return this.byteCount - this.#storedBytes - this.inflightBytes
  }

  get size(): number {
    return this.sentCount + this.waitingCount
  }

  /** Like `size`, as counted for the queue's limit. */
  get messageCount(): number {
    return this.size - this.#copyCount
  }

  /** Position of the first waiting message, or Infinity. */
  get firstWaiting(): number {
    return Math.min(this.firstInMemory?.position ?? Infinity, this.firstStored)
  }

  /** Called when the session ends. Removes this queue, including later additions, from the node's totals. */
  leaveTotals(): void {
    this.isOver = true
    this.#totals.messages -= this.size
    this.#totals.bytes -= this.byteCount
    this.#totals.inflightBytes -= this.inflightBytes
    this.#totals = { messages: 0, bytes: 0, inflightBytes: 0 }
  }

  /** Appends a message. Its position is `nextPosition`, or the stored one for messages restored in order. */
  add(message: QueuedMessage): void {
    this.#waiting.push(message)
    this.count(message, 1)
    this.nextPosition = message.position + 1
    if (message.duplicate) this.#passed = message.position
  }

  /** True if a message at this position is beyond the in-memory window and may stay on disk only. */
  isBeyondWindow(position: number): boolean {
    if (position < this.pinnedBelow) return false
    if (position > this.firstStored) return true
    const inMemory = this.#waiting.length - this.#head
    if (inMemory === 0) return false
    if (this.waitingBytes >= this.window * 1024) return true
    return inMemory >= this.window && this.#indexOf(position) - this.#head >= this.window
  }

  /** Adds a journaled message as disk-only. Its position must be unused. */
  addStored({ position, publication, target }: QueuedRecord): void {
    const bytes = queuedBytes(publication)
    if (target !== undefined)
      (this.#storedShared ??= new SharedSpans()).add(target, publication.topic, position)
    ;(this.#stored ??= new PositionSet()).add(position)
    this.#countStored(1, bytes)
    this.#largestStoredBytes = Math.max(this.#largestStoredBytes, bytes)
    this.nextPosition = Math.max(this.nextPosition, position + 1)
  }

  /**
   * How many messages, and how many KiB, are read from disk in advance. It does not grow with a connector's larger `window`, because
   * messages that wait long in memory are expensive to garbage-collect.
   */
  get readAhead(): number {
    return Math.min(this.window, limits.queueWindow)
  }

  /** True if more messages should be read from disk. */
  get wantsMore(): boolean {
    const { firstStored } = this
    if (firstStored === Infinity || this.isOver) return false
    if (firstStored < this.pinnedBelow) return true
    const isEmpty = this.#indexOf(firstStored) === this.#head
    const isShort = this.#indexOf(firstStored) - this.#head < this.readAhead
    return isEmpty || (isShort && this.waitingBytes < this.readAhead * 1024)
  }

  /** True if `wantsMore` holds and at most half of `readAhead` waits ahead of the first disk-only one. */
  get isLow(): boolean {
    if (this.#stored === undefined || this.#stored.size === 0) return false
    return (this.#indexOf(this.#stored.first) - this.#head) * 2 <= this.readAhead && this.wantsMore
  }

  /** Takes a disk-only message into memory. */
  load(entry: StoredQueueEntry): void {
    if ('isReleased' in entry) throw new Error('a released message cannot be on disk only')
    if (this.#stored?.delete(entry.position) !== true)
      throw new Error('the message to load is not on disk only')
    this.#countStored(-1, Math.min(queuedBytes(entry.publication), this.#storedBytes))
    // A spread would allocate a larger object, of another shape than the messages that never left memory.
    const { position, qos, retain, subscriptionIdentifiers, publication, target } = entry
    if (target !== undefined) this.#storedShared?.remove(target)
    const duplicate = position < this.#sentBelow
    this.insert({
      position,
      qos,
      retain,
      subscriptionIdentifiers,
      publication,
      target,
      duplicate,
      storeSequence: 0,
    })
  }

  /**
   * Evicts journaled messages beyond the first `window` messages or KiB from memory. Messages that were already sent stay; with a
   * `window` of 0, only those at QoS 2, whose exchange the client may continue as soon as it connects.
   */
  unload(window = this.window): void {
    this.pinnedBelow = 0
    let left = window
    let bytesLeft = window * 1024
    if (this.#waiting.length - this.#head <= left && this.waitingBytes <= bytesLeft) return
    const kept: QueuedMessage[] = []
    for (const message of this.#waiting.slice(this.#head)) {
      const { position, duplicate, qos } = message
      const bytes = bytesOf(message)
      const isNear = left > 0 && bytesLeft > 0 && position < this.firstStored
      if (isNear || (duplicate && (qos === 2 || window > 0))) {
        kept.push(message)
        left--
        bytesLeft -= bytes
      } else {
        this.count(message, -1)
        this.addStored(message as QueuedRecord)
      }
      if (duplicate) this.#sentBelow = Math.max(this.#sentBelow, position + 1)
    }
    this.#waiting = kept
    this.#head = 0
  }

  /** Appends a stored entry. `wasSent` is true if the client may already have received it. */
  restore(entry: StoredQueueEntry, wasSent: boolean): void {
    const { position } = entry
    if ('isReleased' in entry) {
      const released = { qos: 2, retain: false, subscriptionIdentifiers: [], publication: undefined } as const
      this.add({ position, ...released, duplicate: true, storeSequence: 0 })
    } else {
      this.add({ ...entry, duplicate: wasSent, storeSequence: 0 })
    }
  }

  /** Adds the disk-only messages that follow the restored ones. */
  restoreRest({ positions, bytes, shared }: UnloadedMessages): void {
    this.#storedShared = shared
    this.#stored = positions
    this.#storedBytes = bytes
    this.#largestStoredBytes = bytes / positions.size
    this.#addBytes(bytes)
    this.#totals.messages += positions.size
    this.skipTo(positions.lastBelow(Infinity) + 1)
  }

  /** Removes the disk-only messages, for another queue's `restoreRest`. Returns undefined if there are none. */
  takeStored(): UnloadedMessages | undefined {
    const positions = this.#stored
    if (positions === undefined || positions.size === 0) return undefined
    const bytes = this.#storedBytes
    const shared = this.#storedShared
    this.#stored = undefined
    this.#storedShared = undefined
    this.#storedBytes = 0
    this.#addBytes(-bytes)
    this.#totals.messages -= positions.size
    return { positions, bytes, ids: [], shared }
  }

  /** Ensures that new messages get this position or a higher one. */
  skipTo(position: number): void {
    this.nextPosition = Math.max(this.nextPosition, position)
  }

  /** Forbids inserting new messages at or below this position, because delivery may already have reached it. */
  pass(position: number): void {
    this.#passed = Math.max(this.#passed, position)
  }

  /** No message from this position on has been sent. */
  get unsentFrom(): number {
    return this.#passed + 1
  }

  /** Whether a message can still be put at this position with `insert`. */
  isOpen(position: number): boolean {
    if (position <= this.#passed || this.isStored(position)) return false
    return this.#waiting[this.#indexOf(position)]?.position !== position
  }

  /** Returns the lowest free position, from `position` on, that is after every sent message and every waiting message below `end`. */
  openFrom(position: number, end: number): number {
    const last = this.#waiting[this.#indexOf(end) - 1]?.position ?? -1
    let open = Math.max(position, this.#passed + 1, last + 1, (this.#stored?.lastBelow(end) ?? -1) + 1)
    // `open` may have reached `end`, and the positions from there on may be occupied.
    while (!this.isOpen(open)) open++
    return open
  }

  /** Inserts a message at its position, for which `isOpen` must be true unless the message is being loaded from disk. */
  insert(message: QueuedMessage): void {
    const index = this.#indexOf(message.position)
    if (index === this.#waiting.length) this.#waiting.push(message)
    else this.#waiting.splice(index, 0, message)
    this.count(message, 1)
    this.nextPosition = Math.max(this.nextPosition, message.position + 1)
  }

  /** Returns the first `max` messages that wait in memory from `position` on. */
  waitingFrom(position: number, max = Infinity): readonly QueuedMessage[] {
    const start = this.#indexOf(position)
    return this.#waiting.slice(start, start + max)
  }

  /** Yields the messages that wait in memory at positions in [start, end). The queue must not change meanwhile. */
  *waitingBetween(start: number, end: number): Iterable<QueuedMessage> {
    const endIndex = this.#indexOf(end)
    for (let index = this.#indexOf(start); index < endIndex; index++)
      yield this.#waiting[index] as QueuedMessage
  }

  /** Removes and returns the messages that wait in memory below the position `end` and satisfy `isTaken`. Later ones cost no time. */
  takeWhere(isTaken: (message: QueuedMessage) => boolean, end = Infinity): readonly QueuedMessage[] {
    const taken: QueuedMessage[] = []
    for (let index = this.#indexOf(end) - 1; index >= this.#head; index--) {
      const message = this.#waiting[index] as QueuedMessage
      if (isTaken(message)) taken.push(message)
      else this.#waiting[index + taken.length] = message
    }
    this.#head += taken.length
    this.freeConsumed()
    for (const message of taken) this.count(message, -1)
    return taken.reverse()
  }

  /** Removes and returns the messages that wait in memory below `position`. */
  dropBelow(position: number): readonly QueuedMessage[] {
    const end = this.#indexOf(position)
    const dropped = this.#waiting.slice(this.#head, end)
    for (const message of dropped) this.count(message, -1)
    this.#head = end
    this.freeConsumed()
    return dropped
  }

  /** Removes the oldest waiting message and returns its position. */
  dropNext(): number {
    const { firstStored } = this
    const next = this.#waiting[this.#head]
    if (firstStored < (next?.position ?? Infinity)) {
      this.#dropStored(firstStored)
      this.pass(firstStored)
      return firstStored
    }
    const message = this.shift()
    this.count(message, -1)
    this.freeConsumed()
    return message.position
  }

  /** Like `dropNext`, but spares the messages below `start`. Returns undefined if no other waits. */
  dropFirstFrom(start: number): number | undefined {
    const index = this.#indexOf(start)
    const inMemory = this.#waiting[index]
    const position = Math.min(inMemory?.position ?? Infinity, this.firstStoredFrom(start))
    if (position === Infinity) return undefined
    if (position === inMemory?.position) {
      // Moving the spared messages up costs less than moving all later ones down.
      this.#waiting.copyWithin(this.#head + 1, this.#head, index)
      this.#head++
      this.count(inMemory, -1)
      this.freeConsumed()
    } else this.#dropStored(position)
    this.pass(position)
    return position
  }

  /**
   * Returns the position of the first unsent message that is preceded by `messagesMax` unsent messages or `bytesMax`
   * bytes of them; undefined if there is none. A disk-only message counts as `#largestStoredBytes`. Call only while nothing is in flight.
   */
  firstBeyond(messagesMax: number, bytesMax: number): number | undefined {
    let [messagesLeft, bytesLeft] = [messagesMax, bytesMax]
    for (let position = this.firstFrom(0); position < Infinity; position = this.firstFrom(position + 1)) {
      const message = this.isStored(position) ? undefined : this.#waiting[this.#indexOf(position)]
      if (message?.duplicate ?? position < this.#sentBelow) continue
      if (messagesLeft-- <= 0 || bytesLeft <= 0) return position
      bytesLeft -= message === undefined ? this.#largestStoredBytes : bytesOf(message)
    }
    return undefined
  }

  /** True if the client may have received the waiting message at this position. */
  mayBeSent(position: number): boolean {
    const message = this.#waiting[this.#indexOf(position)]
    return message?.position === position ? message.duplicate : position < this.#sentBelow
  }

  /** Removes the waiting message at this position. Returns false if there is none. `bytes` is its size, if the caller knows that. */
  drop(position: number, bytes?: number): boolean {
    const index = this.#indexOf(position)
    if (this.#waiting[index]?.position === position) this.count(this.#waiting.splice(index, 1)[0]!, -1)
    else if (this.isStored(position)) this.#dropStored(position, bytes)
    else return false
    return true
  }

  /** The first position of a message from `start` on; Infinity when there is none. */
  firstFrom(start: number): number {
    return Math.min(this.#waiting[this.#indexOf(start)]?.position ?? Infinity, this.firstStoredFrom(start))
  }

  protected get firstInMemory(): QueuedMessage | undefined {
    return this.#waiting[this.#head]
  }

  /** Returns messages that were in flight to the head of the queue. */
  protected prepend(messages: readonly QueuedMessage[]): void {
    this.#waiting = [...messages, ...this.#waiting.slice(this.#head)]
    this.#head = 0
  }

  /** Removes a disk-only message. If its size is unknown, the average size is subtracted. */
  #dropStored(position: number, bytes = Math.floor(this.#storedBytes / this.storedCount)): void {
    this.#stored?.delete(position)
    this.#countStored(-1, Math.min(bytes, this.#storedBytes))
  }

  /** Binary search for the index of the first waiting message at or after `position`. */
  #indexOf(position: number): number {
    let low = this.#head
    let high = this.#waiting.length
    if (high > low && (this.#waiting[high - 1] as QueuedMessage).position < position) return high
    while (low < high) {
      const middle = (low + high) >> 1
      if ((this.#waiting[middle] as QueuedMessage).position < position) low = middle + 1
      else high = middle
    }
    return low
  }

  /** Counts a disk-only message. Removing the last one resets the bytes, since `#dropStored` only estimates sizes. */
  #countStored(sign: 1 | -1, bytes: number): void {
    const change = sign < 0 && this.storedCount === 0 ? -this.#storedBytes : sign * bytes
    if (this.storedCount === 0) this.#storedShared = undefined
    this.#storedBytes += change
    this.#totals.messages += sign
    this.#addBytes(change)
  }

  protected count(message: QueuedMessage, sign: 1 | -1): void {
    this.#totals.messages += sign
    if (message.isCopy === true) this.#copyCount += sign
    this.countBytes(message, sign)
  }

  protected countBytes(message: QueuedMessage, sign: 1 | -1): void {
    this.#addBytes(sign * bytesOf(message))
  }

  #addBytes(bytes: number): void {
    this.byteCount += bytes
    this.#totals.bytes += bytes
    this.onChanged?.()
  }

  protected countInflight(bytes: number): void {
    this.inflightBytes += bytes
    this.#totals.inflightBytes += bytes
  }

  protected shift(): QueuedMessage {
    const message = this.#waiting[this.#head++]
    if (message === undefined) throw new Error('the delivery queue is empty')
    if (message.position > this.#passed) this.#passed = message.position
    return message
  }

  /** Frees consumed array slots. This is batched to avoid a copy or an allocation per message. */
  protected freeConsumed(): void {
    if (this.#head === 0) return
    if (this.#head === this.#waiting.length) {
      if (this.#head < PASSED_MAX && this.sentCount > 0) return
      this.#waiting = []
      this.#head = 0
    } else if (this.#head >= 256 && this.#head * 2 > this.#waiting.length) {
      this.#waiting = this.#waiting.slice(this.#head)
      this.#head = 0
    }
  }
}
