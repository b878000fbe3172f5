import { limits } from '../../../core/limits.ts'
import type { QueuedRecord, StoredQueueEntry } from '../../../core/ports/storage/session-journal.ts'
import type { SharedPayloads } from '../../../core/ports/storage/shared-payloads.ts'
import type { Publication } from '../../../core/publication.ts'
import type { JournalWriter } from '../journal-writer.ts'
import { pagesOf } from '../pages.ts'
import { corrupt } from '../record-seal.ts'
import { queuedKey } from '../session-keys.ts'
import type { QueueRow, ReferringRow } from '../session-record-codec.ts'
import type { SessionRows } from '../session-rows.ts'
import { MessageBodies } from './message-bodies.ts'
import { PayloadDigests } from './payload-digests.ts'
import { PayloadReader, type ReadablePayload } from './payload-reader.ts'
import { decodePayload, encodePayload, payloadKey, PAYLOADS_PREFIX } from './payload-rows.ts'

/** A shared payload takes about 300 bytes of heap. Beyond this number, further medium-sized ones are not shared. */
const MEDIUM_PAYLOADS_MAX = 100_000
/** Each reference takes heap, so a session's further messages keep their payloads in their own rows. */
const REFERENCES_PER_SESSION_MAX = 8192
/** A read of a queue ends once it has this many bytes of shared payloads. */
const READ_BYTES = 1024 * 1024

interface SharedPayload extends ReadablePayload {
  referenceCount: number
  /** `RowRecovery.lossCount` when the row was last known to exist. */
  lossCount: number
}

/**
 * The shared payloads in the local store. Reference counts are kept in memory only, and rebuilt while the sessions load.
 *
 * Invariant: a payload is written no later than the first row that refers to it, and deleted no earlier than the last. A crash can
 * therefore leave an unreferenced payload, which `deleteUnused` deletes, but no dangling reference.
 */
export class StoreSharedPayloads implements SharedPayloads {
  readonly #writer: JournalWriter
  readonly #digests = new PayloadDigests()
  readonly #bodies = new MessageBodies()
  readonly #reader: PayloadReader
  readonly #byDigest = new Map<string, SharedPayload>()
  /** The payload that each queue position refers to. */
  readonly #references = new Map<SessionRows, Map<number, SharedPayload>>()

  constructor(writer: JournalWriter) {
    this.#writer = writer
    this.#reader = new PayloadReader(writer.reader, this.#digests)
  }

  get count(): number {
    return this.#byDigest.size
  }

  deleteUnused(): void {
    for (const payload of this.#byDigest.values()) this.#deleteIfUnused(payload)
  }

  /** Verifies and registers the stored payloads. Call before the sessions load. Throws STORE_CORRUPT. */
  async load(): Promise<void> {
    for await (const page of pagesOf(this.#writer.reader, PAYLOADS_PREFIX))
      for (const [key, row] of page)
        this.#add(key.slice(PAYLOADS_PREFIX.length), decodePayload(key, row).length)
  }

  /** See `ResolveReference`. */
  restore(rows: SessionRows, row: ReferringRow, isNeeded: boolean): StoredQueueEntry {
    const payload = this.#byDigest.get(row.reference.digest)
    if (payload === undefined) throw corrupt(queuedKey(rows.prefix, row.position), 'its payload is missing')
    this.setReference(rows, row.position, payload)
    return isNeeded ? this.#withPayload(row, this.#reader.readSync(payload)) : row
  }

  /** Stores the payload unless it is stored already. Returns undefined if it belongs in the message's row instead. */
  put(rows: SessionRows, publication: Publication): SharedPayload | undefined {
    if (this.#references.size > 0 && this.#referenceCountOf(rows) >= REFERENCES_PER_SESSION_MAX)
      return undefined
    const bytes = this.#bodies.join(publication)
    const digest = this.#digests.of(bytes, publication, true)
    if (digest === undefined) return undefined
    const known = this.#byDigest.get(digest)
    const isMedium = bytes.length <= limits.mediumPayloadBytesMax
    if (known === undefined && isMedium && this.count >= MEDIUM_PAYLOADS_MAX) return undefined
    const payload = known ?? this.#add(digest, bytes.length)
    // A new message must not depend on a row that was lost to damage.
    if (known?.lossCount !== this.#writer.recovery.lossCount) {
      const key = payloadKey(payload)
      this.#writer.putLazily(key, () => encodePayload(key, bytes), known === undefined)
      payload.lossCount = this.#writer.recovery.lossCount
    }
    if (payload.buffer?.deref() !== bytes) payload.buffer = new WeakRef(bytes)
    return payload
  }

  #referenceCountOf(rows: SessionRows): number {
    return this.#references.get(rows)?.size ?? 0
  }

  /** Call after a message's row was written, with the result of `put`. */
  setReference(rows: SessionRows, position: number, payload: SharedPayload | undefined): void {
    if (payload === undefined) return this.release(rows, position)
    payload.referenceCount++
    this.release(rows, position)
    this.#references.getOrInsertComputed(rows, () => new Map()).set(position, payload)
  }

  /** Call after a message's row was deleted, or replaced by one without a reference. */
  release(rows: SessionRows, position: number): void {
    if (this.#references.size === 0) return
    const references = this.#references.get(rows)
    const payload = references?.get(position)
    if (references === undefined || payload === undefined) return
    references.delete(position)
    if (references.size === 0) this.#references.delete(rows)
    payload.referenceCount--
    this.#deleteIfUnused(payload)
  }

  /** Call after a session's rows were deleted. The messages at the positions of `successor` remain, and belong to it from now on. */
  releaseAll(rows: SessionRows, successor?: SessionRows): void {
    for (const [position, payload] of this.#references.get(rows) ?? []) {
      if (successor?.positions?.has(position) === true) this.setReference(successor, position, payload)
      this.release(rows, position)
    }
  }

  intern<Message extends { readonly publication: Publication }>(message: Message): Message {
    if (this.count === 0) return message
    const { publication } = message
    const bytes = this.#bodies.join(publication)
    const digest = this.#digests.of(bytes, publication, false)
    const known = digest === undefined ? undefined : this.#byDigest.get(digest)
    if (known === undefined) return message
    const parts = this.#bodies.split(
      this.#reader.intern(known, bytes),
      bytes.length - publication.payload.length,
    )
    return { ...message, publication: { ...publication, ...parts } }
  }

  #withPayload({ reference, ...row }: ReferringRow, bytes: Uint8Array): QueuedRecord {
    const parts = this.#bodies.split(bytes, reference.propertyBytes ?? 0)
    return { ...row, publication: { ...row.publication, ...parts } }
  }

  /** Adds the payloads to the first rows of `page`. A message whose payload is deleted or lost becomes undefined. */
  resolve(page: readonly QueueRow[]): Promise<(StoredQueueEntry | undefined)[]> {
    let bytes = 0
    const last = page.findIndex(row => 'reference' in row && (bytes += row.reference.length) >= READ_BYTES)
    return Promise.all(page.slice(0, last < 0 ? undefined : last + 1).map(row => this.#resolveRow(row)))
  }

  async #resolveRow(row: QueueRow): Promise<StoredQueueEntry | undefined> {
    if (!('reference' in row)) return row
    const payload = this.#byDigest.get(row.reference.digest)
    const bytes = payload && (await this.#reader.read(payload))
    return bytes && this.#withPayload(row, bytes)
  }

  /** Like `RecoverRow`, for a message's row and the payload that it refers to. */
  async recover(rows: SessionRows, position: number, isNeeded: () => boolean): Promise<boolean> {
    const payload = this.#references.get(rows)?.get(position)
    const lacksPayload = payload !== undefined && (await this.#reader.read(payload)) === undefined
    return this.#writer.recovery.recover(
      lacksPayload ? payloadKey(payload) : queuedKey(rows.prefix, position),
      isNeeded,
    )
  }

  #add(digest: string, length: number): SharedPayload {
    const { lossCount } = this.#writer.recovery
    const payload = { digest, length, referenceCount: 0, lossCount }
    this.#byDigest.set(digest, payload)
    return payload
  }

  #deleteIfUnused(payload: SharedPayload): void {
    if (payload.referenceCount > 0) return
    this.#byDigest.delete(payload.digest)
    this.#reader.evict(payload)
    const key = payloadKey(payload)
    this.#writer.deleteLazily(key, key)
  }
}
