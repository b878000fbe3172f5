import assert from 'node:assert/strict'
import { compatibilityPartitioner } from '@platformatic/kafka'
import * as fc from 'fast-check'
import { partitionHash } from '../../../src/connectors/sinks/kafka-partitioner.ts'

describe('the partition hash of a Kafka record', () => {
  it('equals the hash of the Kafka client’s Java-compatible partitioner', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300, size: 'max' }), bytes => {
        const key = Buffer.from(bytes)
        assert.equal(partitionHash(key), compatibilityPartitioner({ topic: 'lake' }, key))
      }),
      { numRuns: 1000, examples: [[new Uint8Array(0)], [new Uint8Array(7).fill(0xff)]] },
    )
  })
})
