import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { GrapevineError } from '../../core/errors.ts'
import type { Store, StoreOperation } from '../../core/ports/storage/store.ts'
import { ALL_KEYS, pagesIn } from '../../core/key-ranges.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import type { StoreSessionJournal } from '../../src/storage/store-session-journal.ts'
import { loaded, message, session, subscription, will } from '../contract/session-journal-contract.ts'
import { openLevelStore, sessionJournal, temporaryDir } from './harnesses.ts'

describe('StoreSessionJournal', function () {
  this.timeout(60_000)

  describe('on a corrupt store', () => {
    for (const [what, key] of [
      ['session', 'session/a%2Fb/0'],
      ['subscription', 'session/a%2Fb/1/x/y'],
      ['subscription list', 'session/a%2Fb/1/##'],
      ['queued message', 'session/a%2Fb/2/0000000000000007'],
      ['released QoS 2 message', 'session/a%2Fb/2/0000000000000008'],
      ['received QoS 2 packet id', 'session/a%2Fb/3/65535'],
      ['will', 'session/a%2Fb/4'],
      ['message id kept for deduplication', 'session/a%2Fb/5/3-9'],
    ] as const) {
      it(`fails with STORE_CORRUPT naming the key when a bit of a ${what} was flipped`, async () => {
        const dir = await temporaryDir()
        const store = await openLevelStore(dir)
        try {
          const journal = sessionJournal(store)
          write(journal)
          // A filter that does not fit in a list gives each subscription its own row.
          if (what === 'subscription') journal.putSubscription('a/b', subscription('x'.repeat(5000)))
          await store.flush()
          const record = Buffer.from((await store.get(key)) ?? assert.fail(`nothing at ${key}`))
          record[4] = (record[4] ?? 0) ^ 1
          store.append([{ type: 'put', key, value: record }])
          await store.flush()
          await assert.rejects(loaded(sessionJournal(store)), isCorrupt(key))
        } finally {
          await store.close()
          await rm(dir, { recursive: true })
        }
      })
    }

    it('fails with STORE_CORRUPT when a subscription row has no session record', async () => {
      const { store, commit } = memory()
      write(sessionJournal(store))
      await commit([{ type: 'del', key: 'session/a%2Fb/0' }])
      await assert.rejects(loaded(sessionJournal(store)), isCorrupt('session/a%2Fb/1/##'))
    })

    it('fails with STORE_CORRUPT for malformed keys', async () => {
      for (const key of [
        'session/',
        'session/a',
        'session/a/',
        'session/a/3',
        'session/a/3/x',
        'session/a/4/',
        'session/a/5',
        'session/a/5/3',
        'session/a/2/7',
        'session/%/0',
      ]) {
        const { store, commit } = memory()
        await commit([{ type: 'put', key, value: Buffer.from('x') }])
        await assert.rejects(loaded(sessionJournal(store)), isCorrupt(key))
      }
    })
  })

  it('does not load a key outside its session/ prefix', async () => {
    const { store, commit } = memory()
    await commit([{ type: 'put', key: 'sessions', value: Buffer.from('x') }])
    assert.deepEqual(await loaded(sessionJournal(store)), [])
  })

  it('leaves no key behind when a session is deleted', async () => {
    const { store, commit } = memory()
    const journal = sessionJournal(store)
    write(journal)
    journal.dequeue('a/b', 7)
    journal.enqueue('a/b', message(9))
    journal.deleteSession('a/b')
    await commit([{ type: 'put', key: 'other', value: Buffer.from('x') }])
    const keys: string[] = []
    for await (const page of pagesIn(store, ALL_KEYS)) keys.push(...page.map(([key]) => key))
    assert.deepEqual(keys, ['other'])
  })

  it('refuses rows for an unknown session, because such rows could not be loaded', () => {
    const { store } = memory()
    const journal = sessionJournal(store)
    assert.throws(() => journal.putSubscription('c', subscription('a')))
    assert.throws(() => journal.enqueue('c', message(1)))
    assert.throws(() => journal.release('c', 1))
    assert.throws(() => journal.putReceived('c', 1, undefined))
    assert.throws(() => journal.putKnown('c', { id: { incarnation: 3, number: 9 } }))
    assert.throws(() => journal.putWill('c', will()))
    assert.equal(journal.appended, 0)
  })

  it('writes nothing when deleting a will that does not exist', () => {
    const { store } = memory()
    const journal = sessionJournal(store)
    journal.putSession(session('c'))
    assert.equal(journal.deleteWill('c'), 1)
    assert.equal(journal.deleteWill('unknown'), 1)
    assert.equal(store.appended, 1)
  })

  it('writes nothing when the callback of atomically throws after a write', () => {
    const { store } = memory()
    const journal = sessionJournal(store)
    const change = (): void => {
      journal.putSession(session('c'))
      throw new Error('halfway')
    }
    assert.throws(() => {
      journal.atomically(change)
    }, /halfway/)
    assert.deepEqual([store.appended, journal.appended], [0, 0])
  })

  it('adds the writes of a nested call of atomically to the outer batch', () => {
    const { store } = memory()
    const journal = sessionJournal(store)
    const sequences: number[] = []
    journal.atomically(() => {
      journal.atomically(() => sequences.push(journal.putSession(session('a'))))
      sequences.push(journal.putSession(session('b')))
    })
    assert.deepEqual([sequences, store.appended], [[1, 1], 1])
  })

  it('gives each session its own message when several queues are read in the same turn', async () => {
    const { store, commit } = memory()
    const journal = sessionJournal(store)
    const positions = [3, 1, 2]
    for (const position of positions) {
      journal.putSession(session(`c${position}`))
      journal.enqueue(`c${position}`, message(position))
    }
    await commit([{ type: 'del', key: 'other' }])
    const queues = await Promise.all(
      positions.map(position => journal.readQueue(`c${position}`, position, 1)),
    )
    const payloads = queues.flat().map(entry => 'publication' in entry && String(entry.publication.payload))
    assert.deepEqual(payloads, ['message 3', 'message 1', 'message 2'])
  })

  it('yields sessions one at a time while loading', async () => {
    const { store, commit } = memory()
    const journal = sessionJournal(store)
    for (const clientId of ['a', 'b', 'c']) journal.putSession(session(clientId))
    // The last session is corrupt, so the first two must be yielded before the error.
    await commit([{ type: 'put', key: 'session/c/0', value: Buffer.from('x') }])
    const seen: string[] = []
    await assert.rejects(async () => {
      await sessionJournal(store).load(stored => seen.push(stored.session.clientId))
    }, isCorrupt('session/c/0'))
    assert.deepEqual(seen, ['a', 'b'])
  })

  it('restores 1,000 sessions with 10 messages each', async () => {
    const dir = await temporaryDir()
    try {
      const first = await openLevelStore(dir)
      const journal = sessionJournal(first)
      for (let i = 0; i < 1000; i++) {
        const clientId = `client-${i}`
        journal.putSession(session(clientId))
        for (let s = 0; s < 5; s++) journal.putSubscription(clientId, subscription(`devices/${i}/${s}/#`))
        for (let position = 1; position <= 10; position++) journal.enqueue(clientId, message(position))
      }
      await first.close()
      const again = await openLevelStore(dir)
      const sessions = await loaded(sessionJournal(again))
      await again.close()
      assert.equal(sessions.length, 1000)
      for (const { subscriptions, queue } of sessions) {
        assert.equal(subscriptions.length, 5)
        assert.deepEqual(
          queue.map(({ position }) => position),
          [1, 2, 3, 4, 5, 6, 7, 8, 9, 10],
        )
      }
    } finally {
      await rm(dir, { recursive: true })
    }
  })
})

/** Writes one session with a row of every kind. */
function write(journal: StoreSessionJournal): void {
  journal.putSession(session('a/b'))
  journal.putSubscription('a/b', subscription('x/y'))
  journal.enqueue('a/b', message(7))
  journal.enqueue('a/b', message(8))
  journal.release('a/b', 8)
  journal.putReceived('a/b', 65_535, undefined)
  journal.putKnown('a/b', { id: { incarnation: 3, number: 9 } })
  journal.putWill('a/b', will())
}

function memory(): { store: Store; commit: (batch: readonly StoreOperation[]) => Promise<void> } {
  const clock = new VirtualClock()
  const store = new MemoryStore({ clock })
  const commit = async (batch: readonly StoreOperation[]): Promise<void> => {
    store.append(batch)
    await clock.advance(1)
  }
  return { store, commit }
}

function isCorrupt(key: string): (error: unknown) => boolean {
  return error => {
    assert.ok(error instanceof GrapevineError, String(error))
    assert.equal(error.code, 'STORE_CORRUPT')
    assert.ok(error.message.includes(JSON.stringify(key)), error.message)
    return true
  }
}
