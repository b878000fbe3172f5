import assert from 'node:assert/strict'
import { BytesColumn, grown } from '../../../routing/retained/columns.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'

describe('columns of the retained index', () => {
  it('grows a large column in place, and keeps its values', () => {
    const large = grown(Float64Array.of(7), 1_000_000)
    large[999_999] = 8
    const larger = grown(large, 2_000_000)
    assert(larger.buffer === large.buffer)
    assert.deepEqual([larger[0], larger[999_999], larger[1_999_999]], [7, 8, 0])
  })

  for (const lengthMax of [1000, 65_535])
    it(`keeps values of up to ${lengthMax} bytes through compactions, in bounded memory`, () => {
      const ROWS = 100
      const random = new SeededRandom(1)
      const column = new BytesColumn()
      const model = new Map<number, Buffer>()
      for (let i = 0; i < 1500; i++) {
        const row = random.uint32() % ROWS
        assert(model.get(row)?.equals(column.copyOf(row)) ?? true)
        const value = Buffer.alloc(random.uint32() % lengthMax, String(i))
        column.set(row, value, 0, value.length)
        model.set(row, value)
        if (i % 7 === 0 && model.delete(row)) column.delete(row)
      }
      const pages = new Set([...model.keys()].map(row => column.bufferOf(row)))
      assert(Buffer.concat([...pages]).length < 4 * ROWS * lengthMax)
      assert.equal(column.byteCount, Buffer.concat([...model.values()]).length)
    })
})
