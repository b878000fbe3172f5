import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { StoreOperation } from '../../core/ports/storage/store.ts'
import { PacedStore, type WriteBudget } from '../../src/storage/paced-store.ts'
import { SimStore, type SimDisk } from '../support/simulated/sim-store.ts'

function put(key: string, byteCount = 1): StoreOperation {
  return { type: 'put', key, value: new Uint8Array(byteCount) }
}

function open(budget: Partial<WriteBudget>) {
  const clock = new VirtualClock()
  const disk: SimDisk = new Map()
  const store = new PacedStore(new SimStore({ clock, disk }), {
    operations: Infinity,
    bytes: Infinity,
    ...budget,
  })
  const commits: number[] = []
  store.onCommitted(upTo => commits.push(upTo))
  return { clock, disk, store, commits }
}

describe('PacedStore', () => {
  it('splits a burst of single-operation batches into commits of at most the budgeted number of operations', async () => {
    const { clock, disk, store, commits } = open({ operations: 4 })
    for (let i = 1; i <= 10; i++) assert.equal(store.append([put(`k${i}`)]), i)
    await clock.advance(10)
    assert.deepEqual([commits, disk.size], [[4, 8, 10], 10])
  })

  it('never splits a batch', async () => {
    const { clock, store, commits } = open({ operations: 2 })
    store.append([put('a'), put('b'), put('c')])
    store.append([put('d')])
    await clock.advance(10)
    assert.deepEqual(commits, [1, 2])
  })

  it('defers building lazy batches, so that few are uncommitted at a time under a small byte budget', async () => {
    const { clock, store } = open({ bytes: 1000 })
    let built = 0
    let mostUncommitted = 0
    for (let i = 0; i < 100; i++) {
      store.appendLazily(() => {
        mostUncommitted = Math.max(mostUncommitted, ++built - store.committed)
        return [put(`k${i}`, 500)]
      })
    }
    await clock.advance(100)
    assert.deepEqual([store.committed, mostUncommitted], [100, 4])
  })

  it('applies a later delete after a put that is still in the backlog', async () => {
    const { clock, disk, store } = open({ operations: 1 })
    store.append([put('a')])
    store.appendLazily(() => [put('b')])
    store.append([{ type: 'del', key: 'b' }])
    await clock.advance(10)
    assert.deepEqual([...disk.keys()], ['a'])
  })

  it('continues the sequence numbers of an underlying store that already has writes', async () => {
    const clock = new VirtualClock()
    const earlier = new SimStore({ clock, disk: new Map() })
    earlier.append([put('a')])
    const store = new PacedStore(earlier)
    assert.equal(store.append([put('b')]), 2)
    await clock.advance(10)
    assert.equal(store.committed, 2)
  })
})
