import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'
import { allocate, BODY_AT, bodyEnd, hasValidChecksum, seal } from '../../src/storage/record-seal.ts'

describe('seal()', () => {
  for (const [name, key] of [
    ['a short', 'key'],
    ['a long', 'k'.repeat(200)],
    ['a non-ASCII', 'clé/🍇'],
  ] as const)
    it(`writes the standard CRC-32 for ${name} key, whatever the checksum's bytes held before`, () => {
      for (let length = 0; length < 300; length++) {
        const record = allocate('will', length)
        for (let i = BODY_AT; i < record.length; i++) record[i] = i * 31 + length
        const end = bodyEnd(record)
        seal(key, record)
        assert.equal(record.readUInt32BE(end), crc32(record.subarray(0, end), crc32(key)))
        assert.equal(hasValidChecksum(key, record), true)
        assert.equal(hasValidChecksum(`${key}x`, record), false)
      }
    })
})
