/**
 * Delivers the messages of one partition to its consumers, each to one consumer at a time, until it is acknowledged.
 *
 * The dispatcher acts as the client of the queue's session, where a message stays in flight until it is finished. First attempts go out in
 * order (per key in an ordered queue), after retries that are due. Invariant: a message in flight is with one consumer, is parked for
 * transfer, is scheduled in `#retries`, waits in `#oversized`, or waits for an earlier message of its key or for the commit of its delivery
 * count. An oversized message stays in `#oversized` during that commit.
 */
import { migrationPauseOf } from './migration-pause.ts'
import type { NodeId } from '../../../core/ids.ts'
import { oncePerTurn } from '../../../core/once-per-turn.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type {
  DeadLetterReason,
  QueueCounters,
  QueueDeclaration,
  QueuePause,
  Outcome,
  MessageRef,
  QueueConsumer,
} from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import { defaultDeadLettersOf } from '../../../core/queues/dead-letter-queue.ts'
import { queueOfPartition } from '../../../core/queues/queue-partitions.ts'
import { PauseDetector } from '../../../core/pause-detector.ts'
import type { QueuedMessage } from '../../mqtt/session/delivery-queue.ts'
import type { Qos0Outcome, SessionClient } from '../../mqtt/session/session-client.ts'
import { DeliveryCounter } from './delivery-counter.ts'
import { KeyOrder } from './key-order.ts'
import { metadataOf } from './message-metadata.ts'
import { OversizedMessages } from './oversized-messages.ts'
import { PartitionMonitor } from './partition-monitor.ts'
import { QueueReaders, type ReadersPorts } from './queue-readers.ts'
import type { QueueSession } from './queue-session.ts'
import { RetrySchedule } from './retry-schedule.ts'
import { UnheldMessages } from './unheld-messages.ts'
import { itemOf, QueueConsumers, retryDelayMs, type Consumer, type Item } from './queue-consumers.ts'
import { OrderedInflightTable } from '../../mqtt/session/inflight-table.ts'

const SWEEP_MS = 1000
const TIMED_OUT = 'no acknowledgement within ackTimeoutMs'
const IN_FLIGHT_MAX = 1_000_000
/** An ordered queue stops reading ahead when this many messages wait for an earlier message with the same key. */
const BLOCKED_MAX = 1000
/** Most messages that a replaced or orphaned partition passes on at a time, and most refused transfers that a sweep repeats. */
const TRANSFERS_MAX = 1000
/** Delay before a message is offered again after a consumer declined the last delivery that `deliveriesMax` allows. */
const DECLINED_MS = 250
/** After a consumer is lost, its node has this long to report that a message's last allowed delivery (`isLast`) was never made. */
const DECLINE_GRACE_MS = 1000

/** The reasons for which a connector gives up a message. Its `expired` count includes them all. */
export type SenderDiscard = 'expired' | 'denied' | 'deleted' | 'excluded'

interface DispatcherPorts extends ReadersPorts {
  readonly nodeId: NodeId
  readonly totals: QueueCounters
  /** Sends a message to `queue`, in call order. Resolves to false if that queue does not accept it now. */
  readonly transfer: (message: Item, queue: string) => Promise<boolean>
  /** Called if the partition's session is taken over, as by a migration, while this dispatcher is its client. */
  readonly onLost: () => void
}

export class QueueDispatcher implements SessionClient {
  readonly connection = { remote: 'queue' }
  readonly inflightMax = IN_FLIGHT_MAX
  readonly monitor: PartitionMonitor
  readonly session: QueueSession
  readonly #ports: DispatcherPorts
  readonly #declaration: () => QueueDeclaration
  readonly #items = new OrderedInflightTable<Item>()
  readonly #retries = new RetrySchedule()
  readonly #consumers: QueueConsumers
  readonly #unheld: UnheldMessages
  readonly #oversized: OversizedMessages
  /** Schedules one delivery round for the end of this event loop turn. */
  readonly #wake: () => void
  /** The time at which the current delivery round began. */
  #nowMs = 0
  #mayDeliver = false
  readonly #processPauses: PauseDetector
  readonly #sweepTimer: Timer
  readonly #counter: DeliveryCounter
  readonly #readers: QueueReaders
  readonly #order = new KeyOrder<Item>()

  constructor(session: QueueSession, ports: DispatcherPorts) {
    session.dropOldest = () => this.dropOldest('full')
    this.session = session
    this.#declaration = ports.declaration
    this.#ports = ports
    this.#wake = oncePerTurn(ports.clock, () => this.#runRound())
    this.#consumers = new QueueConsumers(ports.declaration)
    this.#unheld = new UnheldMessages(session, this.#items, this.#consumers, ports.declaration)
    this.#oversized = new OversizedMessages(this.#consumers)
    this.#counter = new DeliveryCounter(session)
    this.#readers = new QueueReaders(session, ports)
    this.monitor = new PartitionMonitor(session, ports.totals, {
      items: this.#items,
      unheldItems: () => this.#unheld.values(),
      consumers: this.#consumers,
      readers: this.#readers,
      pause: () => this.#pause,
    })
    session.onChanged = () => this.#wake()
    this.#processPauses = new PauseDetector(ports.clock, SWEEP_MS)
    this.#sweepTimer = ports.clock.repeat(SWEEP_MS, () => this.#sweep())
  }

  attach(consumer: QueueConsumer): void {
    // Only the connector may consume its queue. Ignore a client that subscribed to an earlier queue of this name, or via an older node.
    if (this.#declaration().connector !== undefined && consumer.isConnector !== true) return
    if (consumer.start !== undefined) {
      this.#readers.add(consumer, consumer.start)
      return
    }
    this.#oversized.consumerAdded(this.#consumers.add(consumer))
    this.#wake()
  }

  /** The consumer's unacknowledged messages return to the queue. Their deliveries count for `deliveriesMax`, but not as attempts. */
  detach(consumer: QueueConsumer): void {
    if (this.#readers.remove(consumer)) return
    const found = this.#consumers.find(consumer)
    if (found === undefined) return
    this.#consumers.remove(found)
    this.#requeue(found)
    this.#wake()
  }

  creditChanged(consumer: QueueConsumer): void {
    const found = this.#consumers.find(consumer)
    if (found === undefined) this.#readers.creditChanged(consumer)
    else this.#consumers.creditAnnounced(found)
    this.#wake()
  }

  settle(
    from: QueueConsumer,
    { queueId, position }: MessageRef,
    outcome: Outcome | 'failed' | SenderDiscard,
    error?: string,
  ): void {
    if (this.#readers.acknowledged(from)) return
    const isOwn = queueId === this.#declaration().id
    const item = isOwn ? this.#items.get(position) : undefined
    const consumer = item?.holder?.consumer === from ? item.holder : this.#consumers.find(from)
    if (consumer !== undefined) {
      consumer.isSilent = false
      consumer.hasResponded = true
    }
    // A late success counts even if another consumer has the message by now. Other late responses are ignored.
    if (outcome !== 'again' && outcome !== 'reject' && outcome !== 'failed' && outcome !== 'too-large') {
      if (item !== undefined) this.#complete(item, outcome)
    } else if (consumer !== undefined && item?.holder === consumer) {
      if (outcome === 'too-large') this.#passOn(item, consumer, error)
      else this.#refuse(item, outcome, error)
    }
    if (consumer !== undefined && isOwn) this.#consumers.responded(consumer, position)
    this.#wake()
  }

  /** False once a delivered message has left the queue, for example because the full queue dropped it. */
  holds({ position }: MessageRef): boolean {
    return this.#items.get(position) !== undefined
  }

  /** Undoes the count of an `isLast` delivery that never reached its consumer. `from` is undefined if it has detached. */
  declined(from: QueueConsumer | undefined, { queueId, position }: MessageRef): void {
    if (queueId !== this.#declaration().id) return
    const consumer = from && this.#consumers.find(from)
    const item = this.#items.get(position)
    const isDeclined = (one: Item): boolean =>
      consumer === undefined ? one.isDue && this.#isExhausted(one) : one.holder === consumer
    if (item !== undefined && isDeclined(item)) {
      this.#consumers.release(item)
      this.#counter.uncount(item)
      if (!item.isDue) this.#schedule(item, DECLINED_MS)
    }
    if (consumer !== undefined) this.#consumers.responded(consumer, position)
    this.#wake()
  }

  /** Completes a message, whether or not a consumer holds it. Unknown messages are ignored. */
  finished({ queueId, position }: MessageRef): void {
    if (queueId !== this.#declaration().id) return
    const item = this.#items.get(position)
    if (item !== undefined) this.#complete(item, 'done')
    else {
      const [next] = this.session.queue.waitingFrom(position, 1)
      const publication = next?.position === position ? next.publication : undefined
      if (this.session.removeWaiting(position)) this.monitor.countDone(publication)
    }
    this.#wake()
  }

  /** Drops the oldest message in flight, even if a consumer holds it. Returns false if none is in flight below that position. */
  dropOldest(reason: 'full' | 'purged', below = Infinity): boolean {
    const { oldest } = this.#items
    if (oldest === undefined || oldest.position >= below) return false
    this.#complete(oldest, reason)
    return true
  }

  #runRound(): void {
    this.#nowMs = this.#ports.clock.now()
    const { part } = this.#declaration()
    this.#mayDeliver = this.#ports.mayAcknowledge() && this.#pause === undefined
    this.#consumers.restartTimeouts(this.#nowMs)
    this.#deliverCounted()
    this.#deliverRetries()
    if (this.#mayDeliver)
      this.#oversized.offerAll(item => !this.#counter.isPending(item) && this.#retry(item))
    this.monitor.count('expired', this.session.send())
    if (this.#counter.pendingCount > 0) this.awaitStore()
    if (this.#mayDeliver && part !== undefined && this.#lacksCredit)
      this.#consumers.requestCredit(this.#ports.nodeId)
    this.#mayDeliver = false
    this.#readers.wake()
  }

  get #pause(): QueuePause | undefined {
    const isHeld = this.#declaration().part?.isHeld === true
    return migrationPauseOf(this.session) ?? (isHeld ? { reason: 'resize', nodeIds: [] } : undefined)
  }

  /** True if a message is ready for delivery, and no consumer has credit for it. */
  get #lacksCredit(): boolean {
    const isWaiting =
      this.session.queue.waitingCount > 0 || (this.#retries.first?.dueMs ?? Infinity) <= this.#nowMs
    return (isWaiting && this.#consumers.nextAvailable() === undefined) || this.#oversized.hasUntried
  }

  /**
   * An ordered queue delivers only committed messages. Otherwise a crash could lose a delivered message, and the publisher's
   * retransmission could reach consumers after later messages with the same key.
   *
   * Any queue delivers only committed messages while its reservation of positions is uncommitted. Otherwise a restart could reuse a
   * delivered message's position, and a repeated acknowledgement would remove the new message at that position.
   */
  get requiresCommit(): boolean {
    return this.#declaration().ordered === true || !this.session.isCommitted(this.session.reservedAt)
  }

  canSendAcknowledged(): boolean {
    if (!this.#mayDeliver || this.#order.blockedCount >= BLOCKED_MAX || this.#unheld.isClogged) return false
    // The last delivery that `deliveriesMax` allows needs an idle consumer, so no new messages are sent while such a delivery is due.
    const retry = this.#retries.first
    const isRetryWaiting = retry !== undefined && retry.isLast && retry.dueMs <= this.#nowMs
    if (this.#successorQueue !== undefined) return this.#items.size < TRANSFERS_MAX
    if (!isRetryWaiting && this.#counter.hasCredit(this.#consumers)) return true
    // Messages that have expired or reached `deliveriesMax` need no consumer to leave the queue.
    const publication = this.session.queue.peek()?.publication
    if (publication === undefined) return false
    return this.session.isExpired(publication) || this.#isExhausted({ publication })
  }

  sendUnacknowledged(): Qos0Outcome {
    throw new Error('a queue sends nothing at QoS 0')
  }

  sendAcknowledged({ position }: QueuedMessage, publication: Publication): boolean {
    const item = itemOf(this.#declaration(), position, publication)
    this.#items.set(position, item)
    if (this.#successorQueue !== undefined) {
      this.#transfer(item, this.#successorQueue)
      return true
    }
    if (item.key !== undefined && !this.#order.join(item.key, item)) return true
    if (!this.#offer(item)) this.#schedule(item, 0)
    return true
  }

  sendRelease(): void {
    throw new Error('a queue sends nothing at QoS 2')
  }

  awaitStore(): void {
    this.session.services.scheduler.awaitStore(this)
  }

  flush(): void {
    this.#wake()
  }

  get hasConsumers(): boolean {
    return this.#consumers.all.length > 0
  }

  continueReading(): void {
    // A dispatcher has no input to resume.
  }

  takeOver(): void {
    this.close()
    this.#ports.onLost()
  }

  close(): void {
    this.#sweepTimer.cancel()
    this.#readers.clear()
    this.session.onChanged = () => undefined
    this.#consumers.clear()
    this.#items.clear()
    this.#counter.clear()
    this.#retries.clear()
    this.#oversized.clear()
  }

  #deliverRetries(): void {
    while (this.#mayDeliver) {
      const item = this.#retries.first
      if (item === undefined || item.dueMs > this.#nowMs) return
      if (item.oversize !== undefined) this.#oversized.add(item, item.oversize)
      else if (!this.#retry(item)) return
      this.#retries.remove(item)
    }
  }

  /** Like `#offer`, for a message that may have expired while it waited. */
  #retry(item: Item): boolean {
    if (!this.session.isExpired(item.publication)) return this.#offer(item)
    this.#complete(item, 'expired')
    return true
  }

  /** Starts a delivery, or dead-letters a message at `deliveriesMax`. Returns false if no consumer can take it. */
  #offer(item: Item): boolean {
    const { deliveriesMax } = this.#declaration()
    // The final delivery goes to a consumer that holds no other message of this partition. Otherwise this message could be dead-lettered
    // because one of those crashed the consumer.
    item.isLast = deliveriesMax !== undefined && metadataOf(item.publication).deliveries + 1 >= deliveriesMax
    if (deliveriesMax === undefined) return this.#deliver(item)
    if (this.#isExhausted(item)) this.#deadLetter(item, 'deliveries-max')
    else if (this.#counter.hasCredit(this.#consumers, item)) this.#counter.count(item)
    else return false
    return true
  }

  #deliver(item: Item): boolean {
    const isDelivered = this.#consumers.deliver(item, this.#nowMs)
    if (isDelivered) this.#oversized.remove(item)
    return isDelivered
  }

  /** Delivers the messages whose delivery count has been committed. */
  #deliverCounted(): void {
    for (let item; (item = this.#counter.takeCommitted()) !== undefined;) {
      if (this.#items.get(item.position) !== item) continue
      if (this.#mayDeliver && this.#deliver(item)) continue
      this.#counter.uncount(item)
      this.#schedule(item, item.isLast ? DECLINED_MS : 0)
    }
  }

  #isExhausted({ publication }: Pick<Item, 'publication'>): boolean {
    const { deliveriesMax, deadLetters } = this.#declaration()
    if (deliveriesMax === undefined || deadLetters === undefined) return false
    return metadataOf(publication).deliveries >= deliveriesMax
  }

  #refuse(item: Item, outcome: Outcome | 'failed', error: string | undefined): void {
    item.error = error
    const { attemptsMax, deadLetters } = this.#declaration()
    this.monitor.count('refused')
    this.#consumers.release(item)
    if (outcome === 'reject') this.#deadLetter(item, 'rejected')
    else if (outcome === 'failed') this.#deadLetter(item, 'failed')
    else if (deadLetters !== undefined && item.attempt >= attemptsMax) this.#deadLetter(item, 'attempts-max')
    else if (this.#isExhausted(item)) this.#deadLetter(item, 'deliveries-max')
    else {
      this.#schedule(item, retryDelayMs(item))
      item.attempt++
    }
  }

  /** Leaves a message that was too large for its consumer to the others. That was neither an attempt nor a delivery. */
  #passOn(item: Item, consumer: Consumer, error: string | undefined): void {
    item.error = error
    this.#consumers.release(item)
    if (this.#declaration().deliveriesMax !== undefined) this.#counter.uncount(item)
    this.#oversized.refusedBy(item, consumer)
  }

  #deadLetter(item: Item, reason: DeadLetterReason): void {
    item.reason = reason
    this.#oversized.remove(item)
    this.#transfer(item, this.#deadLetterQueue)
  }

  get #deadLetterQueue(): string {
    const { name, deadLetters } = this.#declaration()
    return deadLetters ?? defaultDeadLettersOf(queueOfPartition(name))
  }

  /** The queue to which late messages are forwarded, once this partition has been replaced by a resize and drained. */
  get #successorQueue(): string | undefined {
    const { part } = this.#declaration()
    return part?.isOver === true ? part.of.name : undefined
  }

  #transfer(item: Item, queue: string): void {
    if (!item.isParked) this.#releaseKey(item)
    item.isParked = true
    if (item.isLeaving) return
    item.isLeaving = true
    void this.#ports.transfer(item, queue).then(isAccepted => {
      item.isLeaving = false
      // A consumer may have acknowledged the message in the meantime.
      if (!isAccepted || this.#items.get(item.position) !== item) return
      if (this.#successorQueue === undefined) this.monitor.count('deadLetters')
      this.#complete(item, 'transferred')
      this.#wake()
    })
  }

  /** Schedules a parked dead letter for delivery again, after an update has removed `deadLetters`, and with it the limit on attempts. */
  #unpark(item: Item): void {
    item.isParked = false
    item.reason = undefined
    item.attempt++
    if (item.key === undefined || this.#order.join(item.key, item)) this.#schedule(item, 0)
  }

  #complete(item: Item, how: 'done' | 'transferred' | 'full' | 'purged' | SenderDiscard): void {
    const wasSent = item.holder !== undefined && (how === 'full' || how === 'purged')
    this.#consumers.release(item)
    this.#retries.remove(item)
    this.#oversized.remove(item)
    this.#releaseKey(item)
    this.#items.delete(item.position)
    if (how === 'done') this.monitor.countDone(item.publication)
    if (how === 'denied' || how === 'deleted' || how === 'excluded') this.monitor.count('expired')
    if (how === 'done' || how === 'transferred') return this.session.finish(item.position)
    this.session.services.journal.atomically(() => {
      this.session.discard(how, item.publication, wasSent)
      this.session.finish(item.position)
    })
  }

  /** Releases the item's key, so that the next message with that key can be delivered. */
  #releaseKey(item: Item): void {
    const next = item.key === undefined ? undefined : this.#order.leave(item.key, item)
    if (next !== undefined) this.#schedule(next, 0)
  }

  #expire(): void {
    const expired = this.#unheld.expired()
    // Completing an item schedules the next one of its key, which `#complete` then removes again if it has expired too.
    this.#retries.removeAll(expired)
    for (const item of expired) this.#complete(item, 'expired')
  }

  #schedule(item: Item, delayMs: number): void {
    this.#oversized.remove(item)
    this.#retries.add(item, this.#ports.clock.now() + delayMs)
  }

  #requeue(consumer: Consumer): void {
    for (const item of [...consumer.held.values()]) {
      this.#consumers.release(item)
      this.#schedule(item, item.isLast ? DECLINE_GRACE_MS : 0)
    }
  }

  #sweep(): void {
    this.#processPauses.tick()
    const nowMs = this.#ports.clock.now()
    this.monitor.countDrops()
    this.#expire()
    const { ackTimeoutMs, ackTopics, connector, deadLetters } = this.#declaration()
    for (const consumer of connector === undefined ? this.#consumers.all : []) {
      if (ackTopics === true) {
        for (const item of [...consumer.held.values()])
          if (this.#processPauses.isTimedOut(nowMs - item.sinceMs, ackTimeoutMs))
            this.#refuse(item, 'again', TIMED_OUT)
        continue
      }
      const { oldest } = consumer.held
      if (oldest === undefined || !this.#processPauses.isTimedOut(nowMs - consumer.sinceMs, ackTimeoutMs))
        continue
      consumer.isSilent = true
      this.#refuse(oldest, 'again', TIMED_OUT)
      this.#requeue(consumer)
    }
    if (deadLetters !== undefined)
      for (const item of this.#oversized.age(SWEEP_MS, ackTimeoutMs)) this.#deadLetter(item, 'too-large')
    this.#repeatTransfers()
    this.#wake()
  }

  #repeatTransfers(): void {
    const hasLimits = (this.#successorQueue ?? this.#declaration().deadLetters) !== undefined
    for (const item of this.#unheld.nextParked(TRANSFERS_MAX)) {
      if (!hasLimits && item.reason !== 'rejected' && item.reason !== 'failed') this.#unpark(item)
      else this.#transfer(item, this.#successorQueue ?? this.#deadLetterQueue)
    }
  }
}
