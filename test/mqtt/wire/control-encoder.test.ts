import assert from 'node:assert/strict'
import { generate } from 'mqtt-packet'
import { encodeSuback, encodeUnsuback, subackBytes } from '../../../src/mqtt/wire/control-encoder.ts'

/** Includes the counts at which the Remaining Length grows by a byte. */
const FILTER_COUNTS = [1, 2, 124, 125, 126, 16_380, 16_381, 16_382]
const CODES = [0, 1, 2, 0x80, 0x87, 0x97]

describe('SUBACK and UNSUBACK', () => {
  for (const protocolVersion of [3, 4, 5] as const) {
    it(`are encoded like those of mqtt-packet at protocol level ${protocolVersion}`, () => {
      for (const count of FILTER_COUNTS) {
        const messageId = 65_536 - count
        const codes = Array.from({ length: count }, (_, i) => CODES[i % CODES.length]!)
        const granted = codes.map(code => (protocolVersion < 5 && code > 2 ? 0x80 : code))
        const suback = generate({ cmd: 'suback', messageId, granted }, { protocolVersion })
        const unsuback = generate({ cmd: 'unsuback', messageId, granted }, { protocolVersion })
        assert.deepEqual(Buffer.from(encodeSuback(protocolVersion, messageId, codes)), suback)
        assert.deepEqual(Buffer.from(encodeUnsuback(protocolVersion, messageId, codes)), unsuback)
        if (protocolVersion === 5) assert.equal(subackBytes(count), suback.length)
      }
    })
  }
})
