/**
 * An encoder for Produce requests that is faster than the Kafka client's, which allocates about 20 buffers per record and took half of the
 * sink's CPU time. Both write the same bytes.
 */
import * as kafka from '@platformatic/kafka'
import * as kafkaApis from '@platformatic/kafka/apis'
import { Writer, type CreateRecordsBatchOptions, type MessageRecord } from '@platformatic/kafka'

type Options = Partial<CreateRecordsBatchOptions>
/** The producer has assigned a partition to each record, and the sink sets the other fields. */
type KafkaRecord = Required<MessageRecord>

/** These versions of the Produce API share one request format. Older brokers get the client's encoder. */
export const ENCODED_VERSIONS = [9, 10, 11]
const MAGIC = 2

/** Encodes a request without a transaction, for records of one topic. */
export function encodeRequest(
  acks: number,
  timeoutMs: number,
  records: KafkaRecord[],
  options: Options,
): Writer | Promise<Writer> {
  // Use the client's encoder for gzip: it compresses in the thread pool, without blocking the event loop.
  if (options.compression === 'gzip')
    return kafkaApis.produceV11.createRequestAsync(acks, timeoutMs, records, options)
  const partitions = [...Map.groupBy(records, ({ partition }) => partition)].sort(([a], [b]) => a - b)
  return Writer.create()
    .appendString(null)
    .appendInt16(acks)
    .appendInt32(timeoutMs)
    .appendArray(records.slice(0, 1), (writer, { topic }) =>
      writer.appendString(topic).appendArray(partitions, (_, [partition, own]) => {
        const batch = encodeBatch(own, options.sequences?.get(`${topic}:${partition}`) ?? 0, options)
        writer
          .appendInt32(partition)
          .appendUnsignedVarInt(batch.length + 1)
          .appendFrom(batch)
      }),
    )
    .appendTaggedFields()
}

function encodeBatch(records: KafkaRecord[], sequence: number, options: Options): Writer {
  const { compressSync, bitmask } = kafka.compressionsAlgorithms[options.compression ?? 'none']
  const times = records.map(({ timestamp }) => Number(timestamp))
  const [firstMs = 0] = times
  const deltasMs = times.map(ms => ms - firstMs)
  const checked = Writer.create()
    .appendInt16(bitmask)
    .appendInt32(records.length - 1)
    .appendInt64(BigInt(firstMs))
    .appendInt64(BigInt(Math.max(...times)))
    .appendInt64(options.producerId ?? -1n)
    .appendInt16(options.producerEpoch ?? 0)
    .appendInt32(sequence)
    .appendInt32(records.length)
    .append(compressSync(encodeRecords(records, deltasMs)))
  const leaderEpoch = 0
  const batch = Writer.create()
    .appendInt32(leaderEpoch)
    .appendInt8(MAGIC)
    .appendUnsignedInt32(kafka.crc32c(checked.dynamicBuffer))
    .appendFrom(checked)
  const baseOffset = 0n
  return Writer.create().appendInt64(baseOffset).appendInt32(batch.length).appendFrom(batch)
}

function encodeRecords(records: KafkaRecord[], deltasMs: number[]): Buffer {
  const sizes = records.map(({ key, value, headers }, index) => {
    let size = 1 + varintSize(deltasMs[index] as number) + varintSize(index) + varintSize(headers.size)
    headers.forEach((text, name) => (size += fieldSize(name) + fieldSize(text)))
    return size + fieldSize(key) + fieldSize(value)
  })
  const bytes = Buffer.allocUnsafe(sizes.reduce((sum, size) => sum + varintSize(size) + size, 0))
  let at = 0
  const writeVarint = (value: number): void => {
    let rest = zigzag(value)
    for (; rest >= 128; rest = Math.floor(rest / 128)) bytes[at++] = 128 + (rest % 128)
    bytes[at++] = rest
  }
  const writeField = (field: Buffer): void => {
    writeVarint(field.length)
    bytes.set(field, at)
    at += field.length
  }
  for (const [index, { key, value, headers }] of records.entries()) {
    writeVarint(sizes[index] as number)
    bytes[at++] = 0 // attributes
    writeVarint(deltasMs[index] as number)
    writeVarint(index)
    writeField(key)
    writeField(value)
    writeVarint(headers.size)
    for (const [name, text] of headers) {
      writeField(name)
      writeField(text)
    }
  }
  return bytes
}

function fieldSize({ length }: Buffer): number {
  return varintSize(length) + length
}

function varintSize(value: number): number {
  let size = 1
  for (let rest = zigzag(value); rest >= 128; rest = Math.floor(rest / 128)) size++
  return size
}

/** Avoids bitwise operators, because a time difference can exceed 32 bits. */
function zigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value
}
