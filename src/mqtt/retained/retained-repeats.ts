/**
 * Repeats a topic's stored write to the clients whose last retained write on that topic is an older one (PROTOCOL 10.13).
 *
 * Invariant: a write that is stored but whose forward may still arrive is not repeated, because it would overtake messages that are in
 * order. That does not apply to a session that has had the write.
 */
import { evictOldest } from '../../../core/collections/evict-oldest.ts'
import { timeOfWallMs, wallMsOf } from '../../../core/hybrid-clock.ts'
import { hashText } from '../../../core/interest-hash.ts'
import { subscriptionsIn } from '../../../core/merged-match.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { RetainedEntry, TopicSet } from '../../../core/ports/retained.ts'
import type { LocalMatch } from '../../../core/ports/routing.ts'
import type { Publication, RetainedStamp } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { isQueuedRepeat, queuedStampOf, repeatOf } from '../../../core/retained/queued-stamp.ts'
import { compareStamps, isAbsent, isTombstone } from '../../../core/retained/retained-entry.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { QueuedMessage } from '../session/delivery-queue.ts'
import type { IdentifiedCopy } from '../session/session-client.ts'
import { Session } from '../session/session.ts'
import { DoubtedWrites } from './doubted-writes.ts'
import type { Recipient, RepeatPort } from './repeat-port.ts'
import type { RetainedMessages } from './retained-messages.ts'
import { StoredWrites } from './stored-writes.ts'

/** The delay of a flush round, and the margin for the difference between two nodes' clocks. */
const FLUSH_DELAY_MS = 1000
/** Per session. A repeat is sent even if it is needless after an eviction from `#lastSent`, and is lost after one from `#sentEarly`. */
const SENT_TOPICS_MAX = 1024
const UNSTORED_TOPICS_MAX = 16_384
/** For a repeat whose large payload is unreachable. The attempts are limited, because the payload may be permanently lost. */
const RETRY_DELAY_MS = 5000
const RETRIES_MAX = 120

type RepeatServices = Pick<MqttServices, 'clock' | 'timeline' | 'index' | 'forwarder' | 'stats'>

interface SentWrite extends IdentifiedCopy {
  /** Once the stored write has been sent, an older one with the same content counts as the stored one. */
  readonly stamp: RetainedStamp
  /** The newest stamp that the session has sent on the topic. */
  readonly maxStamp: RetainedStamp
}

interface UnstoredWrite {
  readonly stamp: RetainedStamp
  /** A repeat does not show that the other sessions have had the write. */
  readonly isRepeat: true | undefined
  readonly deliveredAtMs: number
  /** Set if the stamp was too far ahead. The write may return with a corrected stamp, so only its content identifies it. */
  readonly digest: string | undefined
}

export class RetainedRepeats implements RepeatPort {
  readonly #services: RepeatServices
  readonly #retained: RetainedMessages
  readonly #stored: StoredWrites
  readonly #doubted: DoubtedWrites
  /** The topics on which a session's queue has sent an outdated write. The stored one usually follows in the queue. */
  readonly #outdated = new Map<Recipient, TopicSet>()
  /** By topic, the write that a session has sent last. Kept until its queue has been sent and its migration tails have ended. */
  readonly #lastSent = new Map<Recipient, Map<string, SentWrite>>()
  /** By topic, the last stamp that a migrated session has sent until a minute after its tails. A newer write can be stored much later. */
  readonly #sentSinceArrival = new WeakMap<Recipient, Map<string, RetainedStamp>>()
  /** By topic, a write that a session has sent before an older one while this member did not know it. It is repeated once it is stored. */
  readonly #sentEarly = new WeakMap<Recipient, Map<string, RetainedStamp>>()
  /** The sessions that get a topic's stored write once it has been read, and whether each is known to have had it. */
  readonly #due = new Map<string, Map<Recipient, boolean>>()
  /** The calls of `drain` that wait for a read of `#due`. */
  readonly #afterRead: (() => void)[] = []
  /** The topics whose stored write has arrived in a batch or through anti-entropy, and whose forward may still follow. */
  readonly #awaited: TopicSet
  /** The repeats that are due if no forward of an awaited topic comes, or that wait for a payload to become reachable. */
  readonly #postponed = new Map<string, Set<Recipient>>()
  /** By topic, the last delivered write if this member has not stored it, as when it leaves that to anti-entropy (PROTOCOL 10.2). */
  readonly #unstored = new Map<string, UnstoredWrite>()
  /** Set from the scheduling of a flush round until the members have responded. */
  #flush: Timer | undefined
  readonly #retryTimers = new Set<Timer>()
  /** The start of this process, as a hybrid timestamp. */
  readonly #startTime: number
  #isStopped = false

  constructor(retained: RetainedMessages, services: RepeatServices) {
    this.#services = services
    this.#retained = retained
    this.#stored = new StoredWrites(retained, services)
    this.#doubted = new DoubtedWrites(retained, services, (write, sessions) => {
      this.#stored.noteFound(write)
      for (const session of sessions)
        if (hasTails(session)) this.#repeatWhenCaughtUp(session, write.topic)
        else this.#repeat(session, write.topic)
    })
    this.#awaited = retained.newTopicSet()
    this.#startTime = timeOfWallMs(services.clock.wallNow())
  }

  stop(): void {
    this.#isStopped = true
    this.#flush?.cancel()
    for (const timer of this.#retryTimers) timer.cancel()
    this.#doubted.stop()
  }

  delivered(session: Recipient, write: RetainedEntry, copy: IdentifiedCopy, isSent: boolean): void {
    const { topic } = write
    if (isSent) this.#noteSentSinceArrival(session, write)
    if (isSent && (hasTails(session) || this.awaitsCatchUp(session))) this.#noteSent(session, write, copy)
    if (this.#stored.isCurrent(write)) {
      this.#settle(session, topic)
      this.#doubted.delivered(session, write)
      this.#noteIfUnstored(write)
      if (isTombstone(write) && this.#retained.sharing?.view === undefined)
        this.#stored.noteReceived(write, session)
      if (write.isRepeat !== true) this.#forwardArrived(topic)
    } else if (this.#stored.hasSameContent(write)) this.#settle(session, topic)
    // A waiting write is reported again when it is sent.
    else if (isSent || this.#mayRepeatEarly(session, topic)) this.#repeat(session, topic)
  }

  /**
   * A repeat that is queued early survives a crash, except at QoS 0. It is premature if a tail can still change the order, or if the write
   * was stored before this process started, because its forward may then have been awaited. A deletion cannot wait, since its tombstone
   * expires.
   */
  #mayRepeatEarly(session: Recipient, topic: string): boolean {
    if (hasTails(session)) return false
    const latest = this.#stored.latestOf(topic)
    if (latest === undefined) return true
    return latest.qos > 0 && (isTombstone(latest) || latest.stamp.time >= this.#startTime)
  }

  /** QoS 1 allows a needless duplicate, so it does not rely on the repeat for an earlier retransmission. */
  skipped(session: Recipient, write: RetainedEntry, qos: QoS): void {
    const stored = this.#stored
    if (qos > 0 ? stored.isCurrent(write) || stored.hasSameContent(write) : stored.hasChangedContent(write))
      this.#repeat(session, write.topic)
    // The retransmission is the write's forward, so a repeat has nothing to wait for.
    this.skippedForward(session, write)
  }

  /**
   * Does not wait for the flush, because a crash or migration would lose the postponed repeat. A tail, however, may still bring the write.
   */
  skippedForward(session: Recipient, write: RetainedEntry): void {
    const { topic } = write
    if (!this.#awaited.has(topic) || hasTails(session) || !this.#stored.isCurrent(write)) return
    if (this.#removePostponed(session, topic)) this.#repeat(session, topic, true)
    this.#forwardArrived(topic)
  }

  sentFromQueue(session: Recipient, message: Publication, copy: IdentifiedCopy): void {
    const stamp = queuedStampOf(message)
    if (stamp === undefined) return
    const write = stamp === message.stamp ? (message as RetainedEntry) : { ...message, stamp }
    const previous = this.#lastSent.get(session)?.get(write.topic)
    this.#noteSent(session, write, copy)
    this.#noteSentSinceArrival(session, write)
    const isCurrent = this.#stored.isCurrent(write)
    if (isCurrent) {
      this.#stored.noteReceived(write, session)
      this.#doubted.sentFromQueue(session, write)
    }
    if (isCurrent || this.#stored.hasSameContent(write)) this.#settle(session, write.topic)
    // The stored write cannot follow any more. A repeat that is queued now survives a crash.
    else if (previous !== undefined && this.#stored.isCurrent({ ...write, stamp: previous.stamp }))
      this.#repeat(session, write.topic, true)
    else this.#repeatWhenCaughtUp(session, write.topic)
  }

  isNeedless(session: Recipient, message: Publication, copy: IdentifiedCopy): boolean {
    const last = isQueuedRepeat(message) ? this.#lastSent.get(session)?.get(message.topic) : undefined
    const stamp = last && queuedStampOf(message)
    if (last === undefined || stamp === undefined || compareStamps(stamp, last.stamp) > 0) return false
    // The last message may have been one of several copies. A copy for another subscription is still needed.
    return last.subscriptionIdentifiers.every(identifier => copy.subscriptionIdentifiers.includes(identifier))
  }

  isOutdated(write: RetainedEntry): boolean {
    return !this.#stored.isCurrent(write)
  }

  isReplaced(write: RetainedEntry): boolean {
    if (this.#stored.isCurrent(write) || this.#stored.hasSameContent(write)) return false
    // A stamp from a wrong clock makes every later write seem outdated.
    return this.#retained.sharing?.mayBeAhead(this.#stored.latestOf(write.topic) ?? write) !== true
  }

  hasSentNewer(session: Recipient, { topic, stamp }: RetainedEntry): boolean {
    return compareStamps(this.#lastSent.get(session)?.get(topic)?.maxStamp ?? stamp, stamp) > 0
  }

  awaitsCatchUp(session: Recipient): boolean {
    return (this.#outdated.size > 0 && this.#outdated.has(session)) || this.#lastSent.has(session)
  }

  /** A tail may still bring the stored write after older messages, which a repeat must not overtake. It brings none at QoS 0. */
  caughtUp(session: Recipient): void {
    const topics = this.#outdated.get(session)
    for (const topic of [...(topics ?? [])])
      if ((!hasTails(session) || this.#stored.latestOf(topic)?.qos === 0) && topics?.delete(topic) === true)
        this.#repeat(session, topic)
    if (!hasTails(session)) this.forget(session)
  }

  flush(session: Recipient): void {
    for (const topic of this.#outdated.get(session) ?? []) this.#repeat(session, topic)
  }

  /** The next owner cannot tell that the stored write has been sent. It would keep the repeat in memory, and lose it in a crash. */
  migrating(session: Recipient, { publication, target }: QueuedMessage): void {
    if (publication === undefined || target !== undefined) return
    const last = this.#lastSent.get(session)?.get(publication.topic)?.stamp
    const stamp = last && queuedStampOf(publication)
    if (last === undefined || stamp === undefined || this.isOutdated({ ...publication, stamp: last })) return
    if (this.isOutdated({ ...publication, stamp })) this.#repeat(session, publication.topic, true)
    else this.#settle(session, publication.topic)
  }

  drain(session: Recipient, flushedAtMs: number, done: () => void): void {
    for (const [topic, sessions] of this.#postponed)
      if (sessions.has(session) && this.#awaited.has(topic)) this.#endWait(topic, flushedAtMs, false)
    const check = (): void => {
      for (const due of this.#due.values()) if (due.has(session)) return void this.#afterRead.push(check)
      done()
    }
    check()
  }

  forget(session: Recipient): void {
    this.#outdated.get(session)?.clear()
    this.#outdated.delete(session)
    this.#lastSent.delete(session)
  }

  /** Call for a write that was stored without being routed, with a match that its publisher's node may have known. */
  expectForward(write: RetainedEntry, match: LocalMatch, publishedAtMs: number): void {
    const { topic, qos, stamp, payload } = write
    const { coverage, latestChange, hybridClock } = this.#retained
    this.#awaited.add(topic)
    this.#scheduleFlush()
    // An offline client needs no repeat at QoS 0. The forward is still awaited, because the client may reconnect before it arrives.
    if (qos === 0 && !match.subscriber.isConnected) return
    // A deleted message can return once its tombstone is gone. No forward then follows the deletion that a subscriber has had.
    const mayHaveReturned = wallMsOf(stamp.time) <= coverage.forgottenMs && latestChange.hasAdded(write)
    // Each member restamps by its own amount after a clock correction, so a write that was delivered here can return with a later stamp.
    const mayBeKnown = publishedAtMs <= hybridClock.rewoundAtMs && latestChange.is(write)
    const isNewQos0 = qos === 0 && !(mayBeKnown && payload.length > 0 && latestChange.hasReplaced(payload))
    // The forward of a QoS 0 write is lost with its link. Any forward may have come before an older one that was not stored either.
    const last = this.#unstored.get(topic)
    const mayBeLost = (isNewQos0 || mayHaveReturned) && (last === undefined || last.isRepeat === true)
    const isRestamped = last?.digest !== undefined && !isAbsent(write) && last.digest === digestOf(write)
    const mayBeMissed = mayBeLost || (!isRestamped && compareStamps(last?.stamp ?? stamp, stamp) !== 0)
    const missedAtMs = last?.deliveredAtMs ?? (mayHaveReturned ? Infinity : publishedAtMs)
    const early = this.#sentEarly.get(match.subscriber)
    const isOwed = compareStamps(early?.get(topic) ?? stamp, stamp) === 0 && early?.delete(topic) === true
    const mayLack = mayBeMissed && !this.#stored.wasReceivedAhead(write, match.subscriber)
    if (isOwed || (mayLack && wasSubscribedAt(match, missedAtMs))) this.#postpone(match.subscriber, topic)
    else if (!wasSubscribedAt(match, publishedAtMs)) this.#repeatIfBehind(match.subscriber, write)
  }

  /** A write that predates a session's arrival is not forwarded to it here. The session may have sent an older one that seemed current. */
  #repeatIfBehind(session: Recipient, write: RetainedEntry): void {
    const { topic, stamp, qos } = write
    const sinceArrival = this.#sentSinceArrival.get(session)
    const sent = this.#lastSent.get(session)?.get(topic)?.stamp ?? sinceArrival?.get(topic) ?? stamp
    if (compareStamps(sent, stamp) >= 0 || !this.#stored.hasChangedContent(write)) return
    if (qos === 0 || !this.awaitsCatchUp(session)) this.#postpone(session, topic)
    else this.#repeatWhenCaughtUp(session, topic)
  }

  /** Call for a message that anti-entropy has removed without a tombstone. */
  discarded(message: RetainedEntry): void {
    const subscribers = this.#services.index.match(message.topic, false).map(({ subscriber }) => subscriber)
    this.#doubted.add(
      message,
      subscribers.filter(session => session instanceof Session && session.isClient),
    )
  }

  /** Call for a forwarded message that is not stored because it may have been deleted, before it is delivered. */
  ignored(message: RetainedEntry): void {
    this.#doubted.add(message, [])
  }

  #noteSent(session: Recipient, write: RetainedEntry, { subscriptionIdentifiers }: IdentifiedCopy): void {
    const { topic, stamp } = write
    const sent = this.#lastSent.get(session) ?? new Map<string, SentWrite>()
    const early = this.#sentEarly.get(session)
    const newest = { topic, stamp: early?.get(topic) ?? sent.get(topic)?.stamp ?? stamp }
    if (compareStamps(stamp, newest.stamp) < 0 && this.#stored.lacks(newest) && this.#stored.isNew(newest))
      this.#sentEarly.set(session, (early ?? new Map<string, RetainedStamp>()).set(topic, newest.stamp))
    else early?.delete(topic)
    if (early !== undefined) evictOldest(early, SENT_TOPICS_MAX)
    const previousMax = sent.get(topic)?.maxStamp ?? stamp
    const maxStamp = compareStamps(stamp, previousMax) < 0 ? previousMax : stamp
    const stored = maxStamp === stamp ? undefined : this.#stored.latestOf(topic)
    const hasSentStored = stored !== undefined && compareStamps(stored.stamp, maxStamp) === 0
    const countsAsStored = hasSentStored && this.#stored.hasSameContent(write)
    sent.set(topic, { stamp: countsAsStored ? maxStamp : stamp, maxStamp, subscriptionIdentifiers })
    evictOldest(sent, SENT_TOPICS_MAX)
    this.#lastSent.set(session, sent)
  }

  #noteSentSinceArrival(session: Recipient, { topic, stamp }: RetainedEntry): void {
    if (session.arrival === undefined) return
    const sent = this.#sentSinceArrival.getOrInsertComputed(session, () => new Map())
    sent.set(topic, stamp)
    evictOldest(sent, SENT_TOPICS_MAX)
  }

  #noteIfUnstored(write: RetainedEntry): void {
    const { topic, stamp, isRepeat } = write
    if (this.#stored.lacks(write)) {
      let digest = this.#unstored.get(topic)?.stamp === stamp ? this.#unstored.get(topic)?.digest : undefined
      if (this.#retained.hybridClock.isAhead(stamp.time)) digest ??= digestOf(write)
      this.#unstored.set(topic, { stamp, isRepeat, digest, deliveredAtMs: this.#services.clock.now() })
      evictOldest(this.#unstored, UNSTORED_TOPICS_MAX)
    } else if (this.#unstored.size > 0) this.#unstored.delete(topic)
  }

  #settle(session: Recipient, topic: string): void {
    if (this.#outdated.size > 0) this.#outdated.get(session)?.delete(topic)
    if (this.#due.size > 0) this.#due.get(topic)?.delete(session)
    if (this.#postponed.size > 0) this.#removePostponed(session, topic)
  }

  /** A repeat that remains postponed, such as that of a session with a tail, still needs the flush. */
  #forwardArrived(topic: string): void {
    if (this.#awaited.size > 0 && !this.#postponed.has(topic)) this.#awaited.delete(topic)
  }

  #removePostponed(session: Recipient, topic: string): boolean {
    const postponed = this.#postponed.get(topic)
    if (postponed?.delete(session) !== true) return false
    if (postponed.size === 0) this.#postponed.delete(topic)
    return true
  }

  #postpone(session: Recipient, topic: string): void {
    this.#postponed.getOrInsert(topic, new Set()).add(session)
  }

  /** Deferred, so that one repeat follows all older writes of an event loop turn. */
  #repeat(session: Recipient, topic: string, hasHadIt = false, retries = 0): void {
    const { clock } = this.#services
    if (!hasHadIt && this.#awaited.has(topic)) return this.#postpone(session, topic)
    const due = this.#due.get(topic)
    if (due !== undefined) return void due.set(session, hasHadIt || due.get(session) === true)
    this.#due.set(topic, new Map([[session, hasHadIt]]))
    clock.defer(() => {
      if (this.#isStopped) return
      this.#stored.read(topic, (write, isUnreachable) => {
        if (isUnreachable === true && retries < RETRIES_MAX) this.#retryLater(topic, retries + 1)
        else this.#deliver(topic, write && repeatOf(write))
        for (const check of this.#afterRead.splice(0)) check()
      })
    })
  }

  #retryLater(topic: string, retries: number): void {
    for (const session of this.#due.get(topic)?.keys() ?? []) this.#postpone(session, topic)
    this.#due.delete(topic)
    if (this.#isStopped) return
    const timer = this.#services.clock.schedule(RETRY_DELAY_MS, () => {
      this.#retryTimers.delete(timer)
      this.#repeatPostponed(topic, retries)
    })
    this.#retryTimers.add(timer)
  }

  #repeatPostponed(topic: string, retries = 0): void {
    const postponed = this.#postponed.get(topic)
    this.#postponed.delete(topic)
    for (const session of postponed ?? []) this.#repeat(session, topic, false, retries)
  }

  #deliver(topic: string, write: Publication | undefined): void {
    const { index, stats } = this.#services
    const due = this.#due.get(topic)
    this.#due.delete(topic)
    if (write === undefined || due === undefined || due.size === 0 || this.#isStopped) return
    if (this.#awaited.has(topic))
      for (const [session, hasHadIt] of due)
        if (!hasHadIt && due.delete(session)) this.#repeat(session, topic)
    for (const match of index.match(topic, false)) {
      const session = match.subscriber
      if (!(session instanceof Session) || !due.has(session)) continue
      if (this.#stored.isStillToArrive(write, session)) {
        // The forward may be lost or predate the subscription, and anti-entropy does not bring a deletion whose tombstone is gone.
        if (write.payload.length === 0) this.#doubted.add(write as RetainedEntry, [session])
        continue
      }
      const isOwn = this.#retained.publishedBy(session.clientId)(write)
      const message = isOwn ? { ...write, publisher: session.clientId } : write
      // A repeat must not displace a message. One that an empty queue cannot take is given up.
      if ((session.isConnected || write.qos > 0) && session.hasRoom && session.hasRoomFor(write)) {
        if (session.deliverRepeat(message, match)) stats.retainedRepeated++
      } else if (session.queuedCount > 0 || !session.isConnected) this.#repeatWhenCaughtUp(session, topic)
    }
  }

  #repeatWhenCaughtUp(session: Recipient, topic: string): void {
    const topics = this.#outdated.get(session) ?? this.#retained.newTopicSet()
    this.#outdated.set(session, topics)
    topics.add(topic)
  }

  #scheduleFlush(): void {
    const { clock, forwarder } = this.#services
    this.#flush ??= clock.schedule(FLUSH_DELAY_MS, () => {
      const startedAtMs = clock.now()
      let isFirst = true
      if (this.#awaited.size === 0) this.#flush = undefined
      else
        forwarder.whenFlushed(offline => {
          if (isFirst) this.#flush = undefined
          isFirst = false
          if (this.#isStopped) return
          for (const topic of [...this.#awaited]) this.#endWait(topic, startedAtMs, offline.length > 0)
        })
    })
  }

  /** No write from before `flushedAtMs` is still to be forwarded, except from an offline node's outbox. */
  #endWait(topic: string, flushedAtMs: number, hasOfflineNodes: boolean): void {
    const ageMsMin = this.#services.clock.now() - flushedAtMs + FLUSH_DELAY_MS
    const write = this.#stored.latestOf(topic) ?? this.#retained.tombstones.droppedOf(topic)
    if (write !== undefined && this.#retained.hybridClock.ageMs(write.stamp.time) < ageMsMin)
      this.#scheduleFlush()
    else if (!hasOfflineNodes || write?.qos === 0) {
      this.#awaited.delete(topic)
      this.#unstored.delete(topic)
      this.#repeatPostponed(topic)
    }
  }
}

function hasTails({ tails }: Recipient): boolean {
  return tails !== undefined && tails.length > 0
}

function wasSubscribedAt(match: LocalMatch, atMs: number): boolean {
  const session = match.subscriber
  if (!(session instanceof Session) || !session.isClient) return false
  return subscriptionsIn(match).some(
    ({ routedFromMs }) => (routedFromMs ?? session.subscriptions.addedAtMs) < atMs,
  )
}

function digestOf({ stamp, payload, properties }: RetainedEntry): string {
  const hashOf = (bytes: Uint8Array = new Uint8Array()) => hashText(Buffer.from(bytes).toString('latin1'))
  return `${stamp.origin} ${payload.length} ${hashOf(payload)} ${hashOf(properties)}`
}
