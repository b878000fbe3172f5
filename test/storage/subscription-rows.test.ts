import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { SubscriptionRecord } from '../../core/ports/storage/session-journal.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { encodeSubscription } from '../../src/storage/session-record-codec.ts'
import { LIST_ENTRIES_MAX } from '../../core/subscription-list.ts'
import { loaded, session, subscription } from '../contract/session-journal-contract.ts'
import { sessionJournal } from './harnesses.ts'

const filters = fc.constantFrom(
  'a',
  'a/+',
  '#',
  '!',
  'ü/😀',
  'ü/😁',
  '$share/g/a',
  'x'.repeat(1200),
  'y'.repeat(1200),
)
const subscriptions: fc.Arbitrary<SubscriptionRecord> = fc.record(
  {
    filter: filters,
    qos: fc.constantFrom(0, 1, 2),
    noLocal: fc.boolean(),
    retainAsPublished: fc.boolean(),
    subscriptionIdentifier: fc.constantFrom(undefined, 1, 268_435_455),
    fromPosition: fc.constantFrom(0, 2 ** 52),
    isLeft: fc.constant(true),
    isRetainedPending: fc.constant(true),
  },
  {
    requiredKeys: ['filter', 'qos', 'noLocal', 'retainAsPublished', 'subscriptionIdentifier'],
    noNullPrototype: true,
  },
)
const steps = fc.oneof(
  { arbitrary: subscriptions, weight: 2 },
  fc.record({ remove: filters }),
  fc.constantFrom('restart', 'restart with lists', 'share', 'convert'),
)

describe('The stored subscriptions of a session', function () {
  this.timeout(60_000)

  it('survive any sequence of changes, conversions and restarts, and are deleted with the session', async () => {
    const property = fc.property(fc.array(steps, { minLength: 20 }), async sequence => {
      const { store, keys, ...lab } = open()
      let { journal } = lab
      const expected = new Map<string, SubscriptionRecord>()
      let source = { size: 0, records: () => [...expected.values()] }
      await keys()
      for (const step of sequence) {
        const before = store.appended
        if (step === 'restart') await loaded((journal = sessionJournal(store)))
        else if (step === 'restart with lists')
          await (journal = sessionJournal(store)).load(() => undefined, Infinity, true)
        else if (step === 'share') journal.shareFilters('c', (source = { ...source, size: expected.size }))
        else if (step === 'convert') journal.convertSubscriptions().next()
        else if ('remove' in step) {
          journal.unshareFilters('c', source)
          journal.deleteSubscription('c', step.remove)
          expected.delete(step.remove)
        } else {
          journal.unshareFilters('c', source)
          journal.putSubscription('c', step)
          expected.set(step.filter, step)
        }
        assert.ok(store.appended <= before + 1, 'a crash could split the change')
        await keys()
        const [stored] = await loaded(sessionJournal(store))
        assert.deepEqual(new Set(stored?.subscriptions), new Set(expected.values()))
      }
      journal.deleteSession('c')
      assert.deepEqual(await keys(), [])
    })
    await fc.assert(property, { numRuns: 60 })
  })

  it('share one row until they no longer fit', async () => {
    const { journal, keys } = open()
    for (let i = 0; i < LIST_ENTRIES_MAX; i++) journal.putSubscription('c', subscription(`t/${i}`))
    assert.deepEqual(await keys(), ['0', '1/##'])
    journal.putSubscription('c', subscription('one more'))
    assert.equal((await keys()).length, LIST_ENTRIES_MAX + 2)
  })

  it('stay compact when the disconnect of a client without a will is recorded', () => {
    const { journal } = open()
    journal.putSubscription('c', subscription('a'))
    let reads = 0
    journal.shareFilters('c', {
      records: () => [subscription('a')],
      get size() {
        reads++
        return 1
      },
    })
    reads = 0
    journal.deleteWill('c')
    journal.deleteKnown('c')
    assert.equal(reads, 0, 'the index of the rows was rebuilt from the shared source')
  })

  it('are staged with one write per snapshot frame', async () => {
    const frames = fc.array(fc.array(subscriptions), { maxLength: 3 })
    const property = fc.property(frames, async sent => {
      const { journal, store, keys } = open()
      const before = journal.beginStaged(session('c'), { nodeId: 'n', token: { epoch: 1, revision: 1 } })
      for (const frame of sent)
        journal.stage(
          'c',
          frame.map(part => ({ type: 'subscription', subscription: part })),
        )
      assert.ok(store.appended <= before + sent.length)
      journal.activateStaged(session('c'))
      await keys()
      const [stored] = await loaded(sessionJournal(store))
      const expected = new Map(sent.flat().map(part => [part.filter, part]))
      assert.deepEqual(new Set(stored?.subscriptions), new Set(expected.values()))
      journal.deleteSession('c')
      assert.deepEqual(await keys(), [])
    })
    await fc.assert(property, { numRuns: 60 })
  })

  it('are converted to a list if release 0.2.0 stored them, also in a staged session', async () => {
    const { journal, store, keys } = open()
    journal.beginStaged(session('c'), { nodeId: 'n', token: { epoch: 1, revision: 1 } })
    for (const key of ['session/c/1/a', 'session/c/~1/a'])
      store.append([{ type: 'put', key, value: encodeSubscription(key, subscription('a')) }])
    await keys()
    const restarted = sessionJournal(store)
    await restarted.load(() => undefined, Infinity, true)
    assert.equal([...restarted.convertSubscriptions()].length, 2)
    assert.deepEqual(await keys(), ['0', '1/##', '~0', '~1/##'])
  })

  for (const key of ['session/c/1/#', 'session/c/1/b']) {
    it(`fail to load with STORE_CORRUPT if the row ${key} exists beside the list`, async () => {
      const { journal, store, keys } = open()
      journal.putSubscription('c', subscription('a'))
      store.append([{ type: 'put', key, value: encodeSubscription(key, subscription('')) }])
      await keys()
      await assert.rejects(loaded(sessionJournal(store)), { code: 'STORE_CORRUPT', message: /stored twice/ })
    })
  }
})

/** Returns a journal with the session `c`. `keys` commits, and lists that session's keys without their prefix. */
function open() {
  const clock = new VirtualClock()
  const store = new MemoryStore({ clock })
  const journal = sessionJournal(store)
  journal.putSession(session('c'))
  const keys = async (): Promise<string[]> => {
    await clock.advance(1)
    return (await store.page('session/', 'session0', 100)).map(([key]) => key.slice('session/c/'.length))
  }
  return { store, journal, keys }
}
