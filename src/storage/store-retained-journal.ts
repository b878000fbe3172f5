import type { RetainedEntry, RetainedJournal, RetainedState } from '../../core/ports/retained.ts'
import {
  decodeCoverage,
  encodeCoverage,
  NO_COVERAGE,
  type RetainedCoverage,
} from '../../core/retained/retained-coverage.ts'
import type { JournalWriter } from './journal-writer.ts'
import { pagesOf } from './pages.ts'
import {
  PUBLICATION_BYTES_MIN,
  publicationBytes,
  readPublication,
  writePublication,
} from './publication-codec.ts'
import { allocate, corrupt, isKind, seal, unseal, sealBody, unsealBody } from './record-seal.ts'
import { HEAD_KEY, type RetainedCheckpoint } from './retained-checkpoint.ts'
import type { StoreOperation } from '../../core/ports/storage/store.ts'

/**
 * The key is this prefix and the unescaped topic. The body is the `RetainedStamp`'s time (8) and origin (8), both doubles, and
 * the publication (publication-codec.ts). A 'large retained entry', whose payload is on other nodes, has the stamp, the
 * payload length (4) and the publication without payload. A 'retained message', written by early builds, has no stamp.
 */
export const RETAINED_PREFIX = 'retained/'
/** The first key after all that have the prefix. */
const RETAINED_END = 'retained0'
/** A few milliseconds of work for the node that stores the page. */
const TRANSFER_PAGE_ROWS = 1500
/** The body is that of `encodeCoverage`. Releases before 0.3.0 ignore this row. */
const COVERAGE_KEY = 'retained-coverage'
const STAMP_BYTES = 16
const LENGTH_BYTES = 4

/** The `RetainedStamp` given to entries from early builds, which have none. It is older than any real one, so every update wins. */
const NO_STAMP = { time: 1, origin: 1 }

/** The retained messages on the node's own store, one row per topic. */
export class StoreRetainedJournal implements RetainedJournal {
  readonly #writer: JournalWriter
  readonly #checkpoint: RetainedCheckpoint | undefined

  constructor(writer: JournalWriter, checkpoint?: RetainedCheckpoint) {
    this.#writer = writer
    this.#checkpoint = checkpoint
  }

  put(entry: RetainedEntry): number {
    const key = RETAINED_PREFIX + entry.topic
    const { absentBytes, stamp } = entry
    const headBytes = STAMP_BYTES + (absentBytes === undefined ? 0 : LENGTH_BYTES)
    const kind = absentBytes === undefined ? 'retained entry' : 'large retained entry'
    const bytes = allocate(kind, headBytes + publicationBytes(entry))
    bytes.writeDoubleBE(stamp.time, 2)
    bytes.writeDoubleBE(stamp.origin, 10)
    if (absentBytes !== undefined) bytes.writeUInt32BE(absentBytes, 2 + STAMP_BYTES)
    writePublication(bytes, 2 + headBytes, entry)
    const value = seal(key, bytes)
    const tag = this.#checkpoint?.note(entry)
    return this.#writer.write([{ type: 'put', key, value, tag, isDeferrable: entry.qos === 0 }])
  }

  delete(topic: string): number {
    return this.#writer.delete(RETAINED_PREFIX + topic, this.#checkpoint?.note(topic))
  }

  async read(topics: readonly string[]): Promise<readonly (RetainedEntry | undefined)[]> {
    const keys = topics.map(topic => RETAINED_PREFIX + topic)
    const values = await this.#writer.reader.getMany(keys)
    return values.map((value, index) => value && readEntry(keys[index] as string, value))
  }

  readSync(topic: string): RetainedEntry | undefined {
    const key = RETAINED_PREFIX + topic
    try {
      const value = this.#writer.reader.getSync(key)
      return value && readEntry(key, value)
    } catch {
      return undefined
    }
  }

  /** Yields every stored entry. Its payload and properties are views into the row that the store returned. */
  async *load(): AsyncIterable<RetainedEntry> {
    for await (const page of pagesOf(this.#writer.reader, RETAINED_PREFIX))
      for (const [key, value] of page) {
        const entry = readEntry(key, value)
        if (RETAINED_PREFIX + entry.topic !== key) throw corrupt(key, 'its topic does not match its key')
        yield entry
      }
  }

  async loadCheckpoint(state: RetainedState): Promise<boolean> {
    return (await this.#checkpoint?.load(state)) ?? false
  }

  maintainCheckpoint(state: RetainedState): void {
    this.#checkpoint?.maintain(state)
  }

  async readPage(after: string): Promise<readonly RetainedEntry[]> {
    const page = await this.#writer.reader.page(
      `${RETAINED_PREFIX}${after}\0`,
      RETAINED_END,
      TRANSFER_PAGE_ROWS,
    )
    return page.map(([key, value]) => readEntry(key, value))
  }

  saveCoverage(coverage: RetainedCoverage): void {
    this.#writer.write([{ ...coverageRow(coverage), isDeferrable: true }])
  }

  async loadCoverage(): Promise<RetainedCoverage | undefined> {
    const value = await this.#writer.reader.get(COVERAGE_KEY)
    if (value === undefined) return undefined
    const coverage = decodeCoverage(unsealBody(COVERAGE_KEY, value, 'retained coverage'))
    if (coverage === undefined) throw corrupt(COVERAGE_KEY, 'its periods are inconsistent')
    return coverage
  }
}

/**
 * Returns the writes that must precede the loss of retained rows before the journal loads. The checkpoint would list the messages, and with
 * its coverage the node would tell the other members that they had been deleted.
 */
export function retainedLossWrites(): StoreOperation[] {
  return [{ type: 'del', key: HEAD_KEY }, coverageRow(NO_COVERAGE)]
}

function coverageRow(coverage: RetainedCoverage): StoreOperation {
  const value = sealBody(COVERAGE_KEY, 'retained coverage', encodeCoverage(coverage))
  return { type: 'put', key: COVERAGE_KEY, value }
}

function readEntry(key: string, value: Uint8Array): RetainedEntry {
  if (isKind(value, 'retained message')) {
    const unstamped = unseal(key, value, 'retained message', PUBLICATION_BYTES_MIN)
    return { ...readPublication(key, unstamped, 2), stamp: NO_STAMP }
  }
  const isAbsent = isKind(value, 'large retained entry')
  const headBytes = STAMP_BYTES + (isAbsent ? LENGTH_BYTES : 0)
  const kind = isAbsent ? 'large retained entry' : 'retained entry'
  const bytes = unseal(key, value, kind, headBytes + PUBLICATION_BYTES_MIN)
  const stamp = { time: bytes.readDoubleBE(2), origin: bytes.readDoubleBE(10) }
  const entry = Object.assign(readPublication(key, bytes, 2 + headBytes), { stamp })
  if (!isAbsent) return entry
  const absentBytes = bytes.readUInt32BE(2 + STAMP_BYTES)
  if (absentBytes === 0 || entry.payload.length > 0) throw corrupt(key, 'its length fields are inconsistent')
  return { ...entry, absentBytes }
}
