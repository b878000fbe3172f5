import type { LocalMatch } from '../../core/ports/routing.ts'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import type { Publication } from '../../core/publication.ts'
import { compareStamps, isAbsent, payloadBytesOf, wholeOf } from '../../core/retained-entry.ts'
import type { RetainedMessages } from './retained-messages.ts'
import type { Session } from '../session/session.ts'

/** Payloads held by other nodes are requested at most this many messages ahead of delivery. */
const REMOTE_PREFETCH = 8
/** Payloads on disk are requested at most this many messages ahead of delivery. */
const DISK_PREFETCH = 1000
/** A delivery of more messages than this does not evict cached payloads. */
const CACHED_DELIVERY_MAX = 100_000
/** Larger payloads are not prefetched, so that slow clients do not pin many of them. */
const PREFETCH_BYTES_MAX = 32 * 1024

/** The retained messages of one subscription. */
export interface Pending {
  /**
   * An element becomes undefined once it is delivered or superseded, proves unavailable or is skipped by `#prefetch`. One that lacks its
   * payload is replaced when that arrives.
   */
  readonly messages: (Publication | undefined)[]
  readonly match: LocalMatch
  /** True until the subscription's SUBACK is written. */
  isHeld: boolean
  /** The index of each topic in `messages`. Built when the first live message arrives. */
  indexes: Map<string, number> | undefined
  next: number
  /** Missing payloads before this index have been requested. If No Local or the ACL excluded such a message, it was skipped instead. */
  requested: number
  /** Set for a No Local subscription: returns true for messages that the client published itself [MQTT-3.8.3-3]. */
  readonly isOwnMessage: ((message: Publication) => boolean) | undefined
}

/**
 * Sends retained messages to one connection at the client's pace, so that a wildcard subscription neither overwhelms
 * the client nor fills its session queue. Messages still pending when the connection closes are dropped. To preserve
 * order, a message whose payload must be fetched from disk or another node blocks later ones. If the topic's message
 * changes during the fetch, the newer one is delivered.
 *
 * Live messages do not wait. Invariant: a topic's stored message is never sent after a newer live one (PROTOCOL 10.5).
 */
export class RetainedDelivery {
  readonly #session: Session
  readonly #retained: Pick<RetainedMessages, 'complete' | 'publishedBy'>
  #pending: Pending[] = []
  #isPumping = false

  constructor(session: Session, retained: Pick<RetainedMessages, 'complete' | 'publishedBy'>) {
    this.#session = session
    this.#retained = retained
  }

  get isDone(): boolean {
    return this.#pending.length === 0
  }

  /** Registers the retained messages of a new subscription, to be delivered after `release`. Takes ownership of the `messages` array. */
  hold(messages: Publication[], match: LocalMatch): Pending {
    const isOwnMessage = match.noLocal ? this.#retained.publishedBy(this.#session.clientId) : undefined
    const pending = { messages, match, isHeld: true, indexes: undefined, next: 0, requested: 0, isOwnMessage }
    this.#pending.push(pending)
    return pending
  }

  /** Starts to deliver the messages, or drops them if the subscription was not granted. */
  release(pending: Pending, isGranted: boolean): void {
    pending.isHeld = false
    if (!isGranted) pending.messages.length = 0
    this.pump()
  }

  /** Call before a live message is delivered. Unless it replaces its topic's pending message, sends that first if possible. */
  beforeLive({ topic, stamp }: Publication): void {
    if (stamp !== undefined) return
    for (const pending of this.#pending) {
      const index = indexOf(pending, topic)
      const message = pending.messages[index]
      const whole = message && wholeOf(message)
      if (whole !== undefined && this.#session.canTakeRetained) this.#deliver(pending, index, whole)
    }
  }

  /** Call after a live message was sent or queued. Drops its topic's pending message, unless that is newer. */
  afterLive({ topic, stamp }: Publication): void {
    for (const pending of this.#pending) {
      const index = indexOf(pending, topic)
      const message = pending.messages[index]
      if (message === undefined) continue
      const isNewer =
        stamp !== undefined && message.stamp !== undefined && compareStamps(message.stamp, stamp) >= 0
      if (!isNewer) pending.messages[index] = undefined
    }
  }

  /** Delivers messages until the client can take no more or a payload is missing. Call again when the client can take more. */
  pump(): void {
    if (this.#isPumping) return
    this.#isPumping = true
    for (let current = this.#pending[0]; current !== undefined; current = this.#pending[0]) {
      if (current.isHeld || !this.#deliverBatch(current)) break
      this.#pending.shift()
    }
    this.#isPumping = false
  }

  close(): void {
    this.#pending = []
  }

  /** Delivers the batch. Returns false if it must wait for the client or for a payload. */
  #deliverBatch(current: Pending): boolean {
    const { messages } = current
    for (; current.next < messages.length; current.next++) {
      if (!this.#session.canTakeRetained) return false
      this.#prefetch(current)
      const message = messages[current.next]
      if (message === undefined) continue
      const whole = wholeOf(message)
      if (whole === undefined && this.#isWanted(current, message)) return false
      this.#deliver(current, current.next, whole)
    }
    return true
  }

  #deliver(pending: Pending, index: number, whole: Publication | undefined): void {
    pending.messages[index] = undefined
    if (whole !== undefined && this.#isWanted(pending, whole))
      this.#session.deliverRetained(whole, pending.match)
  }

  #isWanted({ isOwnMessage }: Pending, message: Publication): boolean {
    return isOwnMessage?.(message) !== true && this.#session.mayRead(message.topic)
  }

  #prefetch(current: Pending): void {
    const { messages } = current
    // Request payloads in batches, so that they are read from disk together.
    if (current.requested > current.next + DISK_PREFETCH / 2) return
    while (current.requested < messages.length && current.requested < current.next + DISK_PREFETCH) {
      const index = current.requested
      const message = messages[index]
      if (message !== undefined && isAbsent(message) && index >= current.next + REMOTE_PREFETCH) return
      const known = message && wholeOf(message)
      messages[index] = known ?? message // keep a reference, as the cache may evict it before its turn
      const needsPayload = message !== undefined && known === undefined && this.#isWanted(current, message)
      const isLarge = needsPayload && payloadBytesOf(message as RetainedEntry) > PREFETCH_BYTES_MAX
      if (isLarge && index > current.next) return
      current.requested++
      if (!needsPayload) {
        // Skip an excluded message that lacks its payload. Otherwise delivery would wait for it forever if the ACL later allowed it.
        messages[index] = known
        continue
      }
      const take = (whole: Publication | undefined): void => {
        if (messages[index] !== undefined) messages[index] = whole
        this.pump()
      }
      this.#retained.complete(message.topic, take, messages.length > CACHED_DELIVERY_MAX)
    }
  }
}

/** Returns the index of the topic's message, or -1. */
function indexOf(pending: Pending, topic: string): number {
  if (pending.indexes === undefined) {
    const indexes = (pending.indexes = new Map<string, number>())
    pending.messages.forEach((message, index) => message && indexes.set(message.topic, index))
  }
  return pending.indexes.get(topic) ?? -1
}
