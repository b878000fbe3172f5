/**
 * The retained messages, as far as this node knows them: found by filter in memory, kept in the journal with their payloads, bounded,
 * expired, and the same on every node in the end.
 *
 * Every change is stamped by the node that took it from its publisher; of two for one topic the later stamp wins wherever they
 * meet, deletions included, which is why these are kept for a time. Who subscribed gets messages through `RetainedDelivery`;
 * how changes reach other nodes is not its business, nor which nodes keep the payloads of large messages. Invariant: memory and
 * journal hold the same entries once the journal has committed.
 */
import { HybridClock, wallMsOf } from '../../core/hybrid-clock.ts'
import type { ClientId, Incarnation } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type {
  RetainedEntry,
  RetainedIndex,
  RetainedJournal,
  RetainedPayloads,
  RetainedReplica,
} from '../../core/ports/retained.ts'
import type { SessionJournal } from '../../core/ports/session-journal.ts'
import type { Publication, RetainedStamp } from '../../core/publication.ts'
import { RETAINED_BUCKETS } from '../../core/retained-buckets.ts'
import { publisherKeyOf, RetainedOrigins } from '../../core/retained-origin.ts'
import {
  isAbsent,
  isDeletion,
  payloadBytesOf,
  withoutPayload,
  wholeOf,
  withPayload,
} from '../../core/retained-entry.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { RetainedDeletions } from './retained-deletions.ts'
import { RetainedTally } from './retained-tally.ts'
import { StoredPayloads } from './stored-payloads.ts'

type RetainedServices = Pick<MqttServices, 'clock' | 'timeline' | 'room' | 'stats' | 'options' | 'logger'> & {
  readonly journal: Pick<SessionJournal, 'committed' | 'onCommitted'>
}

/** So much larger than the one before a message may be when there is no room. */
const GROWTH_BYTES = 4096

export class RetainedMessages implements RetainedReplica {
  readonly bucketCount = RETAINED_BUCKETS
  readonly #index: RetainedIndex
  readonly #journal: RetainedJournal
  readonly #payloads: RetainedPayloads
  readonly #services: RetainedServices
  readonly #stored: StoredPayloads
  readonly #hybridClock: HybridClock
  readonly #tally = new RetainedTally()
  readonly #origins = new RetainedOrigins()
  readonly #deleted = new RetainedDeletions()
  #incarnation: Incarnation = 1
  /** Others have messages that this node had no room for. */
  #isLacking = false

  constructor(
    index: RetainedIndex,
    journal: RetainedJournal,
    payloads: RetainedPayloads,
    services: RetainedServices,
  ) {
    this.#index = index
    this.#journal = journal
    this.#payloads = payloads
    this.#services = services
    this.#stored = new StoredPayloads({
      ...{ ...services, retainedJournal: journal },
      // The index has what is in memory as it is, and of all else figures.
      onChanged: entry => {
        if (this.#isCurrent(entry)) this.#index.set(entry)
      },
    })
    this.#hybridClock = new HybridClock(services.clock)
  }

  get count(): number {
    return this.#index.size
  }

  get byteCount(): number {
    return this.#index.byteCount
  }

  get entryCount(): number {
    return this.#tally.count
  }

  get checksum(): number {
    return this.#tally.checksum
  }

  get isShort(): boolean {
    this.#isLacking &&= this.#services.room.isFull
    return this.#isLacking
  }

  /** The node has joined: changes are stamped with this incarnation from now on. */
  start(incarnation: Incarnation): void {
    this.#incarnation = incarnation
  }

  /** Puts an entry of the journal back. */
  restore(entry: RetainedEntry): void {
    this.#hybridClock.restore(entry.stamp.time)
    this.#set(isDeletion(entry) ? this.#lasting(entry, entry.expiresAtMs) : this.#stored.restore(entry))
  }

  /**
   * A PUBLISH with RETAIN: replaces the topic's message, or removes it when the payload is empty [MQTT-3.3.1-6], and stamps the
   * publication, so that other nodes do the same. False when a bound forbids to keep it: then the topic has none. The journal's
   * last change must be committed before the publisher is told. The payload is kept here until those who are to keep it have it.
   */
  publish(publication: Publication): boolean {
    const origin = this.#origins.originOf(publication.publisher, this.#incarnation)
    const stamp = { time: this.#hybridClock.next(), origin }
    const isKept = this.hasRoomFor(publication.topic, publication.payload.length)
    if (isKept) {
      stampWith(publication, stamp)
      this.#keep(entryOf(publication, stamp))
      return true
    }
    // A message that is out of date is worse than none; other nodes find that out by comparing.
    this.#services.stats.retainedRefused++
    if (this.#index.get(publication.topic) !== undefined) {
      this.#keep(entryOf({ ...publication, payload: new Uint8Array(0), properties: undefined }, stamp))
    }
    return false
  }

  /** Whether `publish` would keep it, or delete the topic's message: an empty one does. */
  hasRoomFor(topic: string, payloadBytes: number): boolean {
    if (payloadBytes === 0) return true
    if (this.isTooMuch(topic, payloadBytes)) return false
    const { retainedMessagesMax, retainedBytesMax } = this.#services.options
    const isNew = this.#index.get(topic) === undefined
    return (!isNew || this.#index.size < retainedMessagesMax) && this.#index.byteCount < retainedBytesMax
  }

  /** Whether the node is full, and this message would take more of it. One that replaces another, or deletes it, does not. */
  isTooMuch(topic: string, payloadBytes: number): boolean {
    if (payloadBytes === 0 || !this.#services.room.isFull) return false
    const known = this.#index.get(topic)
    return known === undefined || payloadBytes > payloadBytesOf(known as RetainedEntry) + GROWTH_BYTES
  }

  apply(entry: RetainedEntry): boolean {
    const { topic, stamp } = entry
    const known = this.#stampOf(topic)
    const difference = known === undefined ? 1 : compareStamps(stamp, known)
    const isKeptHere = this.#payloads.keepsHere(topic, payloadBytesOf(entry))
    if (difference === 0 && isKeptHere && !isAbsent(entry)) return this.hold(topic, stamp, entry.payload)
    if (difference <= 0) return false
    // A deletion of what is not here matters only as long as somebody may still bring that.
    const isOver = isDeletion(entry)
      ? known === undefined && this.#isExpired(this.#lasting(entry))
      : this.#isExpired(entry)
    if (isOver) return false
    if (!this.#hybridClock.observe(stamp.time)) {
      this.#services.stats.retainedFromFuture++
      return false
    }
    if (this.isTooMuch(topic, payloadBytesOf(entry))) {
      this.#services.stats.retainedRefused++
      this.#isLacking = true
      // As in `publish`: none is better than one that is out of date.
      if (known !== undefined) this.#forget(topic)
      return false
    }
    const kept = entryOf(entry, stamp)
    if (isKeptHere || isAbsent(kept)) {
      this.#keep(kept)
    } else {
      this.#keep(withoutPayload(kept))
      this.#payloads.passing(kept)
    }
    return true
  }

  hold(topic: string, stamp: RetainedStamp, payload: Uint8Array): boolean {
    const entry = this.entryOf(topic)
    if (entry === undefined || !isAbsent(entry) || compareStamps(entry.stamp, stamp) !== 0) return false
    if (payload.length !== entry.absentBytes) return false
    this.#keep(withPayload(entry, Buffer.from(payload)))
    return true
  }

  release(topic: string, stamp: RetainedStamp): void {
    const entry = this.entryOf(topic)
    if (entry === undefined || isAbsent(entry) || isDeletion(entry)) return
    if (compareStamps(entry.stamp, stamp) === 0) this.#keep(withoutPayload(entry))
  }

  /**
   * Calls back, once, perhaps within this call, with the message the topic has by then, and its payload. Undefined: it has none any
   * more, or one whose payload is on no node that can be asked. `isOfMany`: see `StoredPayloads.read`.
   */
  complete(topic: string, done: (whole: Publication | undefined) => void, isOfMany = false): void {
    const entry = this.entryOf(topic)
    const isGone = entry === undefined || isDeletion(entry) || this.#isExpired(entry)
    const known = isGone ? undefined : wholeOf(entry)
    if (isGone || known !== undefined) {
      done(known)
      return
    }
    const take = (whole: Publication | undefined): void => {
      // Replaced, deleted or kept here meanwhile: what it was is not what the topic has.
      if (!this.#isCurrent(entry)) this.complete(topic, done, isOfMany)
      else done(whole)
    }
    if (isAbsent(entry)) this.#payloads.fetch(entry, payload => take(payload && withPayload(entry, payload)))
    else this.#stored.read(entry, take, isOfMany)
  }

  read(entry: RetainedEntry, done: (whole: RetainedEntry | undefined) => void): void {
    if (entry.storedBytes === undefined) done(entry)
    else this.#stored.read(entry, done, true)
  }

  /** A message of the broker itself, which is neither journaled nor told to other nodes. */
  announce(publication: Publication): void {
    this.#index.set(publication)
  }

  /** The messages a filter matches now, without those that have expired, and without payloads: see `complete`. */
  match(filter: string): Publication[] {
    const found: Publication[] = []
    this.#index.match(filter, publication => {
      if (!this.#isExpired(publication)) found.push(publication)
      return true
    })
    return found
  }

  /** As `match`, one after the other: see `RetainedIndex.walk`. */
  walk(filter: string): () => Publication | undefined {
    const next = this.#index.walk(filter)
    return () => {
      let found = next()
      while (found !== undefined && this.#isExpired(found)) found = next()
      return found
    }
  }

  /** Tells of retained messages whether this client published them, as far as that is known. */
  publishedBy(clientId: ClientId): (message: Publication) => boolean {
    const key = this.#origins.keyOf(clientId)
    return ({ stamp }) => stamp !== undefined && publisherKeyOf(stamp.origin) === key
  }

  checksumOf(bucket: number): number {
    return this.#tally.checksumOf(bucket)
  }

  bucketOf(topic: string): number {
    return this.#tally.bucketOf(topic)
  }

  topicsOf(bucket: number): Iterable<string> {
    return [...this.#index.topicsOf(bucket), ...this.#deleted.topicsOf(bucket)]
  }

  entryOf(topic: string): RetainedEntry | undefined {
    const message = this.#index.get(topic)
    return message !== undefined && isEntry(message) ? message : this.#deleted.get(topic)
  }

  /** Forgets what has expired, and deletions that nobody can contradict any more. */
  sweep(): void {
    const gone = [...this.#index.expiredAt(this.#services.timeline.now())]
    for (const topic of this.#deleted.topics()) {
      const entry = this.#deleted.get(topic)
      if (entry !== undefined && this.#isExpired(entry)) gone.push(topic)
    }
    for (const topic of gone) this.#forget(topic)
  }

  clockConfirmed(): void {
    const excess = this.#hybridClock.settle()
    if (excess === 0) return
    for (const topic of this.#topics()) {
      const entry = this.entryOf(topic)
      if (entry === undefined || !this.#hybridClock.isAhead(entry.stamp.time)) continue
      // Who has the payload stamps it himself, and says so.
      if (isAbsent(entry)) this.#forget(topic)
      else this.read(entry, whole => this.#setBack(entry, whole, excess))
    }
  }

  /** Gives the entry, if that is still the topic's, an earlier stamp. */
  #setBack(entry: RetainedEntry, whole: RetainedEntry | undefined, excess: number): void {
    if (whole === undefined || !this.#isCurrent(entry)) return
    this.#keep({ ...whole, stamp: { ...whole.stamp, time: Math.max(1, whole.stamp.time - excess) } })
  }

  /** Forgets everything: a copy too old to be compared with others'. */
  clear(): void {
    for (const topic of this.#topics()) this.#forget(topic)
  }

  /** Of all entries, deletions included. */
  #topics(): readonly string[] {
    const topics: string[] = []
    for (let bucket = 0; bucket < RETAINED_BUCKETS; bucket++) topics.push(...this.#index.topicsOf(bucket))
    return [...topics, ...this.#deleted.topics()]
  }

  #keep(given: RetainedEntry): void {
    const whole = isDeletion(given) ? this.#lasting(given) : given
    const entry = this.#stored.keep(whole, this.#journal.put(whole))
    this.#set(entry)
    if (!isDeletion(entry)) this.#payloads.changed(entry)
    if (this.#deleted.size <= limits.retainedDeletionsMax) return
    // Many at a time, as in `forgetOldest`.
    for (const oldest of this.#deleted.topics()) {
      if (this.#deleted.size <= limits.retainedDeletionsMax * 0.999) return
      this.#forget(oldest)
    }
  }

  #set(entry: RetainedEntry): void {
    const { topic, stamp } = entry
    const before = this.entryOf(topic)
    if (before !== undefined) this.#stored.forget(before)
    this.#tally.change(topic, before?.stamp, stamp)
    this.#deleted.delete(topic)
    if (isDeletion(entry)) {
      this.#index.delete(topic)
      this.#deleted.add(entry)
    } else {
      this.#index.set(entry)
    }
  }

  #forget(topic: string): void {
    const before = this.entryOf(topic)
    if (before !== undefined) this.#stored.forget(before)
    this.#tally.change(topic, before?.stamp, undefined)
    this.#index.delete(topic)
    this.#deleted.delete(topic)
    this.#journal.delete(topic)
  }

  /** Whether its topic has no other one by now. */
  #isCurrent({ topic, stamp }: RetainedEntry): boolean {
    const current = this.#stampOf(topic)
    return current !== undefined && compareStamps(current, stamp) === 0
  }

  #stampOf(topic: string): RetainedStamp | undefined {
    return this.entryOf(topic)?.stamp
  }

  #isExpired({ expiresAtMs }: Publication): boolean {
    return expiresAtMs !== undefined && expiresAtMs <= this.#services.timeline.now()
  }

  /**
   * A deletion with the time until which it is remembered: `retained.tombstoneTtlMs` after it was made, for which the wall clock is
   * asked once, or `untilMs`, as was decided in an earlier life.
   */
  #lasting(deletion: RetainedEntry, untilMs = 0): RetainedEntry {
    const { timeline, options } = this.#services
    const ttlMs = options.retainedTombstoneTtlMs
    const endsAtMs = timeline.pastAt(wallMsOf(deletion.stamp.time)) + ttlMs
    return { ...deletion, expiresAtMs: Math.min(Math.max(endsAtMs, untilMs), timeline.now() + ttlMs) }
  }
}

/** Positive when `a` wins over `b`. */
function compareStamps(a: RetainedStamp, b: RetainedStamp): number {
  return a.time - b.time || a.origin - b.origin
}

function isEntry(publication: Publication): publication is RetainedEntry {
  return publication.stamp !== undefined
}

/** Its own copy: what was published may be a view. */
function entryOf(publication: Publication, stamp: RetainedStamp): RetainedEntry {
  const { topic, payload, qos, properties, expiresAtMs } = publication
  const entry: RetainedEntry = {
    topic,
    payload: ownCopy(payload),
    qos,
    retain: true,
    properties: properties === undefined ? undefined : Buffer.from(properties),
    expiresAtMs,
    publisher: '',
    stamp,
  }
  return isAbsent(publication) ? { ...entry, absentBytes: publication.absentBytes } : entry
}

/** A slice of Node's pool would keep what is beside it. */
function ownCopy(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length)
  copy.set(bytes)
  return copy
}

/** Nobody else has seen the publication yet, so this is its making, not a change. */
function stampWith(publication: { stamp?: RetainedStamp | undefined }, stamp: RetainedStamp): void {
  publication.stamp = stamp
}
