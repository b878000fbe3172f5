/**
 * Inserts the messages of a migration tail into the session's queue, at their original positions if possible.
 *
 * A previous owner stays in the routes until the new routes apply everywhere, so its tail has all messages up to then, in order, even if a
 * publisher changed nodes. A message that also arrived directly moves forward to its tail position. One that only arrived directly stays
 * behind the tail, because its sender had already dropped the old route. This assumes that every node had that route, which the previous
 * owner awaits, with a timeout, before the handover (session-departures.ts).
 *
 * Invariant: waiting messages of a tail are sent in the tail's order, unless delivery has passed their positions, as after a timeout.
 */
import type { QueuedRecord, TailMark } from '../../../core/ports/storage/session-journal.ts'
import { isReserved, type MessageId } from '../../../core/publication.ts'
import { isReplacedByOwnClient } from '../../../core/retained/late-will.ts'
import type { Session } from '../session/session.ts'
import { gapFor } from './tail-marks.ts'

export class TailMerger {
  /** Messages from shared subscriptions that the session has since left, or that it may not read; they go to other group members. */
  readonly left: QueuedRecord[] = []
  readonly #session: Session
  readonly #from: number
  readonly #restTo: number
  readonly #gap: number
  /** Waiting messages from position `#from` on, by id. Built when the first duplicate arrives. */
  #waiting: Map<string, QueuedRecord> | undefined
  /** The wills that `#waiting` had when it was built. */
  #willsByTopic = new Map<string, QueuedRecord[]>()

  /**
   * `mark` describes the previous owner's tail, if there is one; `mark.position` is the position of the tail's next message. An instance is
   * valid for one event loop turn.
   */
  constructor(session: Session, mark: TailMark | undefined) {
    this.#session = session
    this.#from = mark?.position ?? Infinity
    this.#restTo = mark?.restTo ?? 0
    this.#gap = gapFor(session.tails, mark)
  }

  /**
   * Adds the message, subject to the queue's limits, unless it is a duplicate or its subscription has ended [MQTT-3.10.4-2]. Messages
   * queued before the session left the previous owner are added regardless of the current subscriptions.
   */
  follow(entry: QueuedRecord): void {
    const { publication, position } = entry
    const session = this.#session
    const wanted = position < this.#restTo ? 'queued' : session.subscriptions.kindFor(entry)
    if (wanted === undefined) {
      if (entry.target !== undefined) this.left.push(entry)
      return
    }
    const isRepeated = session.arrival?.isRepeated(publication) === true
    if (isReserved(publication.id)) session.arrival?.forgetDirectWill(publication.topic)
    // Mark the message as received; otherwise a publisher's retransmission could be delivered again.
    if (publication.id !== undefined && wanted === 'ordinary') session.history.fillGap(publication.id)
    if (!isRepeated) {
      if (entry.target !== undefined && !session.mayRead(publication.topic, entry.target.group))
        this.left.push(entry)
      // A will that was queued before the migration is already among the session's recorded wills.
      else if (wanted !== 'ordinary' || session.recordWill(publication)) session.addTail(entry, this.#gap)
      // A message with RETAIN needs no record: the index has it by the time that retained messages are sent.
      if (wanted === 'ordinary' && !publication.retain)
        session.client?.pendingRetained?.afterLive(publication)
    } else if (publication.id !== undefined) {
      const waiting = this.#waitingById()
      const key = idKey(publication.id)
      const copy = waiting.get(key)
      if (copy === undefined) return
      // Move a message only once: a restarted owner may have it twice in its tail.
      waiting.delete(key)
      this.#dropWillsOvertakenBy(copy)
      session.advance(copy, position, this.#gap)
    }
  }

  /** A previous owner withholds an overtaken will (PROTOCOL 11.7), so its direct copy would stay behind the message that replaced it. */
  #dropWillsOvertakenBy({ publication: newer }: QueuedRecord): void {
    if (newer.stamp === undefined) return
    for (const will of this.#willsByTopic.get(newer.topic) ?? []) {
      const { id, stamp } = will.publication
      const isOvertaken = stamp !== undefined && isReplacedByOwnClient(stamp, newer.stamp)
      if (isOvertaken && this.#waitingById().delete(idKey(id))) this.#session.dropOvertakenWill(will)
    }
  }

  #waitingById(): Map<string, QueuedRecord> {
    if (this.#waiting !== undefined) return this.#waiting
    this.#waiting = new Map()
    for (const { publication, ...message } of this.#session.queue.waitingFrom(this.#from)) {
      if (publication?.id !== undefined) this.#waiting.set(idKey(publication.id), { ...message, publication })
    }
    const wills = [...this.#waiting.values()].filter(({ publication }) => isReserved(publication.id))
    this.#willsByTopic = Map.groupBy(wills, ({ publication }) => publication.topic)
    return this.#waiting
  }
}

export function idKey(id: MessageId | undefined): string {
  return `${id?.incarnation}:${id?.number}`
}
