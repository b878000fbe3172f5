import type { RetainedCursor, RetainedEntry } from '../../../core/ports/retained.ts'
import type { RemoteCursor } from '../../../core/ports/retained-sharing.ts'
import type { LocalSubscription } from '../../../core/ports/routing.ts'
import type { Publication, RetainedStamp } from '../../../core/publication.ts'
import { compareStamps, isAbsent, payloadBytesOf, wholeOf } from '../../../core/retained/retained-entry.ts'
import type { Session } from '../session/session.ts'
import type { RetainedMessages } from './retained-messages.ts'

export type ReplaySource = Pick<
  RetainedMessages,
  'cursor' | 'get' | 'complete' | 'publishedBy' | 'budget' | 'latestChange'
> &
  Partial<Pick<RetainedMessages, 'sharing'>>

/** Size at which a batch is complete. */
const BATCH_BYTES = 256 * 1024
/** Size of `#live` at which its topics are passed to the cursor, which needs only a bit for each. */
const LIVE_BYTES_MAX = 256 * 1024
/** Estimated memory of an item in a batch or in `#live`, apart from its topic, properties and payload. */
const ITEM_BYTES = 250
/** Steps that are not taken from the `ScanBudget`, so that a narrow subscription never waits for other clients' wide ones. */
const FREE_STEPS = 16
/** Payloads held by other nodes are requested at most this many messages ahead of delivery. */
const REMOTE_PREFETCH = 8
/** Larger payloads are not prefetched, so that slow clients do not pin many of them. */
const PREFETCH_BYTES_MAX = 32 * 1024
/** After this many steps, the replay's reads no longer evict cached payloads. */
const CACHED_STEPS_MAX = 10_000
/** Stands for a live message without RETAIN, which has no stamp and counts as newer than any stored message. */
const NEWEST: RetainedStamp = { time: Number.MAX_VALUE, origin: 0 }

/**
 * Sends the retained messages of one new subscription. It reads the index one batch at a time, at the client's pace. A message
 * whose payload must be fetched from disk or another node blocks later ones. If the topic's message changes during the fetch, the newer
 * one is delivered.
 */
export class RetainedReplay {
  readonly subscription: LocalSubscription
  /** True until the subscription's SUBACK is written. */
  isHeld = true
  isClosed = false
  /** Live messages that are held below this position are older than the subscription, which therefore does not get them. */
  heldFrom = 0
  /** Called once every message has been sent or queued, and not if the replay is dropped or lost. */
  onSent: (() => void) | undefined
  readonly #session: Session
  readonly #retained: ReplaySource
  readonly #resume: () => void
  readonly #cursor: RetainedCursor | RemoteCursor
  /** The same as `#cursor`, if that reads another member's index. */
  readonly #remote: RemoteCursor | undefined
  /** Set for a No Local subscription: returns true for messages that the client published itself [MQTT-3.8.3-3]. */
  readonly #isOwnMessage: ((message: Publication) => boolean) | undefined
  #filterLevels: readonly string[] | undefined
  /** An element becomes undefined once it is delivered or dropped. One that lacks its payload is replaced when that arrives. */
  #batch: (Publication | undefined)[] = []
  #next = 0
  /** The missing payloads of `#batch` before this index have been requested. */
  #requested = 0
  #steps = 0
  /** The stamp of the newest live message that the client got, by topic. */
  #live: Map<string, RetainedStamp> | undefined
  #liveBytes = 0
  /** False once topics have been moved from `#live` to the cursor. */
  #isLiveComplete = true
  #isUnsubscribed = false
  /** By topic: the first retained write that is held behind this replay, and the message that it replaced, which is sent instead of it. */
  #replaced: Map<string, { readonly by: RetainedStamp; message: Publication | undefined }> | undefined

  /** `resume` is called when `send` can make progress again, unless it waited for the client. For `onLost`, see `RemoteCursorListener`. */
  constructor(
    subscription: LocalSubscription,
    session: Session,
    retained: ReplaySource,
    resume: () => void,
    onLost: () => void,
  ) {
    this.subscription = subscription
    this.#session = session
    this.#retained = retained
    this.#resume = resume
    this.#remote = retained.sharing?.beginReplay(subscription, {
      onPage: resume,
      onLost: () => {
        this.onSent = undefined
        onLost()
      },
    })
    this.#cursor = this.#remote ?? retained.cursor(subscription.filter, true)
    this.#isOwnMessage = subscription.noLocal ? retained.publishedBy(session.clientId) : undefined
  }

  /** Computed on demand, because most replays end before a live message arrives. */
  get filterLevels(): readonly string[] {
    return (this.#filterLevels ??= this.subscription.filter.split('/'))
  }

  get isRemote(): boolean {
    return this.#remote !== undefined
  }

  get canSend(): boolean {
    const session = this.#session
    if (session.readGate?.isBusy === true) return false
    return session.canTakeRetained || (this.subscription.qos === 0 && session.canTakeRetainedAtQos0)
  }

  /**
   * Returns true once everything is sent; false if it must wait for the client, a payload or its turn. With `holdsLive`, reading does not
   * wait for the client, so that live messages are not held behind a replay that has nothing left.
   */
  send(holdsLive: boolean): boolean {
    while (this.#next < this.#batch.length || !this.#cursor.isDone) {
      if (!(holdsLive && this.#session.mayReadRetained) && !this.canSend) return false
      if (this.#next === this.#batch.length && !this.#readBatch()) return this.#cursor.isDone
      if (!this.canSend) return false
      this.#prefetch()
      const message = this.#batch[this.#next]
      if (message !== undefined && !this.#deliver(message)) return false
      this.#batch[this.#next++] = undefined
    }
    return true
  }

  /** Sends the topic's stored message out of turn, if it is known to be unsent and its payload is in memory. */
  sendEarly(topic: string): void {
    const own = this.#retained.get(topic)
    if (own === undefined && this.#remote === undefined) return
    // Of this node's own messages, a remote cursor returns only the `$SYS` statistics, which have no stamp.
    const message =
      this.#steps === 0 && this.#isLiveComplete && (this.#remote === undefined || own?.stamp === undefined)
        ? own
        : this.#batch.find(message => message?.topic === topic)
    if (message !== undefined && this.#deliver(message)) this.supersede(message)
  }

  /** Records that the client got this message, so that only a newer stored message of its topic may follow. */
  supersede(message: Publication): void {
    const { topic, stamp = NEWEST } = message
    const live = (this.#live ??= new Map<string, RetainedStamp>())
    const known = live.get(topic)
    if (known === undefined) this.#liveBytes += ITEM_BYTES + topic.length
    if (known === undefined || compareStamps(stamp, known) > 0) live.set(topic, stamp)
    if (this.#liveBytes > LIVE_BYTES_MAX) this.#moveToCursor(live)
  }

  /** Call for a live message that is held behind this replay. The replay then sends neither that write nor a newer one of its topic. */
  keepReplaced({ topic, stamp }: Publication, message: Publication | undefined): void {
    if (stamp === undefined || this.#replaced?.has(topic) === true) return
    // A write that has lost against the stored message changes nothing.
    if (compareStamps(this.#retained.get(topic)?.stamp ?? stamp, stamp) > 0) return
    ;(this.#replaced ??= new Map()).set(topic, { by: stamp, message })
  }

  /** Call once the held messages have been delivered, and so have superseded their topics' stored ones. */
  forgetReplaced(): void {
    this.#replaced = undefined
  }

  /** Requests the first batch of a shared index. Returns true while that is on its way, when `unsubscribe` would come too early. */
  awaitFirstBatch(): boolean {
    return this.#remote?.prefetch() === true
  }

  /** Limits the replay to the current batch, or the first, so that nothing published from now on is sent [MQTT-3.10.4-2]. */
  unsubscribe(): void {
    if (this.#batch.length === 0) this.#readBatch()
    this.#isUnsubscribed = true
    this.#cursor.close()
  }

  /** Must be called exactly once. */
  close(): void {
    this.isClosed = true
    this.#cursor.close()
    this.#retained.sharing?.replayEnded(this.#remote)
  }

  #moveToCursor(live: Map<string, RetainedStamp>): void {
    for (const [index, message] of this.#batch.entries())
      if (message !== undefined && isSuperseded(message, live)) this.#batch[index] = undefined
    if ('isWaiting' in this.#cursor) {
      // The other member is sent every retained live message, so it has nothing older for those topics.
      const topics = [...live.keys()].filter(topic => live.get(topic) === NEWEST)
      this.#cursor.skip(topics, message => isSuperseded(message, live))
    } else this.#skipSuperseded(this.#cursor, live)
    this.#live = undefined
    this.#liveBytes = 0
    this.#isLiveComplete = false
  }

  #skipSuperseded(cursor: RetainedCursor, live: Map<string, RetainedStamp>): void {
    for (const [topic, stamp] of live) {
      const stored = this.#retained.get(topic)
      if (stored === undefined || !isSuperseded(stored, live)) continue
      // The barrier may still bring a newer value, which must not be skipped. Repeating the current one does no harm.
      const mayRepeat = this.isHeld && stored.stamp !== undefined && compareStamps(stored.stamp, stamp) === 0
      if (!mayRepeat) cursor.skip(topic)
    }
  }

  /** Returns false if the new batch is empty. */
  #readBatch(): boolean {
    this.#batch = []
    this.#next = this.#requested = 0
    for (let bytes = 0; bytes < BATCH_BYTES && !this.#cursor.isDone; this.#steps++) {
      if (this.#remote?.isWaiting === true) break
      if (this.#steps >= FREE_STEPS && !this.#retained.budget.take(this.#resume)) break
      const message = this.#cursor.next()
      if (message === undefined || !this.#isWanted(message)) continue
      this.#batch.push(message)
      const { topic, properties } = message
      bytes +=
        ITEM_BYTES + topic.length + (properties?.length ?? 0) + payloadBytesOf(message as RetainedEntry)
    }
    return this.#batch.length > 0
  }

  #prefetch(): void {
    const batch = this.#batch
    for (; this.#requested < batch.length; this.#requested++) {
      const index = this.#requested
      const message = batch[index] as RetainedEntry | undefined
      const known = message && wholeOf(message)
      if (message === undefined || known !== undefined) {
        batch[index] = known // keep a reference, as the cache may evict it before its turn
        continue
      }
      if (isAbsent(message) && index >= this.#next + REMOTE_PREFETCH) return
      if (payloadBytesOf(message) > PREFETCH_BYTES_MAX && index > this.#next) return
      const take = (whole: Publication | undefined): void => {
        const isTooNew = this.#isUnsubscribed && whole?.stamp?.time !== message.stamp.time
        if (batch[index] !== undefined) batch[index] = isTooNew ? undefined : whole
        this.#resume()
      }
      if (this.#remote !== undefined) this.#retained.sharing?.complete(message, take)
      else this.#retained.complete(message.topic, take, this.#steps > CACHED_STEPS_MAX)
    }
  }

  /** Delivers the message, or drops it if it is no longer wanted. Returns false if it must wait for its payload. */
  #deliver(stored: Publication): boolean {
    const message = this.#versionBeforeHeld(stored)
    if (message === undefined || !this.#isWanted(message)) return true
    const whole = wholeOf(message)
    if (whole !== undefined) this.#session.deliverRetained(whole, this.subscription)
    return whole !== undefined
  }

  #versionBeforeHeld(stored: Publication): Publication | undefined {
    const replaced = this.#replaced?.get(stored.topic)
    if (replaced === undefined || compareStamps(stored.stamp ?? NEWEST, replaced.by) < 0) return stored
    const { message } = replaced
    replaced.message = undefined // the cursor returns a topic again if it is deleted and written
    return message
  }

  #isWanted(message: Publication): boolean {
    if (isSuperseded(message, this.#live) || this.#isOwnMessage?.(message) === true) return false
    return !this.#session.isExpired(message) && this.#session.mayRead(message.topic)
  }
}

function isSuperseded(
  { topic, stamp }: Publication,
  live: ReadonlyMap<string, RetainedStamp> | undefined,
): boolean {
  const newest = live?.get(topic)
  return newest !== undefined && (stamp === undefined || compareStamps(stamp, newest) <= 0)
}
