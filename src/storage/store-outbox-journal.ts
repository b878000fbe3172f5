import type { NodeId } from '../../core/ids.ts'
import type { OutboxJournal, OutboxRecord } from '../../core/ports/storage/outbox-journal.ts'
import type { KeyRange, StorePage } from '../../core/ports/storage/store.ts'
import { pagesIn, rangeOfPrefix } from '../../core/key-ranges.ts'
import type { JournalWriter } from './journal-writer.ts'
import { writeText, readText } from './publication-codec.ts'
import { allocate, BODY_AT, bodyEnd, corrupt, seal, unseal } from './record-seal.ts'
import { StoreOutboxIndex } from './store-outbox-index.ts'

/*
 * outbox/<node>/<position>: body: expires at (8, double; 0 = never), publisher (its length (2), then UTF-8; since version 4),
 * frame (the rest). Positions have 16 decimal digits, so that keys sort by position; a node id has no `/`.
 */

export const OUTBOX_PREFIX = 'outbox/'
const KEY = /^outbox\/([^/]+)\/([0-9]{16})$/
const POSITION_DIGITS = 16
const EXPIRY_BYTES = 8
const LENGTH_BYTES = 2
const FIRST_WITH_PUBLISHER = 4
/** Expired or discarded records are deleted as fast as they are read, so reading pauses at up to twice this many uncommitted deletes. */
const DELETES_PER_MARK = 8192

/** Stores the outboxes (messages spooled for other nodes) in the local store, one row per `OutboxRecord`. */
export class StoreOutboxJournal implements OutboxJournal {
  readonly index: StoreOutboxIndex
  readonly #writer: JournalWriter
  #deleteCount = 0
  /** The sequence of the last delete that completed `DELETES_PER_MARK`, and of the one before, which reads wait for. */
  #marks = { last: 0, due: 0 }

  constructor(writer: JournalWriter) {
    this.index = new StoreOutboxIndex(writer)
    this.#writer = writer
  }

  put(nodeId: NodeId, { position, expiresAtMs, publisher, frame }: OutboxRecord): number {
    const key = keyOf(nodeId, position)
    const publisherBytes = Buffer.byteLength(publisher)
    const bytes = allocate('outbox message', EXPIRY_BYTES + LENGTH_BYTES + publisherBytes + frame.length)
    const publisherAt = bytes.writeDoubleBE(expiresAtMs ?? 0, BODY_AT)
    bytes.set(frame, writeText(bytes, publisherAt, publisher))
    return this.#writer.putNew(key, seal(key, bytes))
  }

  delete(nodeId: NodeId, position: number): number {
    const sequence = this.#writer.delete(keyOf(nodeId, position))
    if (++this.#deleteCount % DELETES_PER_MARK === 0) this.#marks = { last: sequence, due: this.#marks.last }
    return sequence
  }

  async *read(nodeId: NodeId, first: number): AsyncIterable<OutboxRecord> {
    const range = { from: keyOf(nodeId, first), to: keyOf(nodeId, Number.MAX_SAFE_INTEGER) }
    for await (const page of this.#pagesIn(range))
      for (const [key, value] of page) yield decode(key, value).record
  }

  async get(nodeId: NodeId, positions: readonly number[]): Promise<readonly OutboxRecord[]> {
    const keys = positions.map(position => keyOf(nodeId, position))
    const values = await this.#writer.reader.getMany(keys)
    return keys.flatMap((key, index) => {
      const value = values[index]
      return value === undefined ? [] : decode(key, value).record
    })
  }

  recover(nodeId: NodeId, position: number): Promise<boolean> {
    return this.#writer.recovery.recover(keyOf(nodeId, position), () => true)
  }

  async *load(): AsyncIterable<{ readonly nodeId: NodeId; readonly record: OutboxRecord }> {
    await this.index.clear()
    for await (const page of this.#pagesIn(rangeOfPrefix(OUTBOX_PREFIX)))
      for (const [key, value] of page) yield decode(key, value)
  }

  async *#pagesIn(range: KeyRange): AsyncIterable<StorePage> {
    for await (const page of pagesIn(this.#writer.reader, range)) {
      if (this.#writer.committed < this.#marks.due) await this.#writer.flush()
      yield page
    }
  }
}

function keyOf(nodeId: NodeId, position: number): string {
  return `${OUTBOX_PREFIX}${nodeId}/${String(position).padStart(POSITION_DIGITS, '0')}`
}

function decode(key: string, value: Uint8Array): { nodeId: NodeId; record: OutboxRecord } {
  const [, nodeId, position] = KEY.exec(key) ?? []
  if (nodeId === undefined) throw corrupt(key, 'its key is malformed')
  const bytes = unseal(key, value, 'outbox message', EXPIRY_BYTES + LENGTH_BYTES)
  const expiresAtMs = bytes.readDoubleBE(BODY_AT)
  const publisherAt = BODY_AT + EXPIRY_BYTES
  const hasPublisher = bytes.readUInt8(0) >= FIRST_WITH_PUBLISHER
  const [publisher, frameAt] = hasPublisher ? readText(key, bytes, publisherAt) : ['', publisherAt]
  return {
    nodeId,
    record: {
      position: Number(position),
      expiresAtMs: expiresAtMs === 0 ? undefined : expiresAtMs,
      publisher,
      frame: bytes.subarray(frameAt, bodyEnd(bytes)),
    },
  }
}
