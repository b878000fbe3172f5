/**
 * Stores retained messages by topic and finds them by filter. It enforces neither expiry nor limits.
 *
 * If a message's payload is not in memory, its metadata is stored in typed-array columns and each lookup creates a
 * new object. Other messages are stored as objects. Invariant: `size` and `byteCount` describe the stored messages.
 */
import { wallMsOf } from '../../core/hybrid-clock.ts'
import type {
  EntrySelection,
  RetainedCursor,
  RetainedEntry,
  RetainedIndex,
  TopicSet,
} from '../../core/ports/retained.ts'
import type { Publication, RetainedStamp } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { RETAINED_BUCKETS, retainedBucket, retainedHash } from '../../core/retained/retained-buckets.ts'
import { fromJournal, isAbsent, payloadBytesOf, withoutPayload } from '../../core/retained/retained-entry.ts'
import { BytesColumn, grown } from './columns.ts'
import { TopicCursor } from './topic-cursor.ts'
import { CompactTopicSet } from './topic-set.ts'
import { NONE, TopicTable } from './topic-table.ts'

const LENGTH_MIN = 16

/** Flag in `#kinds`: the payload is in this node's journal. */
const IN_JOURNAL = 4
/** Flag in `#kinds`: only other nodes hold the payload. */
const ELSEWHERE = 8
const HAS_PROPERTIES = 16
const EXPIRES = 32
const QOS = 3
/** Limits of `#properties`, per message and in total. A message whose properties do not fit is stored as an object. */
const PROPERTY_BYTES_MAX = 65_535
const PROPERTY_COLUMN_BYTES_MAX = 2 ** 30
/** Topics that `expiredAt` checks in one step. */
const EXPIRY_CHECKS_PER_STEP = 64

export class TopicTreeRetainedIndex implements RetainedIndex {
  size = 0
  byteCount = 0
  readonly #secret: number
  readonly #topics: TopicTable
  /** Messages stored as objects, by topic number. */
  readonly #whole = new Map<number, Publication>()
  /** Flags and QoS by topic number; 0 if the message is in `#whole`, or if there is no message. */
  #kinds = new Uint8Array(LENGTH_MIN)
  #payloadBytes = new Uint32Array(LENGTH_MIN)
  #times = new Float64Array(LENGTH_MIN)
  #origins = new Float64Array(LENGTH_MIN)
  /** Grows only for messages that expire. */
  #expiries = new Float64Array()
  readonly #properties = new BytesColumn()
  /** Covers only the topics up to the highest number that has had a cached payload. */
  readonly #cachedPayloads = new BytesColumn()
  /** The first topic of each anti-entropy bucket. `#nexts` and `#previous` link a bucket's topics. */
  readonly #buckets = new Int32Array(RETAINED_BUCKETS).fill(NONE)
  #nexts = new Int32Array(LENGTH_MIN)
  #previous = new Int32Array(LENGTH_MIN)

  /** `secret`: 32 random bits, so that clients cannot choose topics that collide. */
  constructor(secret = 0) {
    this.#secret = secret
    this.#topics = new TopicTable(secret)
  }

  newIndex(): RetainedIndex {
    return new TopicTreeRetainedIndex(this.#secret)
  }

  reserve(count: number): void {
    this.#topics.reserve(count)
  }

  set(publication: Publication): void {
    const { topic } = publication
    const known = this.#topics.find(topic)
    const node = known ?? this.#topics.add(topic)
    this.#grow()
    if (known === undefined) this.size++
    this.byteCount += known === undefined ? Buffer.byteLength(topic) : -this.#bytesAt(node)
    const wasCompared = known !== undefined && this.#isCompared(node)
    if (known !== undefined && !this.#isSameInJournal(node, publication)) this.#cachedPayloads.delete(node)
    if (known !== undefined) this.#clear(node)
    this.#put(node, publication)
    this.byteCount += this.#bytesAt(node)
    if (this.#isCompared(node) === wasCompared) return
    if (wasCompared) this.#leaveBucket(node, topic)
    else this.#enterBucket(node, topic)
  }

  delete(topic: string): boolean {
    const node = this.#topics.find(topic)
    if (node === undefined) return false
    this.size--
    this.byteCount -= Buffer.byteLength(topic) + this.#bytesAt(node)
    if (this.#isCompared(node)) this.#leaveBucket(node, topic)
    this.#clear(node)
    this.#cachedPayloads.delete(node)
    this.#topics.remove(node)
    return true
  }

  get(topic: string): Publication | undefined {
    const node = this.#topics.find(topic)
    return node === undefined ? undefined : this.#at(node, topic)
  }

  get cachedPayloadBytes(): number {
    return this.#cachedPayloads.byteCount
  }

  cachePayload({ topic, stamp, payload }: RetainedEntry): void {
    const node = this.#topics.find(topic)
    if (node !== undefined && this.#hasInJournal(node, stamp))
      this.#cachedPayloads.set(node, payload, 0, payload.length)
  }

  cachedPayloadOf({ topic, stamp }: RetainedEntry): Uint8Array | undefined {
    const node = this.#topics.find(topic)
    const isCached = node !== undefined && this.#cachedPayloads.lengthOf(node) > 0
    return isCached && this.#hasInJournal(node, stamp) ? this.#cachedPayloads.copyOf(node) : undefined
  }

  /** True if the publication differs from the topic's message only in whether it refers to the whole message. */
  #isSameInJournal(node: number, publication: Publication): boolean {
    const { storedBytes, stamp } = publication as RetainedEntry
    return storedBytes !== undefined && this.#hasInJournal(node, stamp)
  }

  /** True if the topic's message has this stamp, and its payload is in the journal. */
  #hasInJournal(node: number, { time, origin }: RetainedStamp): boolean {
    if (this.#times[node] !== time) return false
    const kind = this.#kinds[node] as number
    if (kind !== 0) return (kind & IN_JOURNAL) !== 0 && this.#origins[node] === origin
    const entry = this.#whole.get(node) as RetainedEntry
    return entry.storedBytes !== undefined && entry.stamp.origin === origin
  }

  topicsOf(bucket: number, { sinceMs = 0, largerThan }: EntrySelection = {}): readonly string[] {
    const topics: string[] = []
    for (let node = this.#buckets[bucket] ?? NONE; node !== NONE; node = this.#nexts[node] as number)
      if (
        wallMsOf(this.#times[node] as number) >= sinceMs &&
        (largerThan === undefined || this.#isLarge(node, largerThan))
      )
        topics.push(this.#topics.topicOf(node))
    return topics
  }

  #isLarge(node: number, bytesMax: number): boolean {
    const kind = this.#kinds[node] as number
    if (kind !== 0) return (kind & ELSEWHERE) !== 0 || (this.#payloadBytes[node] as number) > bytesMax
    const entry = this.#whole.get(node) as RetainedEntry
    return isAbsent(entry) || payloadBytesOf(entry) > bytesMax
  }

  *expiredAt(nowMs: number): Generator<string | undefined> {
    const { end } = this.#topics
    for (let node = 1; node < end; node++) {
      const expiresAtMs = this.#kinds[node] === 0 ? this.#whole.get(node)?.expiresAtMs : this.#expiryAt(node)
      if (expiresAtMs !== undefined && expiresAtMs <= nowMs) yield this.#topics.topicOf(node)
      else if (node % EXPIRY_CHECKS_PER_STEP === 0) yield undefined
    }
  }

  *entries(): Generator<RetainedEntry | undefined> {
    const { end } = this.#topics
    for (let node = 1; node < end; node++)
      yield this.#isCompared(node) ? (this.#at(node) as RetainedEntry) : undefined
  }

  forEachStampTime(visit: (time: number) => void): void {
    for (let node = 1; node < this.#topics.end; node++)
      if (this.#kinds[node] !== 0) visit(this.#times[node] as number)
    for (const { stamp } of this.#whole.values()) if (stamp !== undefined) visit(stamp.time)
  }

  cursor(filter: string, withCachedPayloads = false): RetainedCursor {
    return new TopicCursor(this.#topics, filter, node =>
      withCachedPayloads ? this.#withCachedPayload(node) : this.#at(node),
    )
  }

  newTopicSet(): TopicSet {
    return new CompactTopicSet(this.#topics)
  }

  #clear(node: number): void {
    if (this.#kinds[node] === 0) this.#whole.delete(node)
    this.#properties.delete(node)
    this.#kinds[node] = 0
  }

  #put(node: number, publication: Publication): void {
    const { qos, properties, expiresAtMs, stamp } = publication
    const { storedBytes, absentBytes, whole } = publication as RetainedEntry
    const payloadBytes = storedBytes ?? absentBytes
    this.#times[node] = stamp?.time ?? 0
    const isOversized =
      properties !== undefined &&
      (properties.length > PROPERTY_BYTES_MAX || this.#properties.byteCount > PROPERTY_COLUMN_BYTES_MAX)
    if (payloadBytes === undefined || whole !== undefined || stamp === undefined || isOversized) {
      this.#whole.set(node, publication)
      return
    }
    let kind = (storedBytes === undefined ? ELSEWHERE : IN_JOURNAL) | qos
    if (properties !== undefined) {
      kind |= HAS_PROPERTIES
      this.#properties.set(node, properties, 0, properties.length)
    }
    if (expiresAtMs !== undefined) {
      kind |= EXPIRES
      this.#expiries = grown(this.#expiries, node + 1)
      this.#expiries[node] = expiresAtMs
    }
    this.#kinds[node] = kind
    this.#payloadBytes[node] = payloadBytes
    this.#origins[node] = stamp.origin
  }

  #at(node: number, topic?: string): Publication | undefined {
    const kind = this.#kinds[node] as number
    if (kind === 0) return this.#whole.get(node)
    const entry: RetainedEntry = {
      topic: topic ?? this.#topics.topicOf(node),
      payload: NO_PAYLOAD,
      qos: (kind & QOS) as QoS,
      retain: true,
      properties: (kind & HAS_PROPERTIES) === 0 ? undefined : this.#properties.copyOf(node),
      expiresAtMs: this.#expiryAt(node),
      publisher: '',
      stamp: { time: this.#times[node] as number, origin: this.#origins[node] as number },
      storedBytes: this.#payloadBytes[node] as number,
      whole: undefined,
    }
    return (kind & IN_JOURNAL) === 0 ? withoutPayload(entry) : entry
  }

  #withCachedPayload(node: number): Publication | undefined {
    const message = this.#at(node)
    const isCached = this.#kinds[node] !== 0 && this.#cachedPayloads.lengthOf(node) > 0
    return isCached ? fromJournal(message as RetainedEntry, this.#cachedPayloads.copyOf(node)) : message
  }

  #expiryAt(node: number): number | undefined {
    return ((this.#kinds[node] as number) & EXPIRES) === 0 ? undefined : this.#expiries[node]
  }

  /** Returns the size of the message's properties and, unless only other nodes hold it, of its payload. */
  #bytesAt(node: number): number {
    const kind = this.#kinds[node] as number
    if (kind === 0) {
      const { storedBytes, payload, properties } = this.#whole.get(node) as RetainedEntry
      return (storedBytes ?? payload.length) + (properties?.length ?? 0)
    }
    const payloadBytes = (kind & IN_JOURNAL) === 0 ? 0 : (this.#payloadBytes[node] as number)
    return payloadBytes + ((kind & HAS_PROPERTIES) === 0 ? 0 : this.#properties.lengthOf(node))
  }

  /** True if anti-entropy compares the entry between nodes. The node's own `$SYS` statistics have no version stamp and are exempt. */
  #isCompared(node: number): boolean {
    return this.#kinds[node] !== 0 || this.#whole.get(node)?.stamp !== undefined
  }

  #enterBucket(node: number, topic: string): void {
    const bucket = retainedBucket(retainedHash(topic))
    const next = this.#buckets[bucket] as number
    this.#buckets[bucket] = node
    this.#nexts[node] = next
    this.#previous[node] = NONE
    if (next !== NONE) this.#previous[next] = node
  }

  #leaveBucket(node: number, topic: string): void {
    const next = this.#nexts[node] as number
    const previous = this.#previous[node] as number
    if (previous === NONE) this.#buckets[retainedBucket(retainedHash(topic))] = next
    else this.#nexts[previous] = next
    if (next !== NONE) this.#previous[next] = previous
  }

  #grow(): void {
    const { end } = this.#topics
    if (end <= this.#kinds.length) return
    this.#kinds = grown(this.#kinds, end)
    this.#payloadBytes = grown(this.#payloadBytes, end)
    this.#times = grown(this.#times, end)
    this.#origins = grown(this.#origins, end)
    this.#nexts = grown(this.#nexts, end)
    this.#previous = grown(this.#previous, end)
  }
}

const NO_PAYLOAD = new Uint8Array(0)
