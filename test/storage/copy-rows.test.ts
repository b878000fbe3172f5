import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CheckedStore } from '../../src/storage/integrity/checked-store.ts'
import { copyRows, type FetchRows } from '../../src/storage/integrity/copy-rows.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { allocate, seal } from '../../src/storage/record-seal.ts'

const KEY = 'outbox/b/1'
const ROW = [KEY, seal(KEY, allocate('outbox message', 0))] as const

/** Repairs an empty store from a replica that has one row. */
async function keysAfterRepair({ isCurrent }: { isCurrent: boolean }): Promise<string[]> {
  const clock = new VirtualClock()
  const entries = new Map<string, Uint8Array>()
  const store = new CheckedStore(new MemoryStore({ clock, entries }), () => undefined)
  const fetch: FetchRows = (_range, isContinued) =>
    Promise.resolve({ rows: isContinued ? [] : [ROW], isCurrent, isIntact: true })
  await Promise.all([copyRows(store, fetch, { from: 'outbox/a', to: 'outbox/c' }, true), clock.advance(10)])
  return [...entries.keys()]
}

describe('copyRows', () => {
  it('restores a missing row from an in-sync replica', async () => {
    assert.deepEqual(await keysAfterRepair({ isCurrent: true }), [KEY])
  })

  it('does not restore a missing row from a lagging replica, which may have missed its deletion', async () => {
    assert.deepEqual(await keysAfterRepair({ isCurrent: false }), [])
  })
})
