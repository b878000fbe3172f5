import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { publisherKeyOf, RetainedOrigins } from '../../../core/retained/retained-origin.ts'

describe('RetainedOrigins', () => {
  const origins = new RetainedOrigins()

  it('produces a positive safe integer that contains the publisher key (a hash of the client id), for any incarnation', async () => {
    await fc.assert(
      fc.property(fc.string({ minLength: 1 }), fc.nat({ max: 2 ** 52 - 1 }), (clientId, incarnation) => {
        const origin = origins.originOf(clientId, incarnation)
        assert(Number.isSafeInteger(origin) && origin > 0)
        assert.equal(publisherKeyOf(origin), origins.keyOf(clientId))
      }),
    )
  })

  it('produces a fixed value for fixed input, because origins are stored and sent between versions', () => {
    assert.equal(origins.originOf('client', 0x1234), 7_767_280_193_819_188)
  })

  it('hashes 100,000 client ids to distinct publisher keys', () => {
    const keys = new Set(Array.from({ length: 100_000 }, (_, i) => origins.keyOf(`client-${i}`)))
    assert.equal(keys.size, 100_000)
  })

  it('identifies no publisher for an empty client id or for an origin that is only an incarnation, as older builds wrote it', () => {
    assert.equal(publisherKeyOf(origins.originOf('', 7)), undefined)
    assert.equal(publisherKeyOf(2 ** 40 + 7), undefined)
  })
})
