import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { Table, TableAppendix } from '../../src/storage/salvage/level-table.ts'

describe('A LevelDB table', () => {
  it('decodes its index only once when it is verified and then scanned', () => {
    const file = new TableAppendix(0)
    file.add([{ key: Buffer.from('key and suffix'), value: Buffer.from('value') }])
    const table = new Table(file.finish())
    assert(table.isIntact)
    const read = mock.method(table, 'read')
    assert.equal(table.indexedBlocks()?.length, 1)
    assert.equal(read.mock.callCount(), 0)
  })
})
