/**
 * One session's outgoing messages at QoS ≥ 1: those in flight, in the order sent, and those waiting. Messages that the client consumes
 * from durable queues bypass it.
 *
 * The session does the sending, journaling and statistics. The packet identifier is derived from the position, so it survives a restart
 * without being stored, and is unique while the positions in flight span fewer than 65,535. Invariants: a message is either in flight,
 * waiting in memory or on disk only; a packet identifier in flight is never reused [MQTT-2.2.1-4].
 */
import { BULK_SLOTS_MAX, InflightTable } from './inflight-table.ts'
import { bytesOf, type QueuedMessage } from './queued-message.ts'
import { WaitingMessages, type QueueTotals } from './waiting-messages.ts'

export type { QueuedMessage, QueueTotals }

export const PACKET_IDS = 65_535
/** Shared by the queues of offline sessions, because an empty table takes over 100 bytes. Never modified. */
const NONE_IN_FLIGHT = new InflightTable<QueuedMessage>()

/** The packet identifier a message at this position is sent with: 1–65535. */
export function packetIdOf(position: number): number {
  return (position % PACKET_IDS) + 1
}

export class DeliveryQueue extends WaitingMessages {
  /** The messages in flight, by `#keyOf` their position. For a client, that key is the packet identifier. */
  #inflight = NONE_IN_FLIGHT
  /** Messages from this position on are not sent yet, because earlier ones are still to arrive after a migration. */
  holdFrom = Infinity
  /** The position of the latest message with `isCopy`. */
  lastCopyPosition = -1
  /** Set whenever an exchange advances. `SharedMemberMonitor` clears it. */
  hasProgressed = false
  /** The waiting messages below this position were in flight on an earlier connection, so the drop policy spares them. */
  unacknowledgedBelow = 0

  /** Positions that are equal modulo this cannot be in flight together. For a client it is the number of packet identifiers. */
  readonly #span: number
  /** Packet identifiers in use by durable-queue deliveries, which bypass this queue. */
  reservedPacketIds: Pick<ReadonlySet<number>, 'has' | 'size'> | undefined

  constructor(totals: QueueTotals, window: number, span = PACKET_IDS) {
    super(totals, window)
    this.#span = span
  }

  /** Consumes and returns the next position with a free packet identifier, for a delivery that bypasses this queue. */
  skipToFree(): number {
    for (;;) {
      const position = this.nextPosition++
      if (this.#hasFreeKey(position)) return position
    }
  }

  #hasFreeKey(position: number): boolean {
    const key = this.#keyOf(position)
    return this.#inflight.get(key) === undefined && this.reservedPacketIds?.has(key) !== true
  }

  #keyOf(position: number): number {
    return (position % this.#span) + 1
  }

  protected get sentCount(): number {
    return this.#inflight.size
  }

  get inflightCount(): number {
    return this.#inflight.size + (this.reservedPacketIds?.size ?? 0)
  }

  /**
   * Returns the next message to send; undefined if none waits, or the next one is held, is on disk only, or needs a
   * packet identifier that is still in flight.
   */
  peek(): QueuedMessage | undefined {
    const next = this.firstInMemory
    if (next === undefined || next.position >= this.holdFrom || next.position > this.firstStored)
      return undefined
    return this.#hasFreeKey(next.position) ? next : undefined
  }

  /** Moves the message `peek` returned into flight. */
  markSent(): void {
    this.#putInFlight(this.shift())
    this.freeConsumed()
  }

  /** True if a message added now could be sent at once: nothing waits, it is not held, and its packet id is free. */
  get isClear(): boolean {
    const position = this.nextPosition
    return this.waitingCount === 0 && position < this.holdFrom && this.#hasFreeKey(position)
  }

  /** Like `add` followed by `markSent`, for a queue that `isClear`. */
  addSent(message: QueuedMessage): void {
    this.count(message, 1)
    this.nextPosition = message.position + 1
    this.pass(message.position)
    this.#putInFlight(message)
  }

  #putInFlight(message: QueuedMessage): void {
    if (this.#inflight === NONE_IN_FLIGHT)
      this.#inflight = new InflightTable(this.#span > PACKET_IDS ? BULK_SLOTS_MAX : undefined)
    this.#inflight.add(this.#keyOf(message.position), message)
    this.countInflight(bytesOf(message))
  }

  /** The first position of a message from `start` on, in flight or waiting; Infinity when there is none. */
  override firstFrom(start: number): number {
    let first = super.firstFrom(start)
    for (const [, { position }] of this.#inflight.entries())
      if (position >= start && position < first) first = position
    return first
  }

  /** Like `firstFrom`, without the messages in flight. */
  firstWaitingFrom(start: number): number {
    return super.firstFrom(start)
  }

  /** The messages in flight with their packet identifiers, in the order sent. */
  inflightMessages(): Iterable<readonly [packetId: number, message: QueuedMessage]> {
    return this.#inflight.entries().sort(([, a], [, b]) => a.position - b.position)
  }

  inflight(packetId: number): QueuedMessage | undefined {
    return this.#inflight.get(packetId)
  }

  /** Discards the content of an in-flight message after PUBREC. Its position and identifier stay until `complete`. */
  release(message: QueuedMessage): void {
    this.hasProgressed = true
    this.countInflight(-bytesOf(message))
    this.countBytes(message, -1)
    message.publication = undefined
  }

  /** Removes an in-flight message whose exchange has finished. */
  complete(message: QueuedMessage): void {
    this.hasProgressed = true
    this.#inflight.delete(this.#keyOf(message.position))
    this.countInflight(-bytesOf(message))
    this.count(message, -1)
    if (this.#inflight.size === 0) this.freeConsumed()
  }

  /**
   * Called on disconnect: in-flight messages return to the head of the queue, to be resent as duplicates
   * [MQTT-4.4.0-1].
   */
  rewind(): void {
    const unfinished = Array.from(this.inflightMessages(), ([, message]) => message)
    this.#inflight = NONE_IN_FLIGHT
    if (unfinished.length === 0) return
    for (const message of unfinished) message.duplicate = true
    this.unacknowledgedBelow = Math.max(this.unacknowledgedBelow, unfinished.at(-1)!.position + 1)
    this.prepend(unfinished)
    this.countInflight(-this.inflightBytes)
  }
}
