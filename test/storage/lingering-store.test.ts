import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CoalescingPolicy } from '../../core/coalescing-policy.ts'
import type { Store, StoreOperation } from '../../core/ports/storage/store.ts'
import { LingeringStore } from '../../src/storage/lingering-store.ts'
import { PacedStore } from '../../src/storage/paced-store.ts'
import { SimStore, type SimDisk } from '../support/simulated/sim-store.ts'

function putNew(key: string): StoreOperation {
  return { type: 'put', key, value: new Uint8Array(1), isNew: true }
}

/** Returns a store that has just committed the row `first`, so that it is not idle. */
async function open(clock = new VirtualClock()) {
  const disk: SimDisk = new Map()
  const underlying = new SimStore({ clock, disk })
  const store = new LingeringStore(underlying, clock)
  store.append([putNew('first')])
  assert.equal(underlying.appended, 1, 'the first write to an idle store waited')
  await clock.advance(10)
  return { clock, disk, underlying, store }
}

describe('LingeringStore', () => {
  it('combines a steady stream of writes, and delays none by more than 3 ms', async () => {
    const { clock, underlying, store } = await open()
    for (let i = 0; i < 600; i++) {
      store.append([putNew(`k${i}`)])
      await clock.advance(0.5)
      // The simulated disk takes another millisecond.
      assert.ok(store.appended - store.committed <= 8)
    }
    assert.ok(underlying.appended <= 121, `${underlying.appended} writes`)
  })

  it('holds a write for two turns while the node coalesces its input', async () => {
    const clock = new VirtualClock()
    const coalescing = new CoalescingPolicy({ now: () => clock.now(), idleMs: () => 0 })
    const { underlying, store } = await open(Object.assign(clock, { coalescing }))
    coalescing.turnMs = 2.25
    store.append([putNew('a')])
    await clock.advance(4.4)
    assert.equal(underlying.appended, 1)
    await clock.advance(0.2)
    assert.equal(underlying.appended, 2)
  })

  it('hardly slows a writer that waits for each commit', async () => {
    const writesPerSecond = async (clock: VirtualClock, store: Store): Promise<number> => {
      store.onCommitted(upTo => clock.schedule(0.5, () => store.append([putNew(`k${upTo}`)])))
      store.append([putNew('a')])
      await clock.advance(1000)
      return store.committed
    }
    const { clock, store } = await open()
    const lingering = await writesPerSecond(clock, store)
    assert.ok(lingering >= 0.98 * (await writesPerSecond(clock, new SimStore({ clock, disk: new Map() }))))
  })

  it('commits a new row without writing it if it is deleted lazily while it waits', async () => {
    const { clock, underlying, store } = await open()
    const sequence = store.append([putNew('a')])
    store.deleteLazily('a', 'client')
    await clock.advance(0.1)
    assert.equal(store.committed, sequence)
    await clock.advance(1000)
    assert.equal(underlying.appended, 1)
  })

  it('does not commit a row that was moved to another key before that key is on disk', async () => {
    const { clock, disk, store } = await open()
    const seen: boolean[] = []
    store.onCommitted(() => seen.push(disk.has('b')))
    store.append([putNew('a')])
    store.append([{ type: 'del', key: 'a' }, putNew('b')])
    await clock.advance(10)
    assert.deepEqual(seen, [true])
  })

  it('writes a lazy update with the next batch or after 50 ms, and never over a later change', async () => {
    const { clock, disk, underlying, store } = await open()
    store.updateLazily('first', Uint8Array.of(1))
    await clock.advance(20)
    store.append([putNew('a')])
    await clock.advance(10)
    assert.deepEqual([disk.get('first')?.[0], underlying.appended], [1, 2])
    store.updateLazily('first', Uint8Array.of(2))
    await clock.advance(55)
    assert.equal(disk.get('first')?.[0], 2)
    store.updateLazily('first', Uint8Array.of(3))
    store.append([{ type: 'del', key: 'first' }])
    await clock.advance(100)
    assert.equal(disk.has('first'), false)
  })

  it('writes a lazy delete with the next batch, or alone after 50 ms', async () => {
    const { clock, disk, underlying, store } = await open()
    store.deleteLazily('first', 'client')
    await clock.advance(20)
    store.append([putNew('a')])
    await clock.advance(10)
    assert.deepEqual([[...disk.keys()], underlying.appended], [['a'], 2])
    store.deleteLazily('a', 'client')
    await clock.advance(55)
    assert.equal(disk.size, 0)
  })

  it('deletes a stored row whose key was reused while its first delete was pending', async () => {
    const { clock, disk, store } = await open()
    store.deleteLazily('first', 'client')
    store.append([putNew('first')])
    store.deleteLazily('first', 'client')
    await clock.advance(100)
    assert.equal(disk.size, 0)
  })

  it('writes a deferrable batch after 50 ms, and commits it only then', async () => {
    const { clock, disk, store } = await open()
    const sequence = store.append([{ ...putNew('a'), isDeferrable: true }])
    await clock.advance(45)
    assert.deepEqual([disk.has('a'), store.committed], [false, sequence - 1])
    await clock.advance(10)
    assert.deepEqual([disk.has('a'), store.committed], [true, sequence])
  })

  it('does not let a deferrable batch delay a later one, even if that is cancelled', async () => {
    const { clock, disk, store } = await open()
    store.append([{ ...putNew('a'), isDeferrable: true }])
    const sequence = store.append([putNew('b')])
    store.deleteLazily('b', 'client')
    await clock.advance(1)
    assert.equal(store.committed, sequence - 2)
    await clock.advance(4)
    assert.deepEqual([[...disk.keys()], store.committed], [['first', 'a'], sequence])
  })

  for (const method of ['flush', 'close'] as const)
    it(`writes lazy deletes on ${method}`, async () => {
      const { clock, disk, store } = await open()
      const paced = new PacedStore(store)
      paced.deleteLazily('first', 'client')
      const size = paced[method]().then(() => disk.size)
      await clock.advance(100)
      assert.equal(await size, 0)
    })

  it('leaves, for a crash at any time, every committed message from the oldest stored or unacknowledged one on', () => {
    const step = fc.tuple(fc.boolean(), fc.nat(2), fc.constantFrom(0, 0, 0.3, 1, 1, 3, 60))
    const steps = fc.array(step, { maxLength: 80, size: 'max' })
    return fc.assert(
      fc.property(steps, fc.constantFrom(2, 1000), async (steps, operations) => {
        const { clock, disk, store: lingering } = await open()
        const store = new PacedStore(lingering, { operations, bytes: Infinity })
        const queues = ['a', 'b', 'c'].map(name => ({ name, sequences: [] as number[], acknowledged: 0 }))
        const missing: string[] = []
        store.onCommitted(upTo => {
          for (const { name, sequences, acknowledged } of queues)
            for (const [i, sequence] of sequences.entries()) {
              const isNeeded = sequence <= upTo && (i >= acknowledged || disk.has(`${name}${i - 1}`))
              if (isNeeded && !disk.has(`${name}${i}`)) missing.push(`${name}${i}`)
            }
        })
        for (const [isPut, index, pauseMs] of steps) {
          const queue = queues[index] as (typeof queues)[number]
          const { name, sequences } = queue
          if (isPut) sequences.push(store.append([putNew(`${name}${sequences.length}`)]))
          else if (queue.acknowledged < sequences.length)
            store.deleteLazily(`${name}${queue.acknowledged++}`, name)
          if (pauseMs > 0) await clock.advance(pauseMs)
        }
        await clock.advance(1000)
        const left = queues.reduce((sum, queue) => sum + queue.sequences.length - queue.acknowledged, 1)
        assert.deepEqual([missing, store.committed, disk.size], [[], store.appended, left])
      }),
      { seed: 1, numRuns: 300 },
    )
  })
})
