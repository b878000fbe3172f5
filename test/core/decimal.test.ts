import assert from 'node:assert/strict'
import { decimal } from '../../core/decimal.ts'

describe('decimal()', () => {
  it('equals String() around every power of ten, up to the largest safe integer', () => {
    const centres = Array.from({ length: 16 }, (_, exponent) => 10 ** exponent)
    for (const centre of [...centres, 2 ** 31, 2 ** 32, Number.MAX_SAFE_INTEGER - 1001])
      for (let value = Math.max(0, centre - 1001); value <= centre + 1001; value++)
        assert.equal(decimal(value), String(value))
  })
})
