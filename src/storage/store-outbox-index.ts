import { hash } from 'node:crypto'
import type { ClientId, NodeId } from '../../core/ids.ts'
import { pagesIn, rangeOfPrefix } from '../../core/key-ranges.ts'
import type { OutboxIndex } from '../../core/ports/storage/outbox-journal.ts'
import type { JournalWriter } from './journal-writer.ts'

/*
 * outbox-index/<node>/<bucket>/<segment>: for each record, its publisher's tag (4) and its distance from the segment's last position (4).
 * A publisher's bucket and tag are parts of its SHA-256 digest. The segment has 16 decimal digits.
 *
 * These rows have no checksum and are not replicated, because every start rebuilds them from the outboxes.
 */

const PREFIX = 'outbox-index/'
/** A lookup reads one bucket, which is about 150 KB for five million records of many publishers. */
const BUCKETS = 256
const SEGMENT_DIGITS = 16
const ENTRY_BYTES = 8

export class StoreOutboxIndex implements OutboxIndex {
  readonly #writer: JournalWriter
  /** The sequence that commits the newest segment. */
  #lastSequence = 0

  constructor(writer: JournalWriter) {
    this.#writer = writer
  }

  put(nodeId: NodeId, segment: number, positions: Iterable<readonly [ClientId, Iterable<number>]>): void {
    const buckets = new Map<number, number[]>()
    for (const [publisher, ofPublisher] of positions) {
      const { bucket, tag } = hashOf(publisher)
      const fields = buckets.getOrInsertComputed(bucket, () => [])
      for (const position of ofPublisher) fields.push(tag, segment - position)
    }
    for (const [bucket, fields] of buckets) {
      const value = Buffer.allocUnsafe(4 * fields.length)
      for (const [index, field] of fields.entries()) value.writeUInt32BE(field, 4 * index)
      this.#lastSequence = this.#writer.put(keyOf(nodeId, bucket, segment), value)
    }
  }

  delete(nodeId: NodeId, segment: number): void {
    for (let bucket = 0; bucket < BUCKETS; bucket++) this.#writer.delete(keyOf(nodeId, bucket, segment))
  }

  async *find(nodeId: NodeId, publisher: ClientId, lastSegment: number): AsyncIterable<readonly number[]> {
    if (this.#writer.committed < this.#lastSequence) await this.#writer.flush()
    const { bucket, tag } = hashOf(publisher)
    const range = { from: keyOf(nodeId, bucket, 0), to: keyOf(nodeId, bucket, lastSegment + 1) }
    for await (const page of pagesIn(this.#writer.reader, range))
      yield page.flatMap(([key, value]) => positionsIn(Number(key.slice(-SEGMENT_DIGITS)), value, tag))
  }

  /** Deletes the segments of earlier incarnations. */
  async clear(): Promise<void> {
    for await (const page of pagesIn(this.#writer.reader, rangeOfPrefix(PREFIX))) {
      this.#writer.write(page.map(([key]) => ({ type: 'del', key })))
      await this.#writer.flush()
    }
  }
}

function hashOf(publisher: ClientId): { readonly bucket: number; readonly tag: number } {
  const digest = hash('sha256', publisher, 'buffer')
  return { bucket: digest.readUInt8(0) % BUCKETS, tag: digest.readUInt32BE(1) }
}

function keyOf(nodeId: NodeId, bucket: number, segment: number): string {
  return `${PREFIX}${nodeId}/${bucket}/${String(segment).padStart(SEGMENT_DIGITS, '0')}`
}

function positionsIn(segment: number, row: Uint8Array, tag: number): number[] {
  const view = new DataView(row.buffer, row.byteOffset, row.byteLength)
  const positions: number[] = []
  for (let at = 0; at + ENTRY_BYTES <= row.length; at += ENTRY_BYTES)
    if (view.getUint32(at) === tag) positions.push(segment - view.getUint32(at + 4))
  return positions
}
