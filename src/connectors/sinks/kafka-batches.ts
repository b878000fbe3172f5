/** Decodes fetched record batches (Kafka's message format 2) one record at a time, so that memory does not depend on their compression. */
import * as kafka from '@platformatic/kafka'
import type { SourceRecord } from '../mapping/source-mapping.ts'
import { decompress } from './kafka-decompression.ts'
import type { FetchedPartition } from './kafka-fetch.ts'

/** Where the fields of a batch begin. */
const field = {
  length: 8,
  leaderEpoch: 12,
  magic: 16,
  crc: 17,
  attributes: 21,
  lastOffsetDelta: 23,
  producerId: 43,
  count: 57,
  records: 61,
}
/** The largest size of a record's length, attributes, timestamp and offset. */
const RECORD_HEAD_BYTES = 21
/** Estimated memory of a decoded header, in addition to its contents. */
const HEADER_BYTES = 250
const HEADERS_MAX = 10_000

/** An offset of a partition. Without `record` and `fault` it has nothing to publish, as after compaction or an aborted transaction. */
export interface LogEntry {
  readonly offset: bigint
  readonly leaderEpoch: number
  readonly record?: Omit<SourceRecord, 'topic'>
  /** The estimated memory of `record`. */
  readonly byteCount?: number
  /** Why the record was not decoded. */
  readonly fault?: string
}

/** Yields the committed records from offset `from` on, and the last offset of every batch. Throws if a batch is corrupt. */
export async function* entriesOf(
  { batches, aborted }: Pick<FetchedPartition, 'batches' | 'aborted'>,
  from: bigint,
  recordBytesMax: number,
): AsyncGenerator<LogEntry> {
  const laterAborts = aborted.toSorted((a, b) => Number(b.firstOffset - a.firstOffset))
  const abortingProducers = new Set<bigint>()
  let next = from
  for (const batch of split(batches)) {
    const attributes = batch.readInt16BE(field.attributes)
    const producerId = batch.readBigInt64BE(field.producerId)
    const lastOffset = batch.readBigInt64BE(0) + BigInt(batch.readInt32BE(field.lastOffsetDelta))
    while ((laterAborts.at(-1)?.firstOffset ?? Infinity) <= lastOffset)
      abortingProducers.add(laterAborts.pop()!.producerId)
    const isAborted = (attributes & kafka.IS_TRANSACTIONAL) !== 0 && abortingProducers.has(producerId)
    // A control batch ends its producer's transaction.
    if (attributes & kafka.IS_CONTROL) abortingProducers.delete(producerId)
    else if (!isAborted) {
      for await (const entry of recordsOf(batch, recordBytesMax)) {
        if (entry.offset < next) continue
        next = entry.offset + 1n
        yield entry
      }
    }
    if (next <= lastOffset) yield { offset: lastOffset, leaderEpoch: batch.readInt32BE(field.leaderEpoch) }
  }
}

/** Kafka may cut off the last batch at the fetch's size limit. The next fetch then begins with that batch. */
function* split(bytes: Buffer): Iterable<Buffer> {
  for (let start = 0; start + kafka.BATCH_HEAD <= bytes.length;) {
    const end = start + kafka.BATCH_HEAD + bytes.readUInt32BE(start + field.length)
    if (end > bytes.length) return
    const batch = bytes.subarray(start, end)
    if (batch[field.magic] !== 2)
      throw new Error('a batch is not in the message format of Kafka 0.11 or later')
    if (kafka.crc32c(batch.subarray(field.attributes)) !== batch.readUInt32BE(field.crc))
      throw new Error('a batch has a wrong checksum')
    yield batch
    start = end
  }
}

async function* recordsOf(batch: Buffer, recordBytesMax: number): AsyncGenerator<LogEntry> {
  const firstOffset = batch.readBigInt64BE(0)
  const leaderEpoch = batch.readInt32BE(field.leaderEpoch)
  const chunks = decompress(
    batch.readInt16BE(field.attributes) & kafka.IS_COMPRESSED,
    batch.subarray(field.records),
  )
  const input = new ChunkedInput(chunks)
  try {
    for (let left = batch.readInt32BE(field.count); left > 0; left--) {
      const head = kafka.Reader.from(await input.peek(RECORD_HEAD_BYTES))
      const byteCount = head.readVarInt() + head.position
      head.readInt8() // attributes
      head.readVarInt64() // timestamp
      const offset = firstOffset + BigInt(head.readVarInt())
      const content =
        byteCount > recordBytesMax
          ? { fault: `its ${byteCount} bytes exceed the maximum of 16 MiB` }
          : decodeRecord((await input.peek(byteCount)).subarray(head.position))
      await input.skip(byteCount)
      yield { offset, leaderEpoch, ...content }
    }
  } finally {
    await chunks.return(undefined)
  }
}

function decodeRecord(bytes: Buffer): Pick<LogEntry, 'record' | 'byteCount' | 'fault'> {
  const reader = kafka.Reader.from(bytes)
  const readBytes = (): Buffer | undefined => reader.readVarIntBytes() ?? undefined
  const [key, value, headerCount] = [readBytes(), readBytes(), reader.readVarInt()]
  if (headerCount > HEADERS_MAX) return { fault: `it has more than ${HEADERS_MAX} headers` }
  const headers = new Map<Buffer, Buffer | undefined>()
  for (let i = 0; i < headerCount; i++) headers.set(readBytes() ?? Buffer.alloc(0), readBytes())
  return { record: { key, value, headers }, byteCount: bytes.length + headerCount * HEADER_BYTES }
}

class ChunkedInput {
  readonly #chunks: AsyncIterator<Buffer, undefined>
  #unread: Buffer = Buffer.alloc(0)

  constructor(chunks: AsyncIterator<Buffer, undefined>) {
    this.#chunks = chunks
  }

  /** Returns the next bytes without consuming them; fewer at the end of the input. */
  async peek(byteCount: number): Promise<Buffer> {
    const parts = [this.#unread]
    for (let length = this.#unread.length; length < byteCount;) {
      const { value: chunk } = await this.#chunks.next()
      if (chunk === undefined) break
      parts.push(chunk)
      length += chunk.length
    }
    if (parts.length > 1) this.#unread = Buffer.concat(parts)
    return this.#unread.subarray(0, byteCount)
  }

  async skip(byteCount: number): Promise<void> {
    let left = byteCount
    while (left > this.#unread.length) {
      left -= this.#unread.length
      const { value: chunk } = await this.#chunks.next()
      if (chunk === undefined) throw new Error('a batch ends inside a record')
      this.#unread = chunk
    }
    this.#unread = this.#unread.subarray(left)
  }
}
