import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { loaded, session } from '../contract/session-journal-contract.ts'
import { sessionJournal } from './harnesses.ts'

const id = (number: number) => ({ incarnation: 1, number })

function start() {
  const clock = new VirtualClock()
  const store = new MemoryStore({ clock })
  const journal = sessionJournal(store)
  const add = (clientId: string, number: number): number => {
    const watermarkGroup = journal.watermarks.put(clientId, { watermarks: [id(number)] })
    journal.putSession({ ...session(clientId), watermarkGroup })
    return watermarkGroup
  }
  const reopen = async () => {
    await clock.advance(1)
    const reopened = sessionJournal(store)
    await loaded(reopened)
    return reopened.watermarks
  }
  return { store, journal, add, reopen }
}

describe('StoreWatermarkArchive', () => {
  it('reads a record before and after its commit', async () => {
    const { journal, reopen } = start()
    const gaps = [{ from: 'a', incarnation: 2 ** 41, above: 1, upTo: 2 ** 40 }]
    const record = { watermarks: [id(5)], beyond: [id(7)], gaps }
    const group = journal.watermarks.put('c', record)
    assert.ok(journal.watermarks.mayInclude(group, id(7)))
    assert.deepEqual(journal.watermarks.read('c'), record)
    assert.deepEqual((await reopen()).read('c'), record)
  })

  it('rules out recent messages for sessions that migrated long ago, also after a restart', async () => {
    const { journal, add, reopen } = start()
    const early = add('early', 5)
    for (let index = 0; index < 1100; index++) add(`c${index}`, 6)
    const late = add('late', 9)
    for (const archive of [journal.watermarks, await reopen()]) {
      const included = (group: number) => [5, 9, 10].filter(number => archive.mayInclude(group, id(number)))
      assert.deepEqual([included(early), included(late)], [[5], [5, 9]])
    }
  })

  it('keeps the ceilings of a bounded number of incarnations for a group that never empties', async () => {
    const { journal, add, reopen } = start()
    const group = add('resident', 5)
    for (let round = 1; round <= 3; round++) {
      const watermarks = Array.from({ length: limits.watermarksMax }, (_, index) => ({
        incarnation: round * 10_000 + index,
        number: 1,
      }))
      journal.watermarks.put('visitor', { watermarks })
    }
    const archive = await reopen()
    const included = [10_000, 20_000, 30_000].filter(first =>
      archive.mayInclude(group, { incarnation: first + limits.watermarksMax / 2, number: 1 }),
    )
    assert.deepEqual(included, [20_000, 30_000])
  })

  it('rules out nothing for a group whose ceilings were lost, and adds no session to it', async () => {
    const { store, add, reopen } = start()
    const group = add('c', 5)
    store.append([{ type: 'del', key: `seen-ceilings/${group}` }])
    const archive = await reopen()
    assert.notEqual(archive.put('d', { watermarks: [id(1)] }), group)
    assert.ok(archive.mayInclude(group, id(5)))
  })

  it('deletes the record of a session that a returning one replaces', async () => {
    const { journal, add, reopen } = start()
    add('c', 5)
    journal.beginStaged(session('c'), { nodeId: 'a', token: session('c').token })
    journal.activateStaged(session('c'))
    assert.deepEqual((await reopen()).read('c'), {})
  })
})
