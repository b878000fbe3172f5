import assert from 'node:assert/strict'
import { EmbeddedCoordinationStore } from '../../../coordination/embedded/embedded-coordination-store.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { GrapevineError } from '../../../core/errors.ts'
import type { CoordinationOutcome } from '../../../core/ports/coordination-store.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { coordinationStoreContract } from '../../contract/coordination-store-contract.ts'
import { HeldStore } from '../support/held-store.ts'
import { PausableClock } from '../support/pausable-clock.ts'

coordinationStoreContract('EmbeddedCoordinationStore', async () => {
  const clock = new VirtualClock()
  const subject = await EmbeddedCoordinationStore.open({
    store: new MemoryStore({ clock }),
    clock,
    random: new SeededRandom(1),
  })
  return { subject, advance: ms => clock.advance(ms), close: () => subject.close() }
})

describe('EmbeddedCoordinationStore', () => {
  let clock: VirtualClock
  let disk: HeldStore
  let seed = 1

  beforeEach(() => {
    clock = new VirtualClock()
    disk = new HeldStore(clock)
  })

  const open = (): Promise<EmbeddedCoordinationStore> =>
    EmbeddedCoordinationStore.open({ store: disk, clock, random: new SeededRandom(seed++), timeoutMs: 3000 })
  const put = (
    store: EmbeddedCoordinationStore,
    key: string,
    leaseId?: string,
  ): Promise<CoordinationOutcome> => {
    const operation = { type: 'put' as const, key, value: new Uint8Array([1, 2, 3]) }
    return store.transact({
      compare: [],
      success: [leaseId === undefined ? operation : { ...operation, leaseId }],
      failure: [],
    })
  }
  const putNow = async (store: EmbeddedCoordinationStore, key: string, leaseId?: string): Promise<number> => {
    const outcome = put(store, key, leaseId)
    await clock.advance(1)
    const done = await outcome
    return done.outcome === 'done' ? done.result.revision : assert.fail(done.reason)
  }

  it('restores keys, values and revisions after a restart', async () => {
    const before = await open()
    const created = await putNow(before, '/a/__proto__')
    const modified = await putNow(before, '/a/__proto__')
    await putNow(before, '/b')
    const deleting = before.transact({ compare: [], success: [{ type: 'delete', key: '/b' }], failure: [] })
    await clock.advance(1)
    const deleted = await deleting
    await before.close()

    const after = await open()
    const { entry, revision } = await after.get('/a/__proto__')
    assert.deepEqual(entry, {
      key: '/a/__proto__',
      value: new Uint8Array([1, 2, 3]),
      createRevision: created,
      modRevision: modified,
      leaseId: '0',
    })
    assert.equal((await after.get('/b')).entry, undefined)
    assert.ok(deleted.outcome === 'done' && revision > deleted.result.revision)
    assert.ok((await putNow(after, '/c')) > revision)
  })

  it('drops leases and leased keys on restart, including those that replaced persistent keys', async () => {
    const before = await open()
    await putNow(before, '/replaced')
    const { leaseId } = await before.grantLease(10_000)
    await putNow(before, '/bound', leaseId)
    const last = await putNow(before, '/replaced', leaseId)
    await before.close()

    const after = await open()
    const { entries, revision } = await after.range('/')
    assert.deepEqual(entries, [])
    assert.ok(revision > last)
    assert.equal(await after.keepAlive(leaseId), 'expired')
  })

  describe('with volatile keys, which need not survive a restart', () => {
    const putVolatile = (store: EmbeddedCoordinationStore, key: string): Promise<CoordinationOutcome> =>
      store.transact({
        compare: [],
        success: [{ type: 'put', key, value: new Uint8Array([1]), isVolatile: true }],
        failure: [],
      })
    const remove = (store: EmbeddedCoordinationStore, key: string): Promise<CoordinationOutcome> =>
      store.transact({ compare: [], success: [{ type: 'delete', key }], failure: [] })
    const revisionOf = async (call: Promise<CoordinationOutcome>): Promise<number> => {
      await clock.advance(1)
      const outcome = await call
      return outcome.outcome === 'done' ? outcome.result.revision : assert.fail(outcome.reason)
    }

    it('writes nothing to disk when they are created, updated or deleted, once a block of revisions is reserved', async () => {
      const store = await open()
      await putNow(store, '/lasting')
      const { appended } = disk
      const revisions: number[] = []
      store.watch('/', { onReset: () => {}, onEvents: (_events, revision) => revisions.push(revision) })
      await clock.advance(1)
      disk.held = true
      const first = await revisionOf(putVolatile(store, '/a'))
      assert.equal((await store.get('/a')).entry?.modRevision, first)
      const second = await revisionOf(putVolatile(store, '/a'))
      const third = await revisionOf(remove(store, '/a'))
      assert.deepEqual(revisions, [first, second, third])
      assert.equal(disk.appended, appended)
    })

    it('drops them on restart, including those that replaced persistent keys', async () => {
      const before = await open()
      await putNow(before, '/replaced')
      await revisionOf(putVolatile(before, '/replaced'))
      await revisionOf(putVolatile(before, '/new'))
      await before.close()
      assert.deepEqual((await (await open()).range('/')).entries, [])
    })

    it('keeps a persistent key that replaced a volatile one', async () => {
      const before = await open()
      await revisionOf(putVolatile(before, '/a'))
      const modified = await putNow(before, '/a')
      await before.close()
      assert.equal((await (await open()).get('/a')).entry?.modRevision, modified)
    })

    it('never reuses a revision after a crash', async () => {
      let last = 0
      for (const count of [1, 3, 1]) {
        const store = await open()
        assert.ok((await store.get('/a')).revision > last)
        for (let i = 0; i < count; i++) last = await revisionOf(putVolatile(store, `/${i}`))
      }
    })

    it('reserves a block of revisions on disk before using them, and another block when they run out', async () => {
      const store = await open()
      disk.held = true
      const first = putVolatile(store, '/a')
      let isAnswered = false
      void first.then(() => (isAnswered = true))
      await clock.advance(100)
      assert.equal(isAnswered, false)
      disk.release()
      let last = await revisionOf(first)
      const { appended } = disk
      for (let i = 0; i < 100_001; i++) void putVolatile(store, '/a')
      last = await revisionOf(putVolatile(store, '/a'))
      assert.equal(disk.appended, appended + 1)
      await store.close()
      assert.ok((await (await open()).get('/a')).revision > last)
    })

    it('responds to a volatile write only after earlier writes are committed', async () => {
      const store = await open()
      await putNow(store, '/first')
      disk.held = true
      const seen: string[] = []
      store.watch('/', {
        onReset: () => {},
        onEvents: events => seen.push(...events.map(({ type }) => type)),
      })
      const lasting = put(store, '/a')
      const building = putVolatile(store, '/b').then(() => seen.push('answered'))
      await clock.advance(100)
      assert.deepEqual(seen, [])
      disk.release()
      await clock.advance(1)
      await Promise.all([lasting, building])
      assert.deepEqual(seen, ['put', 'put', 'answered'])
    })
  })

  it('exposes no change before it is committed', async () => {
    const store = await open()
    const seen: string[] = []
    store.watch('/', {
      onReset: () => seen.push('reset'),
      onEvents: () => seen.push('events'),
    })
    await clock.advance(1)
    disk.held = true
    void put(store, '/a').then(() => seen.push('written'))
    void store.get('/a').then(() => seen.push('read'))
    await clock.advance(100)
    assert.deepEqual(seen, ['reset'])
    disk.release()
    await clock.advance(1)
    assert.deepEqual(seen.slice(1).sort(), ['events', 'read', 'written'])
  })

  it('returns unknown for a write, and rejects a read, when the commit times out', async () => {
    const store = await open()
    disk.held = true
    const write = put(store, '/a')
    const read = store.get('/a')
    read.catch(() => {})
    await clock.advance(3000)
    assert.equal((await write).outcome, 'unknown')
    await assert.rejects(read, hasCode('COORDINATION_UNAVAILABLE'))
  })

  it('does not count a stall of its own process towards the commit timeout', async () => {
    const processClock = new PausableClock(clock)
    const store = await EmbeddedCoordinationStore.open({
      store: disk,
      clock: processClock,
      random: new SeededRandom(1),
    })
    disk.held = true
    const write = put(store, '/a')
    processClock.pause()
    await clock.advance(10_000)
    processClock.resume()
    await clock.advance(1)
    disk.release()
    await clock.advance(1)
    assert.equal((await write).outcome, 'done')
  })

  it('returns unknown for the pending write and refuses further calls once its disk has failed', async () => {
    const store = await open()
    disk.held = true
    const under = put(store, '/a')
    disk.fail()
    assert.equal((await under).outcome, 'unknown')
    assert.equal((await put(store, '/b')).outcome, 'unavailable')
    await assert.rejects(store.get('/a'), hasCode('COORDINATION_UNAVAILABLE'))
  })

  it('refuses to open with a damaged record, and names its key', async () => {
    const store = await open()
    await putNow(store, '/a')
    for (const key of disk.content.keys()) disk.content.set(key, new Uint8Array([7]))
    await assert.rejects(
      open(),
      (error: unknown) => hasCode('STORE_CORRUPT')(error) && /coordination\//.test(String(error)),
    )
  })

  it('refuses to open when entries exist but the revision key is missing', async () => {
    const store = await open()
    await putNow(store, '/a')
    disk.content.delete('coordination/revision')
    await assert.rejects(open(), hasCode('STORE_CORRUPT'))
  })
})

function hasCode(code: string): (error: unknown) => boolean {
  return error => error instanceof GrapevineError && error.code === code
}
