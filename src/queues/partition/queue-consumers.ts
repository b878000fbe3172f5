/**
 * Tracks the consumers of one partition: the messages they hold, their free credit and the round-robin order.
 *
 * The dispatcher decides what happens to returned and refused messages. Invariant: a consumer that has timed out receives nothing until it
 * responds. With `ackTopics`, messages time out individually and the consumer does not.
 */
import type { NodeId } from '../../../core/ids.ts'
import type {
  DeadLetterReason,
  QueueDeclaration,
  Delivery,
  QueueConsumer,
} from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import { OrderedInflightTable } from '../../mqtt/session/inflight-table.ts'
import { keyOf } from './key-order.ts'

/** Retry delay after a message's first refusal. It doubles with each further one, up to `RETRY_MS_MAX`. */
const RETRY_MS_MIN = 1000
const RETRY_MS_MAX = 60_000

/** A message that the dispatcher has taken from the session and not yet finished. */
export interface Item extends Delivery {
  publication: Publication
  isLast: boolean
  /** Set when the message becomes a dead letter. */
  reason: DeadLetterReason | undefined
  /** The error of the last failed attempt, if there was one. */
  error: string | undefined
  /** The message's ordering key; set only in ordered queues. */
  readonly key: string | undefined
  attempt: number
  holder: Consumer | undefined
  /** When `holder` received the message. */
  sinceMs: number
  dueMs: number
  /** True while the item is scheduled for delivery at `dueMs`. */
  isDue: boolean
  isParked: boolean
  /** True while the message is being transferred to the dead-letter queue or, after a resize, to the new partitions. */
  isLeaving: boolean
  /** Set once the message has exceeded a consumer's Maximum Packet Size. */
  oversize: Oversize | undefined
}

export interface Oversize {
  /** The consumers for which the message is too large. */
  readonly refusedBy: WeakSet<Consumer>
  /** The total time for which the partition had consumers, and the message was too large for all of them. */
  unfitMs: number
}

export function itemOf(declaration: QueueDeclaration, position: number, publication: Publication): Item {
  const { id: queueId, ordered, ackTopics: needsTopicAck, connector } = declaration
  // A connector's sender preserves the order itself, and keeps many messages of one key in flight.
  const key = ordered === true && connector === undefined ? keyOf(publication) : undefined
  return {
    queueId,
    position,
    publication,
    key,
    needsTopicAck,
    attempt: 1,
    isLast: false,
    reason: undefined,
    error: undefined,
    holder: undefined,
    sinceMs: 0,
    dueMs: 0,
    isDue: false,
    isParked: false,
    isLeaving: false,
    oversize: undefined,
  }
}

export function retryDelayMs({ attempt }: Item): number {
  return Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** (attempt - 1))
}

export interface Consumer {
  readonly consumer: QueueConsumer
  /** The unacknowledged messages that the consumer holds, in delivery order. */
  readonly held: OrderedInflightTable<Item>
  /** Positions of the deliveries that still await a response although the consumer no longer holds them, as after a timeout. */
  readonly released: number[]
  /** The waiting oversized messages that may fit this consumer. While there are any, it gets no other messages. */
  readonly untried: Set<Item>
  announcedCredit: number
  /** Start of the timeout for the oldest held message. */
  sinceMs: number
  /** True if the consumer has responded since the last delivery round. */
  hasResponded: boolean
  isSilent: boolean
  /** True if the consumer was notified that more messages wait than its credit allows. */
  isCreditRequested: boolean
  /** True if the consumer's latest message is on its last allowed delivery; while the consumer holds that one, it gets no other. */
  isExclusive: boolean
}

/** The properties of a message that restrict the choice of its consumer. */
type Requirements = Pick<Item, 'isLast' | 'oversize'>

const NEW_MESSAGE: Requirements = { isLast: false, oversize: undefined }

export class QueueConsumers {
  readonly #declaration: () => Pick<QueueDeclaration, 'inflightMax'>
  all: readonly Consumer[] = []
  /** Round-robin index. */
  #next = 0

  constructor(declaration: () => Pick<QueueDeclaration, 'inflightMax'>) {
    this.#declaration = declaration
  }

  add(consumer: QueueConsumer): Consumer {
    const flags = { hasResponded: false, isSilent: false, isCreditRequested: false, isExclusive: false }
    const counts = { announcedCredit: consumer.credit, released: [], sinceMs: 0 }
    const added: Consumer = {
      consumer,
      held: new OrderedInflightTable(),
      untried: new Set(),
      ...counts,
      ...flags,
    }
    this.all = [...this.all, added]
    return added
  }

  /** An announcement of unchanged credit means that the consumer has responded to another partition, so its timeout here restarts. */
  creditAnnounced(found: Consumer): void {
    if (found.announcedCredit === found.consumer.credit) found.hasResponded = true
    else found.isCreditRequested = false
    found.announcedCredit = found.consumer.credit
  }

  find(consumer: QueueConsumer): Consumer | undefined {
    return this.all.find(found => found.consumer === consumer)
  }

  remove(consumer: Consumer): void {
    this.all = this.all.filter(other => other !== consumer)
  }

  clear(): void {
    this.all = []
  }

  /** Returns the next consumer, round robin, that can take the message; by default, a new one. */
  nextAvailable(message: Requirements = NEW_MESSAGE): Consumer | undefined {
    const { inflightMax } = this.#declaration()
    for (let step = 0; step < this.all.length; step++) {
      const index = (this.#next + step) % this.all.length
      const found = this.all[index] as Consumer
      if (!this.canTake(found, message, inflightMax)) continue
      this.#next = index
      return found
    }
    return undefined
  }

  canTake(
    found: Consumer,
    { isLast, oversize }: Requirements,
    inflightMax = this.#declaration().inflightMax,
  ): boolean {
    if (oversize === undefined ? found.untried.size > 0 : oversize.refusedBy.has(found)) return false
    return this.#freeCreditOf(found, inflightMax) > 0 && !(isLast && this.#countOf(found) > 0)
  }

  get heldCount(): number {
    return this.all.reduce((sum, { held }) => sum + held.size, 0)
  }

  /** Number of new messages that all consumers together can take now. */
  get freeCredit(): number {
    const { inflightMax } = this.#declaration()
    return this.all.reduce(
      (sum, found) => sum + (found.untried.size > 0 ? 0 : this.#freeCreditOf(found, inflightMax)),
      0,
    )
  }

  #freeCreditOf(found: Consumer, inflightMax: number): number {
    const { consumer, isSilent, isExclusive, held } = found
    if (isSilent || (isExclusive && held.size > 0)) return 0
    // A connector's sender has its own limits, whichever version stored the declaration.
    const credit = consumer.isConnector === true ? consumer.credit : Math.min(consumer.credit, inflightMax)
    const freeCredit = credit - this.#countOf(found)
    return freeCredit > 0 && consumer.canAccept() ? freeCredit : 0
  }

  /** Returns false if no consumer took the message. */
  deliver(item: Item, nowMs: number): boolean {
    const found = this.nextAvailable(item)
    if (found === undefined) return false
    this.#next++
    if (!found.consumer.deliver(item)) return false
    found.isExclusive = item.isLast
    item.sinceMs = nowMs
    if (found.held.size === 0) found.sinceMs = nowMs
    found.held.set(item.position, item)
    item.holder = found
    return true
  }

  /** Takes a message from its holder, if it has one. The delivery keeps using credit until `responded`. */
  release(item: Item): void {
    const { holder, position } = item
    if (holder === undefined) return
    holder.held.delete(position)
    if (item.needsTopicAck !== true) holder.released.push(position)
    item.holder = undefined
  }

  /** Frees the credit of a released delivery. A response to a delivery of an earlier attachment frees none. */
  responded({ released }: Consumer, position: number): void {
    const index = released.lastIndexOf(position)
    if (index === -1) return
    released[index] = released[released.length - 1] as number
    released.pop()
  }

  /** Restarts the timeout of each consumer that has responded since the last call. */
  restartTimeouts(nowMs: number): void {
    for (const consumer of this.all) {
      if (consumer.hasResponded) consumer.sinceMs = nowMs
      consumer.hasResponded = false
    }
  }

  /**
   * Requests more credit from each responsive consumer that has used up its share and has no request pending. If this node (`nodeId`)
   * has a responsive consumer, requests to consumers on other nodes have no priority.
   */
  requestCredit(nodeId: NodeId): void {
    const isServed = this.all.some(({ consumer, isSilent }) => consumer.nodeId === nodeId && !isSilent)
    for (const found of this.all) {
      const { consumer, isCreditRequested, isSilent } = found
      if (isCreditRequested || isSilent || this.#countOf(found) < consumer.credit) continue
      found.isCreditRequested = true
      consumer.requestCredit?.(!isServed || consumer.nodeId === nodeId)
    }
  }

  /** Returns the credit in use. With `ackTopics` a consumer may never respond, so `released` stays empty. */
  #countOf({ held, released }: Consumer): number {
    return held.size + released.length
  }
}
