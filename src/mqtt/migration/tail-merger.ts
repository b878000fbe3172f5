/**
 * Inserts the messages of a migration tail into the session's queue, at their original positions if possible.
 *
 * A previous owner stays in the routes until the new routes apply everywhere, so its tail has all messages up to then, in order, even if a
 * publisher changed nodes. A message that also arrived directly moves forward to its tail position. One that only arrived directly stays
 * behind the tail, because its sender had already dropped the old route. This assumes that every node had that route, which the previous
 * owner awaits, with a timeout, before the handover (session-departures.ts).
 *
 * Invariant: waiting messages of a tail are sent in the tail's order, unless delivery has passed their positions, as after a timeout. Only
 * a retained will can be sent earlier.
 */
import type { NodeId } from '../../../core/ids.ts'
import type { QueuedRecord, TailMark } from '../../../core/ports/storage/session-journal.ts'
import { isWillId, FIRST_WILL_NUMBER, type MessageId } from '../../../core/publication.ts'
import { isReplacedByOwnClient } from '../../../core/retained/late-will.ts'
import { queuedStampOf } from '../../../core/retained/queued-stamp.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { Session } from '../session/session.ts'
import { deliveryId, deliveryKey } from './delivery-ids.ts'
import { gapAfterReturn, gapFor } from './tail-marks.ts'

export type MergerServices = Pick<MqttServices, 'router' | 'stats' | 'clock'>

export class TailMerger {
  /** Messages from shared subscriptions that the session has since left, or that it may not read; they go to other group members. */
  readonly left: QueuedRecord[] = []
  /** The ids of the QoS 2 messages for ordinary subscriptions, other than wills. Their publishers may retransmit them at any time. */
  readonly qos2Ids: MessageId[] = []
  readonly #session: Session
  readonly #services: MergerServices
  readonly #owner: NodeId
  readonly #from: number
  readonly #restTo: number
  readonly #gap: number
  /** True if the session has returned, and this node merges its own tail. No later frame then depends on the tail's positions. */
  readonly #isOwnTail: boolean
  /** The number of wills inserted into the tail. Its later messages move back by as many positions. */
  #shift = 0
  /** Messages that wait in memory from position `#from` on, by `deliveryKey`. Built when the first duplicate arrives. */
  #waiting: Map<string, QueuedRecord> | undefined
  /** The wills that `#waiting` had when it was built. */
  #willsByTopic = new Map<string, QueuedRecord[]>()

  /**
   * `mark` describes the previous owner's tail; `mark.position` is the position of the tail's next message. An instance is
   * valid for one event loop turn.
   */
  constructor(session: Session, mark: TailMark, services: MergerServices) {
    this.#session = session
    this.#services = services
    this.#owner = mark.from
    this.#from = mark.position
    this.#restTo = mark.restTo ?? 0
    const isOwnTail = !session.tails.includes(mark)
    this.#gap = isOwnTail ? gapAfterReturn(session.tails, mark, session.queue) : gapFor(session.tails, mark)
    this.#isOwnTail = isOwnTail
  }

  /**
   * Adds the message, subject to the queue's limits, unless it is a duplicate or its subscription has ended [MQTT-3.10.4-2]. Messages
   * queued before the session left the previous owner are added regardless of the current subscriptions.
   */
  follow(entry: QueuedRecord): void {
    const { publication, position } = entry
    const session = this.#session
    const wanted =
      position < this.#restTo ? 'queued' : session.subscriptions.kindFor(publication.topic, position)
    if (wanted === undefined) {
      if (entry.target !== undefined) this.left.push(entry)
      return
    }
    const isRepeated =
      wanted === 'queued'
        ? session.arrival?.isRepeatedInBacklog(entry, this.#owner) === true
        : session.arrival?.isRepeated(deliveryId(entry)) === true
    if (isWillId(publication.id) && entry.target === undefined)
      session.arrival?.forgetDirectWill(publication.topic)
    // Mark the message as received; otherwise a publisher's retransmission could be delivered again.
    if (publication.id !== undefined && wanted === 'ordinary') {
      session.history.fillGap(publication.id)
      if (entry.qos === 2 && entry.target === undefined && publication.id.number < FIRST_WILL_NUMBER)
        this.qos2Ids.push(publication.id)
    }
    if (!isRepeated) {
      if (entry.target !== undefined && !session.mayRead(publication.topic, entry.target.group))
        this.left.push(entry)
      // A will that was queued before the migration is already among the session's recorded wills.
      else if (wanted !== 'ordinary' || session.recordWill(publication))
        this.#add({ ...entry, position: position + this.#shift }, wanted === 'queued')
      // A message with RETAIN needs no record: the index has it by the time that retained messages are sent.
      if (wanted === 'ordinary' && !publication.retain)
        session.client?.pendingRetained?.afterLive(publication)
    } else if (publication.id !== undefined) {
      const waiting = this.#waitingById()
      const key = deliveryKey(entry)
      const copy = waiting.get(key) ?? this.#storedCopyOf(entry)
      if (copy === undefined) return
      // Move a message only once: a restarted owner may have it twice in its tail.
      waiting.delete(key)
      if (this.#isOwnTail) this.#advanceWillsBefore(copy, position)
      this.#dropWillsOvertakenBy(copy)
      session.advance(copy, position + this.#shift, this.#gap)
    }
  }

  /**
   * Returns a duplicate with the position of its disk-only copy, which it can then replace without a read. That copy may not have expired
   * yet, even if the duplicate has. Shared subscriptions need no order.
   */
  #storedCopyOf(entry: QueuedRecord): QueuedRecord | undefined {
    const session = this.#session
    if (entry.target !== undefined || session.isExpired(entry.publication)) return undefined
    const position = session.arrival?.storedPositionOf(entry.publication.id, session.queue)
    return position === undefined || position < this.#from ? undefined : { ...entry, position }
  }

  /** Once delivery has passed a retained message's position, its client's newer will or status may already have been sent. */
  #add(entry: QueuedRecord, wasQueued: boolean): void {
    const session = this.#session
    const { router, stats } = this.#services
    const { publication, position, target } = entry
    const stamp = target === undefined ? queuedStampOf(publication) : undefined
    if (stamp === undefined || session.queue.isOpen(position))
      return session.addTail(entry, this.#gap, wasQueued)
    const late = { ...publication, stamp }
    if (router.local.wills.isSuperseded(late)) {
      stats.willsSuperseded++
      return
    }
    session.addTail(entry, this.#gap, wasQueued)
    router.local.wills.repeatLatest(late, latest => this.#append({ ...entry, qos: 1, publication: latest }))
  }

  /** May be called after this turn. */
  #append(entry: QueuedRecord): void {
    const session = this.#session
    if (session.isEnded) return
    session.addTail({ ...entry, position: session.queue.nextPosition })
    this.#services.clock.defer(() => session.pump())
  }

  /** A previous owner withholds an overtaken will (PROTOCOL 11.7), so its direct copy would stay behind the message that replaced it. */
  #dropWillsOvertakenBy({ publication: newer }: QueuedRecord): void {
    const newerStamp = queuedStampOf(newer)
    if (newerStamp === undefined) return
    for (const will of this.#willsByTopic.get(newer.topic) ?? []) {
      const stamp = queuedStampOf(will.publication)
      const isOvertaken = stamp !== undefined && isReplacedByOwnClient(stamp, newerStamp)
      if (isOvertaken && this.#waitingById().delete(deliveryKey(will))) this.#session.dropOvertakenWill(will)
    }
  }

  /**
   * A will that is queued before a retained message stays ahead of it. This uses no stamps, so it also holds if a clock is wrong.
   * If both are from one incarnation, they took the same path, and the tail already has them in order.
   */
  #advanceWillsBefore(copy: QueuedRecord, position: number): void {
    const { topic, retain, id } = copy.publication
    if (!retain || isWillId(copy.publication.id)) return
    for (const queued of this.#willsByTopic.get(topic) ?? []) {
      const will = queued.publication
      if (!will.retain || queued.position > copy.position || will.id?.incarnation === id?.incarnation)
        continue
      if (!this.#waitingById().delete(deliveryKey(queued))) continue
      this.#session.advance(queued, position + this.#shift, this.#gap)
      this.#shift++
    }
  }

  #waitingById(): Map<string, QueuedRecord> {
    if (this.#waiting !== undefined) return this.#waiting
    this.#waiting = new Map()
    for (const { publication, ...message } of this.#session.queue.waitingFrom(this.#from)) {
      if (publication?.id === undefined) continue
      const record = { ...message, publication }
      this.#waiting.set(deliveryKey(record), record)
    }
    const wills = [...this.#waiting.values()].filter(
      ({ publication, target }) => isWillId(publication.id) && target === undefined,
    )
    this.#willsByTopic = Map.groupBy(wills, ({ publication }) => publication.topic)
    return this.#waiting
  }
}
