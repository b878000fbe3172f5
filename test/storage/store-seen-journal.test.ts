import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { JournalWriter } from '../../src/storage/journal-writer.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { allocate, seal } from '../../src/storage/record-seal.ts'
import { StoreSeenJournal } from '../../src/storage/store-seen-journal.ts'

describe('StoreSeenJournal', () => {
  it('loads the incarnations and, in order, the message ids and shared-subscription keys stored for deduplication', async () => {
    const clock = new VirtualClock()
    const store = new MemoryStore({ clock, entries: new Map() })
    const journal = (): StoreSeenJournal => new StoreSeenJournal(new JournalWriter(store))
    assert.deepEqual(await journal().load(), { ids: [], shared: [], incarnations: [] })
    const ids = [
      { incarnation: 2 ** 48 + 1, number: 2, isRelayed: true },
      { incarnation: 3, number: 1, isRelayed: false },
    ]
    const first = journal()
    first.begin(7)
    for (const id of ids) first.remember(id)
    const shared = ['3/1/g/t/ü', '3/1/a much longer name of a group/t/+']
    for (const key of shared) first.rememberShared(key)
    first.begin(2 ** 48 + 9)
    await clock.advance(1)
    assert.deepEqual(await journal().load(), { ids, shared, incarnations: [2 ** 48 + 9, 7] })
  })

  it('reads message ids stored in the format of older releases', async () => {
    const clock = new VirtualClock()
    const key = 'seen/1'
    const record = allocate('seen id', 24)
    for (const [i, number] of [1, 3, 7].entries()) record.writeDoubleBE(number, 2 + 8 * i)
    const store = new MemoryStore({ clock, entries: new Map([[key, seal(key, record)]]) })
    const { ids } = await new StoreSeenJournal(new JournalWriter(store)).load()
    assert.deepEqual(ids, [{ incarnation: 3, number: 7, isRelayed: false }])
  })
})
