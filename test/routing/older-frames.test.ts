import assert from 'node:assert/strict'
import { ByteWriter } from '../../core/byte-writer.ts'
import { decodeDemandQuery } from '../../routing/wire/demand-codec.ts'
import { decodeHold, encodeHold } from '../../routing/wire/hold-codec.ts'

describe('the forward frames of release 0.6.0', () => {
  it('include an ASK_DEMAND without sizes', () => {
    const frame = new ByteWriter().uint8(18).uint64(7).text('g').text('#').uint32(5).text('t').bytes()
    const messages = [{ ticket: 5, topic: 't', packetBytes: 0 }]
    assert.deepEqual(decodeDemandQuery(frame), { id: 7, group: 'g', filter: '#', messages })
  })

  it('include a HOLD without filters', () => {
    const frame = Buffer.from([13, 0, 0, 0, 0, 0, 0, 0, 7])
    assert.deepEqual(decodeHold(frame), { sequence: 7, filters: [] })
    assert.deepEqual(Buffer.from(encodeHold({ sequence: 7, filters: [] })), frame)
  })
})
