import assert from 'node:assert/strict'
import { compressionsAlgorithms, createRecordsBatch, type MessageRecord } from '@platformatic/kafka'
import { entriesOf } from '../../../src/connectors/sinks/kafka-batches.ts'
import { decompress } from '../../../src/connectors/sinks/kafka-decompression.ts'

const MIB = 1024 * 1024

function batchOf(
  firstOffset: bigint,
  values: string[],
  options = {},
  record: Partial<MessageRecord> = {},
): Buffer {
  const { buffer } = createRecordsBatch(
    values.map(value => ({ topic: 't', value: Buffer.from(value), ...record })),
    options,
  )
  buffer.writeBigInt64BE(firstOffset)
  return buffer
}

async function read(batches: Buffer, from = 0n): Promise<string[]> {
  const entries: string[] = []
  for await (const { offset, record, fault } of entriesOf({ batches, aborted: [] }, from, MIB))
    entries.push(`${offset} ${fault ?? String(record?.value)}`)
  return entries
}

describe('Kafka record batches', function () {
  this.timeout(30_000)

  for (const compression of ['none', 'gzip', 'snappy', 'lz4', 'zstd']) {
    it(`report an oversized record and keep its neighbours, with compression ${compression}`, async () => {
      const long = 'x'.repeat(MIB / 2)
      const entries = await read(batchOf(7n, ['a', 'x'.repeat(5 * MIB), long, 'b'], { compression }))
      assert.match(entries[1]!, /^8 its \d+ bytes exceed/)
      assert.deepEqual(entries.toSpliced(1, 1), ['7 a', `9 ${long}`, '10 b'])
    })
  }

  for (const compression of ['gzip', 'lz4', 'zstd'] as const) {
    it(`are decompressed in bounded chunks with ${compression}`, async () => {
      const codec = compressionsAlgorithms[compression]
      const chunks = decompress(codec.bitmask, codec.compressSync(Buffer.alloc(16 * MIB)))
      const sizes: number[] = []
      for await (const { length } of chunks) sizes.push(length)
      assert.ok(Math.max(...sizes) <= 4 * MIB)
      assert.equal(
        sizes.reduce((sum, size) => sum + size),
        16 * MIB,
      )
    })
  }

  it('are read from the requested offset up to a batch that the fetch has cut off', async () => {
    const batches = Buffer.concat([batchOf(0n, ['a', 'b']), batchOf(5n, ['c']), batchOf(6n, ['d'])])
    assert.deepEqual(await read(batches.subarray(0, -1), 1n), ['1 b', '5 c'])
  })

  it('report a record with too many headers', async () => {
    const headers = new Map(Array.from({ length: 10_001 }, () => [Buffer.from('a'), Buffer.from('b')]))
    assert.deepEqual(await read(batchOf(0n, ['a'], {}, { headers })), ['0 it has more than 10000 headers'])
  })

  it('are refused if their checksum is wrong', async () => {
    const batch = batchOf(0n, ['open'])
    batch.write('shut', batch.indexOf('open'))
    await assert.rejects(read(batch), /wrong checksum/)
  })
})
