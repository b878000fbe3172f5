import { limits } from '../../core/limits.ts'
import type { QueuedRecord, StoredQueueEntry } from '../../core/ports/storage/session-journal.ts'
import { BatchedReads } from './batched-reads.ts'
import type { JournalWriter } from './journal-writer.ts'
import type { PayloadReference } from './payloads/payload-rows.ts'
import type { StoreSharedPayloads } from './payloads/store-shared-payloads.ts'
import { queuedKey, queuedPosition, queueEnd } from './session-keys.ts'
import { decodeQueueEntry, encodeQueued, encodeReleased, type QueueRow } from './session-record-codec.ts'
import type { SessionRows } from './session-rows.ts'

/** Writes and reads the rows of queued messages for `StoreSessionJournal`, together with the shared payloads that they refer to. */
export class QueueRows {
  readonly #writer: JournalWriter
  readonly #payloads: StoreSharedPayloads
  readonly #reads: BatchedReads

  constructor(writer: JournalWriter, payloads: StoreSharedPayloads) {
    this.#writer = writer
    this.#payloads = payloads
    this.#reads = new BatchedReads(writer.reader)
  }

  /** See `SessionJournal.enqueue`. */
  put(rows: SessionRows, message: QueuedRecord, maySplit = false): number {
    const writer = this.#writer
    const isNew = rows.addPosition(message.position)
    const key = queuedKey(rows.prefix, message.position)
    const shared = this.#payloads.put(rows, message.publication)
    const reference = shared && {
      ...shared,
      propertyBytes: shared.length - message.publication.payload.length,
    }
    const endsBatch = maySplit && writer.atomicBytes > limits.atomicWriteBytesMax
    let sequence: number
    if (endsBatch || writer.isBacklogged)
      sequence = writer.putLazily(key, lazyEncoder(key, message, reference), isNew, endsBatch)
    else if (isNew) sequence = writer.putNew(key, encodeQueued(key, message, reference))
    else sequence = writer.put(key, encodeQueued(key, message, reference))
    this.#payloads.setReference(rows, message.position, shared)
    return sequence
  }

  putReleased(rows: SessionRows, position: number): number {
    const key = queuedKey(rows.prefix, position)
    const sequence = this.#writer.put(key, encodeReleased(key))
    this.#payloads.release(rows, position)
    return sequence
  }

  delete(rows: SessionRows, position: number): number {
    rows.positions?.delete(position)
    const sequence = this.#writer.delete(queuedKey(rows.prefix, position))
    this.#payloads.release(rows, position)
    return sequence
  }

  deleteLazily(rows: SessionRows, position: number): void {
    rows.positions?.delete(position)
    this.#writer.deleteLazily(queuedKey(rows.prefix, position), rows.clientId)
    this.#payloads.release(rows, position)
  }

  /** See `SessionJournal.readQueue`. A message whose payload is missing is omitted, as if its row were missing. */
  async read(prefix: string, position: number, max: number): Promise<readonly StoredQueueEntry[]> {
    const page = await this.#page(prefix, position, max)
    if (!page.some(row => 'reference' in row)) return page
    const resolved = await this.#payloads.resolve(page)
    const entries = resolved.filter(entry => entry !== undefined)
    return entries.length > 0 ? entries : this.read(prefix, page[resolved.length - 1]!.position + 1, max)
  }

  async #page(prefix: string, position: number, max: number): Promise<QueueRow[]> {
    const first = queuedKey(prefix, position)
    if (max === 1) {
      // Many offline sessions have a single message, and a lookup costs far less than an iterator.
      const value = await this.#reads.get(first)
      if (value !== undefined) return [decodeQueueEntry(first, value, position)]
    }
    const page = await this.#writer.reader.page(first, queueEnd(prefix), max)
    return page.map(([key, value]) => decodeQueueEntry(key, value, queuedPosition(key)))
  }
}

/** Defers encoding, so that the queue entries of one publication share its bytes until they are written. */
function lazyEncoder(
  key: string,
  message: QueuedRecord,
  shared: PayloadReference | undefined,
): () => Uint8Array {
  // Copied, because the session changes its object as the delivery proceeds.
  const { qos, retain, subscriptionIdentifiers, publication, target } = message
  const record = { qos, retain, subscriptionIdentifiers, publication, target }
  return () => encodeQueued(key, record, shared)
}
