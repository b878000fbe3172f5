import assert from 'node:assert/strict'
import { isIP } from 'node:net'
import * as fc from 'fast-check'
import { parseProxyHeader } from '../../src/listeners/proxy-header.ts'

const RUNS = { seed: 1, numRuns: 2000 }
const SIGNATURE = Buffer.from('\r\n\r\n\0\r\nQUIT\n')

const port = fc.nat(0xffff)
const bytes = (length: number): fc.Arbitrary<Buffer> =>
  fc.uint8Array({ minLength: length, maxLength: length }).map(array => Buffer.from(array))

function binary(command: number, family: number, body: Uint8Array): Buffer {
  const header = Buffer.concat([SIGNATURE, Buffer.of(command, family, 0, 0), body])
  header.writeUInt16BE(body.length, 14)
  return header
}

const valid = fc.oneof(
  fc.tuple(fc.ipV4(), port).map(([ip, from]) => Buffer.from(`PROXY TCP4 ${ip} 10.0.0.1 ${from} 1883\r\n`)),
  fc.tuple(fc.ipV6(), port).map(([ip, from]) => Buffer.from(`PROXY TCP6 ${ip} ::1 ${from} 1883\r\n`)),
  fc.uint8Array({ minLength: 12, maxLength: 40 }).map(body => binary(0x21, 0x11, body)),
  fc.uint8Array({ minLength: 36, maxLength: 60 }).map(body => binary(0x21, 0x21, body)),
)
const field = fc.oneof(fc.ipV4(), fc.ipV6(), fc.nat(99_999).map(String), fc.string())
const family = fc.constantFrom('TCP4', 'TCP6', 'TCP0', 'UNKNOWN', '')
const anyInput = fc.oneof(
  fc.uint8Array().map(array => Buffer.from(array)),
  fc.tuple(family, field, field, field, field).map(fields => Buffer.from(`PROXY ${fields.join(' ')}\r\n`)),
  fc
    .tuple(
      fc.constantFrom(0x20, 0x21, 0x22),
      fc.constantFrom(0, 0x11, 0x21, 0x31),
      fc.uint8Array({ size: 'medium' }),
    )
    .map(parts => binary(...parts)),
  fc
    .tuple(valid, fc.nat(), fc.nat(255))
    .map(([header, at, byte]) => Buffer.from(header.with(at % header.length, byte))),
)

describe('parseProxyHeader', () => {
  it('returns a valid header or an error message for any input, after at most 65,551 more bytes', async () => {
    const property = fc.property(anyInput, input => {
      let found = parseProxyHeader(input)
      if (found === undefined)
        found = parseProxyHeader((input = Buffer.concat([input, Buffer.alloc(16 + 0xffff)])))
      assert.ok(found !== undefined)
      if (typeof found === 'string') return assert.match(found, /PROXY header/)
      assert.ok(found.byteCount > 0 && found.byteCount <= input.length)
      if (found.client === undefined) return
      const [, address = '', source] = /^(.*):(\d+)$/.exec(found.client) ?? []
      assert.ok(isIP(address) !== 0 && Number(source) <= 0xffff, found.client)
    })
    await fc.assert(property, RUNS)
  })

  it('waits for the rest of a valid header, then consumes exactly that header', async () => {
    const property = fc.property(valid, fc.nat(), bytes(20), (header, cut, rest) => {
      assert.equal(parseProxyHeader(header.subarray(0, cut % header.length)), undefined)
      const found = parseProxyHeader(Buffer.concat([header, rest]))
      assert.ok(typeof found === 'object' && found.client !== undefined)
      assert.equal(found.byteCount, header.length)
    })
    await fc.assert(property, RUNS)
  })

  it('reports the same IPv6 client address for version 1 and version 2 headers', async () => {
    const property = fc.property(bytes(16), port, (address, from) => {
      const text = address.toString('hex').toUpperCase().match(/.{4}/g)?.join(':')
      const body = Buffer.concat([address, Buffer.alloc(20)])
      body.writeUInt16BE(from, 32)
      const headers = [Buffer.from(`PROXY TCP6 ${text} ::1 ${from} 1883\r\n`), binary(0x21, 0x21, body)]
      const [first, second] = headers.map(parseProxyHeader)
      assert.ok(typeof first === 'object' && typeof second === 'object')
      assert.equal(first.client, second.client)
    })
    await fc.assert(property, RUNS)
  })
})
