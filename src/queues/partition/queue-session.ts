import {
  DEAD_LETTERS_FROM,
  type ClientId,
  type FencingToken,
  type Incarnation,
  type NodeId,
} from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { DiscardReason } from '../../../core/losses/discard-reasons.ts'
import type { LocalMatch } from '../../../core/ports/routing.ts'
import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import type {
  QueuedRecord,
  QueueMark,
  SessionRecord,
  StoredSession,
} from '../../../core/ports/storage/session-journal.ts'
import { queuedBytes, type Publication } from '../../../core/publication.ts'
import { isLinkTopic } from '../../mqtt/bridges/link-protocol.ts'
import { isHiddenDeletion } from '../../mqtt/control-characters.ts'
import type { MqttServices } from '../../mqtt/mqtt-services.ts'
import { isDefaultDeadLetters } from '../../../core/queues/dead-letter-queue.ts'
import { isDelay } from '../../../core/queues/delay-queue.ts'
import {
  topicAckOf,
  isGroupName,
  isQueueFilter,
  isRefusableTopic,
  queueNameOf,
  queuePrefix,
} from '../../../core/queues/queue-names.ts'
import {
  areRivalResizes,
  partitionBytesMax,
  partitionRoute,
  queueOfPartition,
} from '../../../core/queues/queue-partitions.ts'
import type { DeliveryQueue } from '../../mqtt/session/delivery-queue.ts'
import { Session } from '../../mqtt/session/session.ts'
import {
  isRepublishedFrom,
  isResizeMarker,
  isTransferred,
  parseTarget,
  type TargetedMessage,
} from './dead-letter.ts'
import { EnqueueTimes } from './enqueue-times.ts'
import { RecentIds } from './recent-ids.ts'
import { isFor } from './key-order.ts'
import { queuedCopyOf } from './message-metadata.ts'
import { storedFormOf } from './stored-form.ts'
import type { QueueRecords } from '../queue-records.ts'

/**
 * Positions are reserved on disk in blocks of this size. They must not be reused after a restart, since acknowledgements and
 * dead letters refer to them.
 */
const POSITIONS = 1_000_000

/**
 * The session that stores one partition of a durable queue; its client is a dispatcher. It keeps matching messages, including QoS 0. At its
 * `maxBytes`, or as a stream log or default dead-letter queue, it drops the oldest, unless it can refuse the new one (`hasRoomFor`). At its
 * share of the disk, and while the node's heap or disk is nearly full, it drops new QoS 0 messages; others are refused or deferred before
 * they reach it.
 */
export class QueueSession extends Session {
  /** The node's services, with the queue's limits in `options`. */
  declare readonly services: MqttServices
  /** True if another node owns the partition of this name, and this session is kept only as an orphan (orphan-detection.ts). */
  isDisowned = false
  readonly #name: string
  readonly #declarations: QueueRecords
  readonly #queueName: string
  #partitionRoute: string | undefined
  /**
   * The latest resize generation that each node incarnation has announced with a marker message. A marker normally arrives after everything
   * that its node published earlier.
   */
  readonly generations = new Map<Incarnation, number>()
  /** Messages dropped for lack of space since this node loaded the partition. */
  droppedCount = 0
  /** The part of `droppedCount` that has been added to the node's totals. Kept here because a reopened partition gets a new monitor. */
  countedDrops = 0
  readonly times: EnqueueTimes
  /** Journal sequence of the last message that a migration tail inserted. */
  insertedAt = 0
  /** The queue state stored in the session record: the last declaration and the reserved positions. */
  #mark: QueueMark | undefined
  /** Journal sequence of the latest reservation of positions. */
  reservedAt = 0
  /** Drops the oldest message in flight to make room. Returns false if there is none. */
  dropOldest: () => boolean = () => false
  /** Called by `pump`, as when a message arrives or an in-flight message is finished. */
  onChanged: () => void = () => this.send()
  /** Set while a connector runs here. A routed message for which it returns false is not enqueued, unless a queue transferred it. */
  wants: ((publication: Publication) => boolean) | undefined
  /** Set while a delay connector runs here. True if the message exceeds the limits, or its tenant's share of them. */
  isFullFor: ((publication: Publication) => boolean) | undefined
  /** Set once this partition is orphaned and the members route their messages to the queue's current partitions. */
  isMember: ((incarnation: Incarnation) => boolean) | undefined
  /** Ids that may arrive twice: of restored messages, refusable ones from a tail, transferred ones, and all after a resize. */
  #recentIds = new RecentIds()
  /** Messages that have expired since the last `send`. */
  #expiredCount = 0

  constructor(
    clientId: ClientId,
    token: FencingToken,
    isClaimed: boolean,
    services: MqttServices,
    declarations: QueueRecords,
  ) {
    const declaration = (): QueueDeclaration | undefined => this.#declaration()
    const options = {
      ...services.options,
      // A connector's messages wait for their commit. With a small window, a burst would be evicted meanwhile and read back from disk.
      get queueWindow() {
        return services.options.queueWindow * (declaration()?.connector === undefined ? 1 : 8)
      },
      queueMessagesMax: Infinity,
      queueDrop: 'oldest' as const,
    }
    super(clientId, token, isClaimed, { ...services, options })
    this.#name = queueNameOf(clientId) ?? ''
    this.#declarations = declarations
    this.#queueName = queueOfPartition(this.#name)
    this.times = new EnqueueTimes(services.clock)
  }

  #declaration(): QueueDeclaration | undefined {
    return this.isDisowned ? undefined : this.#declarations.parts.get(this.#name)
  }

  /** False if this session is disowned, or no queue has a partition of its name. */
  get isDeclared(): boolean {
    return this.#declaration() !== undefined
  }

  /** The current declaration of the queue that this partition is named after. */
  get declaredQueue(): QueueDeclaration | undefined {
    return this.#declarations.get(this.#queueName)
  }

  /** Defers to the dispatcher, which delivers once per event loop turn. */
  override pump(): void {
    this.onChanged()
  }

  /** Passes waiting messages to the dispatcher. Returns how many expired ones were discarded since the last call. */
  send(): number {
    super.pump()
    const count = this.#expiredCount
    this.#expiredCount = 0
    return count
  }

  override get backlogName(): string {
    const kind = this.#declaration()?.connector === undefined ? 'queue' : 'connector'
    return `the ${kind} ${this.#name}`
  }

  override get bytesMax(): number {
    const declaration = this.#declaration()
    const { diskShare, room } = this.services
    // Dead letters are stored even on a full disk, so that their source can drain.
    const isOnFullDisk = isDefaultDeadLetters(declaration) && room.isFull && room.usableDiskBytes === 0
    if (isOnFullDisk && this.sharesDisk) return diskShare.floors.sessionBytes
    return declaration === undefined ? Infinity : partitionBytesMax(declaration, diskShare)
  }

  protected override get sharesDisk(): boolean {
    return this.#declaration()?.maxBytes === undefined
  }

  override get shareBytes(): number {
    return this.#isTrimmed || !this.sharesDisk ? Infinity : this.bytesMax
  }

  /** True if the queue drops its oldest messages at its limit, instead of refusing its publishers. */
  get #isTrimmed(): boolean {
    const { streamOnly, usage, connector } = this.#declaration() ?? {}
    if (isDelay(connector)) return false
    return !this.sharesDisk || streamOnly === true || usage === 'dead-letters'
  }

  /** See `LocalDelivery.refusesPublishers`. */
  get refusesPublishers(): boolean {
    return this.services.diskShare.refuses(this)
  }

  releasePublishers(): void {
    if (!this.#isTrimmed) this.services.slow.forget(this)
  }

  /** A queue that is not trimmed stores every message that reaches it, because that message may have been acknowledged. */
  protected override makeRoom(queue: DeliveryQueue, byteCount: number): boolean {
    if (this.#isTrimmed) return super.makeRoom(queue, byteCount)
    this.watchIfLarge()
    return true
  }

  override get isClient(): boolean {
    return false
  }

  /** True for an ordered queue without a connector. One offline node must not be able to stop a connector. */
  override get waitsForTails(): boolean {
    const declaration = this.#declaration() ?? this.declaredAs
    return declaration?.ordered === true && declaration.connector === undefined
  }

  override get partitionRoute(): string | undefined {
    return (this.#partitionRoute ??= partitionRoute(this.declaredAs ?? this.#declaration()))
  }

  /** Withdraws the subscriptions if their route does not fit, as when the queue was declared again with another number of partitions. */
  setRoute(declaration: QueueDeclaration): void {
    const route = partitionRoute(declaration)
    if (route === this.partitionRoute) return
    for (const [filter] of [...this.subscriptions]) this.subscriptions.remove(filter)
    this.#partitionRoute = route
  }

  /** Packet identifiers come from the consumers' connections, so they do not limit the queue. */
  protected override get positionsInFlight(): number {
    return Number.MAX_SAFE_INTEGER
  }

  /** Removes a message that is in flight. */
  finish(position: number): void {
    this.acknowledge(position + 1, 1)
  }

  override record(): SessionRecord {
    return { ...super.record(), ...(this.#mark && { queue: this.#mark }) }
  }

  /** The declaration last passed to `open`. If a restored record stored none, the declaration that was current at the restore. */
  get declaredAs(): QueueDeclaration | undefined {
    return this.#mark?.declaration
  }

  open(declaration: QueueDeclaration): void {
    // The queue was declared again in an emptied coordination store, which may have issued the same incarnations, and so the same ids.
    if (this.declaredAs !== undefined && this.declaredAs.id !== declaration.id)
      this.#recentIds = new RecentIds()
    this.#mark = { ...this.#mark, declaration, positionsTo: this.queue.nextPosition + POSITIONS }
    this.saveRecord()
    this.reservedAt = this.services.journal.appended
  }

  isCommitted(sequence: number): boolean {
    return sequence <= this.services.journal.committed
  }

  /** Replaces the publication of a message in flight or being sent, in memory and on disk. Returns the write's journal sequence. */
  rewrite(position: number, publication: Publication): number {
    const message = this.queue.inflight(position + 1) ?? this.queue.peek()
    if (message?.position !== position) throw new Error(`no message is in flight at position ${position}`)
    message.publication = publication
    return this.services.journal.enqueue(this.clientId, { ...message, publication })
  }

  override discard(reason: DiscardReason, publication: Publication | undefined, wasSent?: boolean): void {
    if (reason === 'expired') this.#expiredCount++
    if (reason === 'full') this.droppedCount++
    const isLog = reason === 'full' && this.#declaration()?.streamOnly === true
    super.discard(isLog ? 'trimmed' : reason, publication, wasSent)
  }

  protected override insert(record: QueuedRecord): void {
    const [successor] = this.queue.waitingFrom(record.position, 1)
    const isLast = successor === undefined && this.queue.firstStoredFrom(record.position) === Infinity
    super.insert(this.times.place(record, successor?.publication, isLast))
    this.insertedAt = this.services.journal.appended
    const { id, topic } = record.publication
    if (id !== undefined && isRefusableTopic(topic)) this.#recentIds.add(id)
  }

  override restore(stored: StoredSession, sent?: ReadonlySet<number>): void {
    const declaration = this.#declaration()
    // A migrated session record has no queue state, so fall back to the current declaration.
    this.#mark = stored.session.queue ?? (declaration && { declaration, positionsTo: 0 })
    for (const entry of stored.queue)
      if ('publication' in entry && entry.publication.id !== undefined)
        this.#recentIds.add(entry.publication.id)
    for (const id of stored.rest?.ids ?? []) this.#recentIds.add(id)
    this.times.samples = this.#mark?.looks ?? []
    const last = stored.rest?.last ?? stored.queue.findLast(entry => 'publication' in entry)?.publication
    if (last !== undefined) this.times.restore(last)
    super.restore(stored, sent)
    this.queue.skipTo(this.#mark?.positionsTo ?? 0)
  }

  /**
   * True if the message fits, is a resize marker or is for another partition. A stream log makes room for it. A consumer group's queue
   * refuses only messages addressed to that group alone.
   */
  override hasRoomFor(publication: Publication): boolean {
    if (isResizeMarker(publication) || isDefaultDeadLetters(this.#declaration())) return true
    if (!this.#isForThisPartition(publication)) return true
    const name = this.#queueName
    if (isGroupName(name) && !publication.topic.startsWith(queuePrefix(name))) return true
    if (this.services.room.isFull) return false
    if (this.#declaration()?.streamOnly === true) return true
    if (this.sharesDisk) return !this.refusesPublishers
    return isDelay(this.#declaration()?.connector)
      ? !this.#isDelayFull(publication)
      : super.hasRoomFor(publication)
  }

  /** A full delay connector still stores a QoS 1 or 2 message that it cannot refuse, because that may have been acknowledged. */
  #isDelayFull(publication: Publication): boolean {
    const connector = this.#declaration()?.connector
    if (!isDelay(connector)) return false
    if (this.isFullFor !== undefined) return this.isFullFor(publication)
    const { size, byteCount } = this.queue
    return size >= connector.messagesMax || byteCount + queuedBytes(publication) > this.bytesMax
  }

  get isBeingConsumed(): boolean {
    if (isDelay(this.declaredAs?.connector)) return false
    return (
      this.client?.hasConsumers === true &&
      (this.isCaughtUp || this.queue.byteCount < limits.consumedQueueBytes)
    )
  }

  override addsToBacklog(publication: Publication): boolean {
    if (isResizeMarker(publication) || isDefaultDeadLetters(this.#declaration())) return false
    if (this.departure !== undefined && !super.addsToBacklog(publication)) return false
    // A message has no id before it is routed, and may then belong to any partition.
    return publication.id === undefined || this.#isForThisPartition(publication)
  }

  /**
   * True for an old partition that a resize has drained and removed, and whose session has yet to be ended. The declaration alone does not
   * prove the drain: in a restored coordination store, it may come from a node that never knew this partition.
   */
  get isReplaced(): boolean {
    const part = this.declaredAs?.part
    if (part?.isOver !== true || this.#declaration() !== undefined) return false
    return this.declaredQueue?.id === part.of.id
  }

  /** False if the publication belongs to another partition, or is being republished out of this queue. */
  #isForThisPartition(publication: Publication): boolean {
    if (isRepublishedFrom(publication, this.#declarations, this.#queueName)) return false
    if (this.isMember !== undefined) {
      // An orphaned partition still takes the messages that an earlier incarnation spooled for it.
      const { id } = publication
      if (id === undefined || isTransferred(publication) || this.isMember(id.incarnation)) return false
    }
    const { declaredAs } = this
    const current = this.#declaration() ?? declaredAs
    // Until it is orphaned, a partition of a rival resize keeps the share that its route announces.
    const declaration = current && declaredAs && areRivalResizes(declaredAs, current) ? declaredAs : current
    return declaration === undefined || (!this.isReplaced && isFor(declaration, publication))
  }

  override mayRead(topic: string): boolean {
    return !isLinkTopic(topic)
  }

  /** True if the queue has been resized, so that a repeated message may map to a different partition. */
  get #wasResized(): boolean {
    return (this.#declaration()?.part?.of.resizeNumber ?? 0) > 0
  }

  /**
   * After a resize, a publisher may repeat a message through a node that uses the other set of partitions. The message may then belong
   * here although this node or the partition's previous owner has seen it. `#recentIds` detects duplicates instead of the watermarks.
   */
  override deliverIfMissed(publication: Publication, match: LocalMatch, from?: NodeId): void {
    if (this.#wasResized && publication.id !== undefined) this.deliver(publication, match, from, true)
    else super.deliverIfMissed(publication, match, from)
  }

  override deliver(
    publication: Publication,
    match: LocalMatch,
    from?: NodeId,
    isPossiblyMissed?: boolean,
  ): void {
    const { id } = publication
    if (isResizeMarker(publication)) {
      if (id !== undefined) this.generations.set(id.incarnation, publication.resizeNumber ?? 0)
      return
    }
    if (topicAckOf(publication.topic) !== undefined && !isTransferred(publication)) return
    if (!this.#isForThisPartition(publication)) return
    if (isHiddenDeletion(publication, this.services.options)) return
    const targeted = parseTarget(publication)
    // A queue's consumer groups also subscribe to its topic, so ignore a transfer that targets a different queue.
    if (targeted !== undefined && targeted.target !== this.#queueName) return
    if (id !== undefined && this.#recentIds.has(id)) {
      // A duplicate. The sender discards the message after this node's next commit, so force one: a row written by a
      // previous incarnation may not be replicated yet.
      this.saveRecord()
      return
    }
    const isConnector = (this.#declaration() ?? this.declaredAs)?.connector !== undefined
    // Only a transfer from a queue may use a connector's `$queue/` topic. Otherwise a client could bypass the connector's filters, for
    // example through a node of an older release.
    if (
      isConnector &&
      (isQueueFilter(publication.topic) ? !isTransferred(publication) : this.wants?.(publication) === false)
    )
      return
    // A previous owner's watermarks also cover the messages that it has refused, so only `#recentIds` can prove such a duplicate.
    const mayBeMissed = isPossiblyMissed === true || isRefusableTopic(publication.topic)
    this.#store(targeted?.original ?? publication, targeted, match, from, mayBeMissed)
  }

  /** Enqueues a message without routing it. Returns false, dropping nothing, if it does not fit. */
  append(publication: Publication): boolean {
    if (this.services.room.isFull || !super.hasRoomFor(publication)) return false
    const options = { noLocal: false, retainAsPublished: false, subscriptionIdentifiers: [] }
    this.#store(publication, undefined, { ...options, subscriber: this, qos: 1 })
    return true
  }

  #store(
    publication: Publication,
    targeted: TargetedMessage | undefined,
    match: LocalMatch,
    from?: NodeId,
    isPossiblyMissed?: boolean,
  ): void {
    const { room } = this.services
    const { id } = publication
    const isAtShare = this.queue.byteCount >= this.shareBytes
    if (publication.qos === 0 && (room.isFull || isAtShare || this.#isDelayFull(publication)))
      return this.discard('full', publication)
    if (isAtShare && !this.refusesPublishers) this.services.slow.pauseFor(this)
    const declaration = this.#declaration() ?? this.declaredAs
    const kept = publication.qos === 0 ? queuedCopyOf(publication) : publication
    const bytes = queuedBytes(kept)
    const maxBytes = this.#isTrimmed ? this.admittedBytesMax(this.queue) : Infinity
    const isOverfull = bytes <= maxBytes && this.queue.byteCount + bytes > maxBytes
    const mustDrop = isOverfull && !this.fitsWithoutExpired(bytes)
    while (mustDrop && this.queue.byteCount + bytes > maxBytes) if (!this.dropOldest()) break
    if (this.#mark !== undefined && this.queue.nextPosition >= this.#mark.positionsTo)
      this.open(this.#mark.declaration)
    const { nextPosition } = this.queue
    super.deliver(
      storedFormOf(publication, kept, targeted, declaration, this.times.next(), this.services),
      match.qos === 1 && !match.retainAsPublished ? match : { ...match, qos: 1, retainAsPublished: false },
      from,
      isPossiblyMissed,
    )
    if (id === undefined || this.queue.nextPosition === nextPosition) return
    if (this.#wasResized || id.incarnation >= DEAD_LETTERS_FROM) this.#recentIds.add(id)
  }
}
