import type { Incarnation } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import type { SeenEarlier, SeenId, SeenJournal } from '../../core/ports/storage/seen-journal.ts'
import { rowsUnder } from '../../core/key-ranges.ts'
import type { JournalWriter } from './journal-writer.ts'
import { publicationBytes, readPublication, writePublication } from './publication-codec.ts'
import { allocate, BODY_AT, bodyEnd, seal, unseal } from './record-seal.ts'

/**
 * Key prefix of the ring buffer of seen message ids, followed by a hexadecimal index. Each id overwrites the one
 * `seenIdsKeptMax` before it.
 */
const SEEN_PREFIX = 'seen/'

/**
 * Prefix of a second ring buffer, for deliveries to shared subscriptions and `SharedDispatchLog` entries. A record's body is its running
 * number (8, a double) and, in UTF-8, the `key` that was passed to `rememberShared`.
 */
const SHARED_PREFIX = 'seen-shared/'

/** Key of `SeenEarlier.incarnations`, stored as doubles. Older releases read and write only the first. */
const INCARNATION_KEY = 'seen-life'
const INCARNATIONS_MAX = 16

/** Body of a `SEEN_PREFIX` record: its running number (8), the id's incarnation (8) and number (8), all doubles, and a relayed flag (1). */
const BODY_BYTES = 25
/** Records of older releases have no relayed flag. */
const BODY_BYTES_MIN = 24
/** A will may follow: its stamp's time (8) and origin (8), and the publication. Releases up to 0.4.0 ignore it. */
const WILL_AT = BODY_AT + BODY_BYTES
const STAMP_BYTES = 16

export class StoreSeenJournal implements SeenJournal {
  readonly #writer: JournalWriter
  #count = 0
  #sharedCount = 0
  #incarnations: readonly Incarnation[] = []

  constructor(writer: JournalWriter) {
    this.#writer = writer
  }

  remember({ incarnation, number, isRelayed, will }: SeenId): number {
    const count = ++this.#count
    const key = SEEN_PREFIX + (count % limits.seenIdsKeptMax).toString(16)
    const bytes = allocate(
      'seen id',
      BODY_BYTES + (will === undefined ? 0 : STAMP_BYTES + publicationBytes(will)),
    )
    bytes.writeDoubleBE(count, 2)
    bytes.writeDoubleBE(incarnation, 10)
    bytes.writeDoubleBE(number, 18)
    bytes.writeUInt8(Number(isRelayed), 26)
    if (will !== undefined) writeWill(bytes, will)
    return this.#writer.put(key, seal(key, bytes))
  }

  rememberShared(key: string): number {
    const count = ++this.#sharedCount
    const place = SHARED_PREFIX + (count % limits.seenIdsKeptMax).toString(16)
    const bytes = allocate('seen id', 8 + Buffer.byteLength(key))
    bytes.writeDoubleBE(count, 2)
    bytes.write(key, 10)
    return this.#writer.put(place, seal(place, bytes))
  }

  begin(incarnation: Incarnation): void {
    const incarnations = [incarnation, ...this.#incarnations].slice(0, INCARNATIONS_MAX)
    this.#incarnations = incarnations
    const bytes = allocate('life', 8 * incarnations.length)
    incarnations.forEach((each, index) => bytes.writeDoubleBE(each, 2 + 8 * index))
    this.#writer.put(INCARNATION_KEY, seal(INCARNATION_KEY, bytes))
  }

  async load(): Promise<SeenEarlier> {
    const incarnations: Incarnation[] = []
    for await (const [key, value] of rowsUnder(this.#writer.reader, INCARNATION_KEY)) {
      const bytes = unseal(key, value, 'life', 8)
      for (let at = 2; at + 8 <= bodyEnd(bytes); at += 8) incarnations.push(bytes.readDoubleBE(at))
    }
    this.#incarnations = incarnations
    const found: { readonly count: number; readonly id: SeenId }[] = []
    for await (const [key, value] of rowsUnder(this.#writer.reader, SEEN_PREFIX)) {
      const bytes = unseal(key, value, 'seen id', BODY_BYTES_MIN)
      const isRelayed = bodyEnd(bytes) > 26 && bytes[26] === 1
      const id = { incarnation: bytes.readDoubleBE(10), number: bytes.readDoubleBE(18), isRelayed }
      const hasWill = bodyEnd(bytes) > WILL_AT
      found.push({ count: bytes.readDoubleBE(2), id: hasWill ? { ...id, will: readWill(key, bytes) } : id })
    }
    found.sort((a, b) => a.count - b.count)
    this.#count = found.at(-1)?.count ?? 0
    return { ids: found.map(({ id }) => id), shared: await this.#loadShared(), incarnations }
  }

  async #loadShared(): Promise<readonly string[]> {
    const found: { readonly count: number; readonly key: string }[] = []
    for await (const [place, value] of rowsUnder(this.#writer.reader, SHARED_PREFIX)) {
      const bytes = unseal(place, value, 'seen id', 8)
      found.push({ count: bytes.readDoubleBE(2), key: bytes.toString('utf8', 10, bodyEnd(bytes)) })
    }
    found.sort((a, b) => a.count - b.count)
    this.#sharedCount = found.at(-1)?.count ?? 0
    return found.map(({ key }) => key)
  }
}

function writeWill(bytes: Buffer, will: RetainedEntry): void {
  bytes.writeDoubleBE(will.stamp.time, WILL_AT)
  bytes.writeDoubleBE(will.stamp.origin, WILL_AT + 8)
  writePublication(bytes, WILL_AT + STAMP_BYTES, will)
}

function readWill(key: string, bytes: Buffer): RetainedEntry {
  const stamp = { time: bytes.readDoubleBE(WILL_AT), origin: bytes.readDoubleBE(WILL_AT + 8) }
  return { ...readPublication(key, bytes, WILL_AT + STAMP_BYTES), stamp }
}
