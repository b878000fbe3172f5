/**
 * A session's previous owners and the messages it has received, used to deduplicate and order copies that arrive by
 * different paths. A session creates its history on first use.
 *
 * Invariant: for a journaled session, a message that fills a gap is stored in the same atomic write as the change to `gaps`. Other
 * stored changes that a message causes are appended in the same event loop turn as the message.
 */
import type { ClientId, Incarnation, NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { LocalMatch } from '../../../core/ports/routing.ts'
import type {
  DepartureMark,
  QueuedId,
  SessionRecord,
  TailMark,
} from '../../../core/ports/storage/session-journal.ts'
import type { WatermarkRecord } from '../../../core/ports/storage/watermark-archive.ts'
import { isWillId, type MessageId, type Publication } from '../../../core/publication.ts'
import type { DeliveryQueue, QueuedMessage } from '../session/delivery-queue.ts'
import type { SessionSubscriptions } from '../session/session-subscriptions.ts'
import { DedupWatermarks } from './dedup-watermarks.ts'
import { deliveryId } from './delivery-ids.ts'
import { IngressGaps } from './ingress-gaps.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { SessionArrival } from './arrival-state.ts'
import { closeFinishedTails, endOfGap, heldFrom, isAwaited } from './tail-marks.ts'

export type HistoryRecord = WatermarkRecord &
  Pick<SessionRecord, 'tails' | 'watermarkGroup' | 'hadWills' | 'arrivedAfter'>

type Watermarks = Pick<SessionHistory, 'watermarks' | 'gaps'>

const NO_WATERMARKS: Watermarks = { watermarks: undefined, gaps: undefined }
const NONE: readonly never[] = []

interface HistoryOwner {
  readonly clientId: ClientId
  readonly isJournaled: boolean
  readonly isClient: boolean
  readonly isEnded: boolean
  readonly queue: DeliveryQueue
  readonly subscriptions: Pick<SessionSubscriptions, 'kindFor'>
  readonly departure: DepartureMark | undefined
  saveRecord(): void
  dropOvertakenWill(will: QueuedId): void
}

export class SessionHistory {
  /** Previous owners whose migration tail is still pending. */
  tails: readonly TailMark[] = []
  /** Deduplication state during and shortly after a migration to this node. */
  arrival: SessionArrival | undefined
  /** Deduplication watermarks; undefined if the session never migrated. While they are archived, this and `gaps` are undefined. */
  watermarks: DedupWatermarks | undefined
  /** Ranges of messages that the session may have missed, even if the watermarks cover them. */
  gaps: IngressGaps | undefined
  /** See `SessionRecord.arrivedAfter`. */
  arrivedAfter: Incarnation | undefined
  /** Set while the watermarks and gaps are in the `WatermarkArchive`, which implies that no tail is pending. */
  #watermarkGroup: number | undefined
  /** Ids of recently received wills. The leader may republish a dead node's will, even after this session migrates. */
  #hadWills: readonly MessageId[] = []
  #hasUnsavedWills = false
  /** Wills received while departing. They go into the migration tail; if the snapshot listed them, the new owner would drop them. */
  #tailWills: readonly MessageId[] | undefined
  readonly #session: HistoryOwner
  readonly #services: Pick<MqttServices, 'journal' | 'router'>

  constructor(session: HistoryOwner, services: Pick<MqttServices, 'journal' | 'router'>) {
    this.#session = session
    this.#services = services
  }

  record(): HistoryRecord {
    const { tails, arrivedAfter } = this
    return {
      ...(tails.length > 0 && { tails }),
      ...(this.#watermarkGroup === undefined ? recordOf(this) : { watermarkGroup: this.#watermarkGroup }),
      ...(arrivedAfter !== undefined && { arrivedAfter }),
      ...(this.#hadWills.length > 0 && { hadWills: this.#hadWills }),
    }
  }

  restore(record: HistoryRecord): void {
    this.tails = record.tails ?? NONE
    this.#setWatermarks(watermarksOf(record), record.watermarkGroup)
    this.arrivedAfter = record.arrivedAfter
    this.#hadWills = record.hadWills ?? NONE
  }

  get isArchived(): boolean {
    return this.#watermarkGroup !== undefined
  }

  /** Returns the watermarks and gaps. If they are archived, this reads a copy from disk. */
  readWatermarks(): Watermarks {
    return this.isArchived
      ? watermarksOf(this.#services.journal.watermarks.read(this.#session.clientId))
      : this
  }

  /**
   * Moves the watermarks into the archive, or back while a tail is pending, and stores the record. Returns false if it did neither. Queue
   * partitions keep theirs in memory, because they are few and receive many messages.
   */
  convertWatermarks(): boolean {
    const { journal } = this.#services
    const { clientId, isClient } = this.#session
    const shouldArchive = isClient && this.tails.length === 0
    if (shouldArchive ? (this.watermarks ?? this.gaps) === undefined : !this.isArchived) return false
    journal.atomically(() => {
      if (shouldArchive) this.#setWatermarks(NO_WATERMARKS, journal.watermarks.put(clientId, recordOf(this)))
      else {
        this.#setWatermarks(this.readWatermarks(), undefined)
        journal.watermarks.delete(clientId)
      }
      this.#session.saveRecord()
    })
    return true
  }

  #setWatermarks({ watermarks, gaps }: Watermarks, group: number | undefined): void {
    this.watermarks = watermarks
    this.gaps = gaps
    this.#watermarkGroup = group
  }

  /** Returns at least the watermarks and gaps that apply to this id. Reads the archive only for an old message. */
  #watermarksFor(id: MessageId): Watermarks {
    if (!this.#mayBeInArchive(id)) return this
    const { watermarks = [], ...others } = this.#services.journal.watermarks.read(this.#session.clientId)
    return watermarksOf({
      ...others,
      watermarks: watermarks.filter(({ incarnation }) => incarnation === id.incarnation),
    })
  }

  #mayBeInArchive(id: MessageId): boolean {
    const group = this.#watermarkGroup
    return group !== undefined && this.#services.journal.watermarks.mayInclude(group, id)
  }

  /**
   * For a message that this node has seen. Gaps omit wills, which a failed owner may have forwarded without committing its own deliveries.
   */
  mayHaveMissed({ id, qos, topic }: Publication, match: LocalMatch): boolean {
    if (id === undefined) return false
    if (isWillId(id)) return this.arrival !== undefined && qos > 0 && match.qos > 0
    return this.#isMissing(id, topic, this.#watermarksFor(id).gaps)
  }

  /**
   * True if the message is in a gap. A direct copy then replaces the one in that owner's tail, so it must match the same subscriptions: one
   * that was made after the session left that owner may already have received later messages.
   */
  #isMissing(id: MessageId, topic: string, gaps: IngressGaps | undefined): boolean {
    if (gaps?.has(id) !== true) return false
    return gaps.ownersMissing(id).some(owner => {
      const restTo = this.tails.findLast(({ from }) => from === owner)?.restTo
      return restTo === undefined || this.#session.subscriptions.kindFor(topic, restTo) === 'ordinary'
    })
  }

  /** A cheap test that is true whenever the id is in a gap. */
  mayBeInGap(id: MessageId | undefined): boolean {
    return id !== undefined && (this.gaps !== undefined || this.#mayBeInArchive(id))
  }

  /** Marks the pending tails so that their final watermarks are not added to `watermarks` when they complete. */
  ignoreTailWatermarks(): void {
    if (this.tails.length === 0) return
    this.tails = this.tails.map(mark => ({ ...mark, ignoresWatermarks: true }))
    this.#session.saveRecord()
  }

  /**
   * Returns false if a delivery is a duplicate; otherwise may hold it for ordering. `from` is the forwarding node. With
   * `isPossiblyMissed`, the watermarks do not count as proof of receipt.
   */
  takes(
    publication: Publication,
    match: LocalMatch,
    from: NodeId | undefined,
    isPossiblyMissed = false,
  ): boolean {
    // Checked first, so that a republished will does not mark its original, which may still be in a tail, as received.
    if (isWillId(publication.id) && match.group === undefined && this.#hasWill(publication.id)) return false
    if (this.#isDuplicate(publication, match, isPossiblyMissed))
      return this.#correctWillOrder(publication, match)
    if (match.group === undefined) this.arrival?.noteDirect(publication)
    // Order across a migration is not guaranteed for shared subscriptions and QoS 0, so those messages start no wait.
    if (this.tails.length === 0 || match.group !== undefined || publication.qos === 0) return true
    this.awaitPendingForwards(from ?? this.#services.router.self)
    return true
  }

  /**
   * The direct duplicate of a status can show that the tail put it ahead of an older will (PROTOCOL 11.7).
   * Drops that will if it is still waiting. Otherwise returns true to deliver the status again, except at QoS 2.
   */
  #correctWillOrder(duplicate: Publication, { group, qos }: LocalMatch): boolean {
    const will = group === undefined ? this.arrival?.takeWillReplacedBy(duplicate) : undefined
    if (will === undefined) return false
    for (const waiting of this.#session.queue.waitingFrom(0)) {
      const id = waiting.publication?.id
      if (id?.number !== will.number || id.incarnation !== will.incarnation || waiting.target !== undefined)
        continue
      this.#session.dropOvertakenWill(waiting)
      return false
    }
    return Math.min(qos, duplicate.qos) < 2
  }

  /** Records a will. Returns false if the session has already received it. */
  recordWill(will: MessageId): boolean {
    if (this.#hasWill(will)) return false
    if (this.#session.departure === undefined) {
      this.#hadWills = latestWills(this.#hadWills, [will])
      this.#saveWillsSoon()
    } else this.#tailWills = latestWills(this.#tailWills ?? [], [will])
    return true
  }

  /**
   * A record with many will ids takes several kilobytes, so a burst of wills stores it once. The microtask runs before the event loop
   * continues, so the record normally shares a write with the messages.
   */
  #saveWillsSoon(): void {
    if (this.#hasUnsavedWills) return
    this.#hasUnsavedWills = true
    queueMicrotask(() => {
      this.#hasUnsavedWills = false
      if (!this.#session.isEnded) this.#session.saveRecord()
    })
  }

  /** Call when a migration has been aborted, so that the session keeps its tail. The caller stores the record. */
  keepTailWills(): void {
    if (this.#tailWills !== undefined) this.#hadWills = latestWills(this.#hadWills, this.#tailWills)
    this.#tailWills = undefined
  }

  #hasWill({ incarnation, number }: MessageId): boolean {
    return this.#hadWills.some(seen => seen.number === number && seen.incarnation === incarnation)
  }

  /** Sets `TailMark.seen`. The caller stores the record. */
  trackGapsFrom(seen: readonly MessageId[]): void {
    const last = this.tails.at(-1)
    if (last !== undefined) this.tails = this.tails.with(-1, { ...last, seen })
  }

  /** Brings `gaps` up to date for a snapshot. Tracking continues, because the migration may be aborted. */
  widenGaps(): void {
    const last = this.tails.at(-1)
    if (last?.seen === undefined) return
    const seen = this.#services.router.seenUpTo()
    this.#addGaps(last.from, last.seen, seen)
    this.trackGapsFrom(seen)
  }

  /**
   * Removes a completed tail, and applies its owner's `final` watermarks. The `flushed` incarnations have delivered everything to that
   * owner, but perhaps not to earlier owners.
   */
  endTail(mark: TailMark, final: readonly MessageId[], flushed: ReadonlySet<Incarnation>): void {
    const earlier = this.tails[this.tails.indexOf(mark) - 1]
    this.tails = this.tails.filter(other => other !== mark)
    const isUnflushed = ({ incarnation }: MessageId): boolean => !flushed.has(incarnation)
    if (mark.seen !== undefined) {
      this.#addGaps(mark.from, mark.seen, this.#services.router.seenUpTo().filter(isUnflushed))
      this.trackGapsFrom(mark.seen)
    }
    this.gaps?.shrink(mark.from, final)
    if (mark.ignoresWatermarks !== true) {
      this.#addGaps((earlier ?? mark).from, [], earlier === undefined ? final.filter(isUnflushed) : final)
      this.watermarks ??= new DedupWatermarks()
      this.watermarks.raise(final)
    }
    const { gaps } = this
    if (gaps === undefined) return
    // The tail of a lost owner never ends. What a live node had for that owner is in its outbox by now, and so needs no retransmission.
    if (!this.tails.some(isAwaited)) gaps.close(flushed)
    if (this.tails.length === 0) {
      gaps.join()
      for (const { id } of this.arrival?.known() ?? []) gaps.fill(id)
    }
    if (gaps.isEmpty) this.gaps = undefined
  }

  /**
   * Adds gaps for the messages between two sets of an owner's watermarks, unless `watermarks` covers them. A sender that did not know that
   * owner's routes yet may have addressed a message only to an earlier owner, and died before sending it. The watermark then covers a
   * message that never came.
   */
  #addGaps(from: NodeId, above: readonly MessageId[], upTo: readonly MessageId[]): void {
    const { watermarks } = this
    const added = new IngressGaps()
    added.open(from, above, upTo)
    added.shrink(from, watermarks?.list() ?? [])
    for (const id of watermarks?.beyond() ?? []) added.fill(id)
    if (!added.isEmpty) (this.gaps ??= new IngressGaps()).add(added)
  }

  /** Records messages of a pending tail as received, even above the watermarks. The caller stores the record. */
  addReceived(ids: readonly MessageId[]): void {
    if (ids.length > 0) (this.watermarks ??= new DedupWatermarks()).add(ids)
  }

  /** Removes a received message from those that the session may have missed. */
  fillGap(id: MessageId): void {
    const current = this.readWatermarks()
    if (current.gaps?.has(id) !== true) return
    current.gaps.fill(id)
    if (current.gaps.isEmpty) current.gaps = undefined
    if (this.isArchived) this.#services.journal.watermarks.put(this.#session.clientId, recordOf(current))
    else this.#session.saveRecord()
  }

  /**
   * While `arrival` is set, stores the id of a QoS 2 message that the client has received. The message is leaving the queue, and after a
   * restart a tail or a node that missed the acknowledgement may send it again.
   */
  saveDeliveredId(message: QueuedMessage): void {
    if (message.qos === 2 && this.arrival !== undefined) this.#saveId(deliveryId(message))
  }

  /** Likewise stores the id of an expired message, so that a later copy neither contradicts nor repeats its loss record. */
  saveExpiredId(message: Omit<QueuedId, 'position'>): void {
    const id = deliveryId(message)
    if (this.arrival?.remembers(id) === true) this.#saveId(id)
  }

  /** True if the message has already arrived by another path. */
  #isDuplicate(publication: Publication, { group, filter }: LocalMatch, isPossiblyMissed: boolean): boolean {
    const { id } = publication
    if (id === undefined) return false
    // Watermarks do not apply to shared subscriptions, whose messages go to one member and in any order.
    if (group !== undefined && filter !== undefined)
      return this.arrival?.isRepeated(deliveryId({ publication, target: { group, filter } })) === true
    const { watermarks, gaps } = this.#watermarksFor(id)
    const isMissing = this.#isMissing(id, publication.topic, gaps)
    if (!isMissing && !isPossiblyMissed && watermarks?.covers(id) === true) return true
    if (this.arrival?.isRepeated(id) === true) {
      // Store the id, so that a retransmission is recognized after a restart, when neither tail nor queue has the message.
      if (publication.qos === 2) this.#saveId(id)
      return true
    }
    if (isMissing) this.fillGap(id)
    return false
  }

  #saveId(id: MessageId | undefined): void {
    const { clientId, isJournaled } = this.#session
    if (id !== undefined && isJournaled) this.#services.journal.putKnown(clientId, { id })
  }

  /**
   * Called when `nodeId` sends a message directly or rejoins. If it still has pending forwards for a previous owner of
   * the session, new messages are held until those arrive or the wait times out.
   */
  awaitPendingForwards(nodeId: NodeId): void {
    const { queue, departure } = this.#session
    // A gap in a departing session would move its tail out of the positions that the new owner has reserved for it.
    if (this.arrival === undefined || departure !== undefined) return
    this.arrival.senders.add(nodeId)
    const awaitsNode = ({ unflushedNodes, heldAt }: TailMark): boolean =>
      heldAt === undefined && unflushedNodes?.includes(nodeId) === true
    const first = this.tails.findIndex(mark => mark.isPassed === true && awaitsNode(mark))
    if (first < 0) return
    const awaited = this.tails.slice(first).filter(awaitsNode)
    this.tails = this.tails.map(mark => {
      if (!awaited.includes(mark)) return mark
      const heldAt = queue.nextPosition
      queue.skipTo(endOfGap(heldAt))
      return { ...mark, heldAt }
    })
    // A later owner may get only some of the forwards. They must wait in its gap, since at their own positions they would be sent first.
    if (awaited.length > 1) closeFinishedTails(queue, this.tails)
    queue.holdFrom = Math.min(queue.holdFrom, heldFrom(this.tails))
    this.#session.saveRecord()
    this.arrival.onHeld()
  }
}

export function hasHistory(record: HistoryRecord): boolean {
  const { tails, watermarks, gaps, watermarkGroup, hadWills, arrivedAfter } = record
  return (tails ?? watermarks ?? gaps ?? watermarkGroup ?? hadWills ?? arrivedAfter) !== undefined
}

function recordOf({ watermarks, gaps }: Watermarks): WatermarkRecord {
  const beyond = watermarks?.beyond() ?? []
  return {
    ...(watermarks !== undefined && { watermarks: watermarks.list() }),
    ...(beyond.length > 0 && { beyond }),
    ...(gaps !== undefined && { gaps: gaps.list() }),
  }
}

function watermarksOf({ watermarks, beyond, gaps = [] }: WatermarkRecord): Watermarks {
  return {
    watermarks: watermarks && new DedupWatermarks(watermarks, beyond),
    gaps: gaps.length === 0 ? undefined : new IngressGaps(gaps),
  }
}

function latestWills(earlier: readonly MessageId[], added: readonly MessageId[]): MessageId[] {
  return [...earlier, ...added].slice(-limits.recentWillIdsMax)
}
