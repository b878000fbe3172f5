import assert from 'node:assert/strict'
import type { StoreOperation } from '../../core/ports/storage/store.ts'
import { WriteCoalescer } from '../../src/storage/write-coalescer.ts'

const put = (key: string, byte = 0, isNew = false): StoreOperation => ({
  type: 'put',
  key,
  value: Uint8Array.of(byte),
  isNew,
})
const del = (key: string): StoreOperation => ({ type: 'del', key })
const distinct = Array.from({ length: 100 }, (_, index) => put(`key-${index}`))
const repeated = Array.from({ length: 100 }, (_, index) => put('key', index))

describe('WriteCoalescer', () => {
  it('keeps the last operation on each key', () => {
    const operations = [put('a', 1), put('b'), put('a', 2), del('b')]
    assert.deepEqual(new WriteCoalescer().coalesce(operations), [put('a', 2), del('b')])
  })

  it('keeps nothing for a key that is put as new, replaced and deleted', () => {
    assert.deepEqual(new WriteCoalescer().coalesce([put('a', 1, true), put('a', 2), del('a')]), [])
  })

  it('keeps the deletion of a key that is deleted, put as new and deleted again', () => {
    assert.deepEqual(new WriteCoalescer().coalesce([del('a'), put('a', 1, true), del('a')]), [del('a')])
  })

  it('coalesces consecutive large groups that overwrite their keys', () => {
    const coalescer = new WriteCoalescer()
    for (let group = 0; group < 3; group++) assert.deepEqual(coalescer.coalesce(repeated), [put('key', 99)])
  })

  describe('after a large group with distinct keys', () => {
    let coalescer: WriteCoalescer

    beforeEach(() => {
      coalescer = new WriteCoalescer()
      coalescer.coalesce(distinct)
    })

    it('returns the next 31 large groups unchanged, and then coalesces again', () => {
      for (let group = 0; group < 31; group++) assert.equal(coalescer.coalesce(repeated), repeated)
      assert.equal(coalescer.coalesce(repeated).length, 1)
    })

    it('still coalesces a small group', () => {
      assert.deepEqual(coalescer.coalesce([put('a', 1), put('a', 2)]), [put('a', 2)])
    })
  })
})
