import assert from 'node:assert/strict'
import type { StoreOperation } from '../../core/ports/storage/store.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { sessionBatches } from '../../src/data-tools/stored-sessions.ts'
import { discardDamagedRows } from '../../src/storage/integrity/discard-damage.ts'
import { PacedStore } from '../../src/storage/paced-store.ts'
import { decodeSession } from '../../src/storage/session-record-codec.ts'
import type { StoreSessionJournal } from '../../src/storage/store-session-journal.ts'
import { loaded, message, session, subscription, will } from '../contract/session-journal-contract.ts'
import { collect } from '../support/collect.ts'
import { sessionJournal } from './harnesses.ts'

const LENGTH = 7000
const BATCH_ROWS_MAX = 2100
const ORIGIN = { nodeId: 'other', token: { epoch: 1, revision: 1 } }
const IMAGE = Buffer.alloc(100_000, 'image')

/** Keeps the disk's content after every commit, each of which a crash could leave behind. */
class RecordingStore extends MemoryStore {
  readonly disk: Map<string, Uint8Array>
  states: Map<string, Uint8Array>[] = []
  batchSizes: number[] = []

  constructor(disk = new Map<string, Uint8Array>()) {
    super({ clock: { defer: task => void setImmediate(task) }, entries: disk })
    this.disk = disk
    this.onCommitted(() => this.states.push(new Map(disk)))
  }

  override append(batch: readonly StoreOperation[]): number {
    this.batchSizes.push(batch.length)
    return super.append(batch)
  }

  /** Resolves when a commit is followed by no further write. */
  async settle(): Promise<void> {
    do await this.flush().then(() => new Promise(setImmediate))
    while (this.committed < this.appended)
  }

  async startRecording(): Promise<void> {
    await this.settle()
    this.states = []
    this.batchSizes = []
  }
}

/** Every thousandth message has a shared payload. */
function longQueue(): ReturnType<typeof message>[] {
  return Array.from({ length: LENGTH }, (_, position) => {
    const record = message(position)
    return position % 1000 === 999
      ? { ...record, publication: { ...record.publication, payload: IMAGE } }
      : record
  })
}

function storeLongSession(journal: StoreSessionJournal): void {
  journal.putSession(session('c'))
  journal.putSubscription('c', subscription('a/#'))
  journal.putWill('c', will())
  for (const record of longQueue()) journal.enqueue('c', record)
}

function stageLongSession(journal: StoreSessionJournal): void {
  journal.beginStaged(session('c'), ORIGIN)
  journal.stage(
    'c',
    longQueue().map(entry => ({ type: 'entry', entry, wasSent: false })),
  )
}

async function restart(disk: Map<string, Uint8Array>) {
  const store = new RecordingStore(new Map(disk))
  const journal = sessionJournal(store)
  const sessions = await loaded(journal)
  journal.deleteLeftovers()
  return { store, journal, sessions }
}

describe('deleting a session with a long queue', function () {
  this.timeout(60_000)
  let store: RecordingStore
  let journal: StoreSessionJournal

  beforeEach(() => {
    store = new RecordingStore()
    journal = sessionJournal(store)
  })

  async function deleteLongSession(): Promise<void> {
    storeLongSession(journal)
    await store.startRecording()
    journal.deleteSession('c')
  }

  const endings: Record<string, readonly [prepare: typeof storeLongSession, end: () => void]> = {
    'a session': [storeLongSession, () => journal.deleteSession('c')],
    'a staged session': [stageLongSession, () => journal.discardStaged('c')],
    'a staged session that is staged again': [
      stageLongSession,
      () => {
        journal.beginStaged(session('c'), ORIGIN)
        journal.discardStaged('c')
      },
    ],
    'a session that a migrated one replaces': [
      storeLongSession,
      () => {
        journal.beginStaged(session('c'), ORIGIN)
        journal.activateStaged(session('c'))
        journal.deleteSession('c')
      },
    ],
  }
  for (const [what, [prepare, end]] of Object.entries(endings))
    it(`removes all rows of ${what} in small batches`, async () => {
      prepare(journal)
      await store.startRecording()
      end()
      await store.settle()
      assert.deepEqual([...store.disk.keys()], [])
      assert.ok(Math.max(...store.batchSizes) <= BATCH_ROWS_MAX, `batches of ${store.batchSizes.join()} rows`)
      assert.ok(store.states.length > LENGTH / BATCH_ROWS_MAX, 'each batch waits for the commit of the last')
    })

  it('has ended the session after a crash at any point, and removes the remaining rows after the restart', async () => {
    await deleteLongSession()
    await store.settle()
    assert.ok(store.states.length > 3)
    for (const disk of store.states) {
      const restarted = await restart(disk)
      assert.deepEqual(restarted.sessions, [])
      await restarted.store.settle()
      assert.deepEqual([...restarted.store.disk.keys()], [])
    }
  })

  it('keeps a new session of the same client apart from the old rows, before and after a crash', async () => {
    const expected = [0, LENGTH - 1]
    const positionsIn = async (from: StoreSessionJournal): Promise<number[]> =>
      (await from.readQueue('c', 0, 100)).map(({ position }) => position)

    await deleteLongSession()
    await store.flush()
    const early = await restart(store.disk)
    early.journal.putSession(session('c'))
    for (const position of expected) early.journal.enqueue('c', message(position))
    await early.store.flush()
    assert.deepEqual(await positionsIn(early.journal), expected)
    await early.store.settle()
    for (const disk of early.store.states) {
      const late = await restart(disk)
      assert.equal(late.sessions.length, 1)
      await late.store.settle()
      assert.deepEqual(await positionsIn(late.journal), expected)
      assert.equal(late.store.disk.size, 1 + expected.length)
    }
  })

  it('leaves a staged session that release 0.7.0 discards, because no node can have sent it', async () => {
    await deleteLongSession()
    await store.flush()
    const key = 'session/c/0'
    const { staged } = decodeSession(key, store.disk.get(key) ?? assert.fail('no tombstone'), 'c')
    assert.equal(staged?.nodeId, '(deleted)')
  })

  it('leaves nothing that a restore would claim or a repair would report', async () => {
    await deleteLongSession()
    stageLongSession(journal)
    journal.discardStaged('c')
    await store.flush()
    const crashed = new RecordingStore(new Map(store.disk))
    assert.deepEqual(await collect(sessionBatches(crashed)), [])
    await discardDamagedRows(crashed, key => assert.fail(`${key} is discarded as damaged`))
  })

  it('holds few deletes in memory when many sessions with short queues end together', async () => {
    const paced = new PacedStore(store, { operations: 500, bytes: Infinity })
    journal = sessionJournal(paced)
    const clientIds = Array.from({ length: 20 }, (_, index) => `c${index}`)
    for (const clientId of clientIds) {
      journal.putSession(session(clientId))
      for (let position = 0; position < 300; position++) journal.enqueue(clientId, message(position))
    }
    await paced.flush()
    await store.startRecording()
    for (const clientId of clientIds) journal.deleteSession(clientId)
    const immediate = journal.appended - paced.committed
    await store.settle()
    const rows = store.batchSizes.slice(0, immediate).reduce((sum, size) => sum + size)
    assert.ok(rows < 1000, `${rows} deletes waited in memory`)
    assert.equal(store.disk.size, 0)
  })

  it('stops quietly when the store is closed', async () => {
    await deleteLongSession()
    await store.close()
    await store.settle()
    assert.deepEqual((await restart(store.disk)).sessions, [])
  })
})
