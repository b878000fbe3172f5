import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { decodeHello, encodeHello, encodeReady, isReady } from '../../src/mesh/hello-codec.ts'

const hello = fc.record(
  {
    wireVersion: fc.nat(255),
    linkId: fc.stringMatching(/^[0-9a-f]{16}$/),
    incarnation: fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
    cluster: fc.string({ maxLength: 60 }),
    nodeId: fc.stringMatching(/^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/),
    features: fc.nat(0xff_ffff),
  },
  { noNullPrototype: true },
)

describe('the codec for the handshake between nodes (hello and ready frames)', () => {
  it('round-trips a hello', async () => {
    await fc.assert(fc.property(hello, hello => assert.deepEqual(decodeHello(encodeHello(hello)), hello)))
  })

  it('rejects a hello that is truncated before its features, and does not throw on random bytes', async () => {
    await fc.assert(
      fc.property(hello, fc.nat(), (hello, at) => {
        const frame = encodeHello(hello)
        assert.equal(decodeHello(frame.subarray(0, at % (frame.length - 3))), undefined)
      }),
    )
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 100 }), bytes => void decodeHello(bytes)))
  })

  it('decodes a hello of an older version, with one features byte or none', async () => {
    await fc.assert(
      fc.property(hello, hello => {
        const frame = encodeHello(hello)
        assert.deepEqual(decodeHello(frame.subarray(0, -1)), { ...hello, features: hello.features & 0xffff })
        assert.deepEqual(decodeHello(frame.subarray(0, -2)), { ...hello, features: hello.features & 0xff })
        assert.deepEqual(decodeHello(frame.subarray(0, -3)), { ...hello, features: 0 })
      }),
    )
  })

  it('does not confuse hello and ready frames', async () => {
    assert.equal(decodeHello(encodeReady()), undefined)
    assert.ok(isReady(encodeReady()))
    await fc.assert(fc.property(hello, hello => assert.equal(isReady(encodeHello(hello)), false)))
  })
})
