import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { ByteReader } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'

describe('ByteWriter and ByteReader', () => {
  const readRow = (reader: ByteReader): unknown[] => [reader.uint64(), reader.text(), reader.double()]
  const readText = (...bytes: number[]): string | undefined =>
    new ByteReader(Uint8Array.from(bytes)).readAll(reader => reader.text(1))

  it('round-trip values while the buffer grows, and reject truncated or trailing bytes', async () => {
    const row = fc.tuple(fc.maxSafeNat(), fc.string({ unit: 'binary' }), fc.double())
    await fc.assert(
      fc.property(fc.array(row, { minLength: 1 }), rows => {
        const writer = new ByteWriter(1)
        for (const [integer, text, double] of rows) writer.uint64(integer).text(text).double(double)
        const read = (bytes: Uint8Array): unknown =>
          new ByteReader(bytes).readAll(reader => reader.list(readRow, rows.length))
        assert.deepEqual(read(writer.bytes()), rows)
        assert.equal(read(writer.bytes().subarray(0, -1)), undefined)
        assert.equal(read(writer.uint8(0).bytes()), undefined)
      }),
    )
  })

  it('reject invalid UTF-8, but keep U+FFFD and a byte order mark', () => {
    assert.equal(readText(3, 0xf0, 0x9f, 0x98), undefined)
    assert.equal(readText(6, 0xef, 0xbb, 0xbf, 0xef, 0xbf, 0xbd), '\ufeff\ufffd')
  })

  it('refuse to write a string whose length does not fit its prefix', () => {
    assert.throws(() => new ByteWriter().text('é'.repeat(128), 1), RangeError)
  })
})
