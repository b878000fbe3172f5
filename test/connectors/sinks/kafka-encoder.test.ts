import assert from 'node:assert/strict'
import { NumericMap } from '@platformatic/kafka'
import { produceV11 } from '@platformatic/kafka/apis'
import * as fc from 'fast-check'
import { encodeRequest } from '../../../src/connectors/sinks/kafka-encoder.ts'

const bytes = fc
  .oneof(fc.uint8Array(), fc.uint8Array({ minLength: 60, maxLength: 70 }))
  .map(array => Buffer.from(array))
const record = fc.record({
  topic: fc.constant('lake'),
  partition: fc.nat(2),
  // Timestamps stay less than 2^31 ms apart, because the Kafka client encodes larger deltas incorrectly.
  timestamp: fc.bigInt(2n ** 41n, 2n ** 41n + 2n ** 31n - 1n),
  key: bytes,
  value: fc.oneof(
    bytes,
    fc.nat(20_000).map(length => Buffer.alloc(length, 'x')),
  ),
  headers: fc.array(fc.tuple(bytes, bytes), { maxLength: 3 }).map(pairs => new Map(pairs)),
})

describe('the encoder of Kafka Produce requests', () => {
  it('writes the same bytes as the Kafka client, with every compression', async () => {
    const sequences = new NumericMap([['lake:1', 70_000]])
    const compressions = fc.constantFrom('none', 'gzip', 'snappy', 'lz4', 'zstd')
    await fc.assert(
      fc.property(fc.array(record, { minLength: 1 }), compressions, async (records, compression) => {
        const options = { compression, sequences, producerId: 7n, producerEpoch: 3 }
        const own = await encodeRequest(-1, 5000, records, options)
        const expected = await produceV11.createRequestAsync(-1, 5000, records, options)
        assert.ok(own.buffer.equals(expected.buffer))
      }),
    )
  })
})
