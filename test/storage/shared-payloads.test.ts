import assert from 'node:assert/strict'
import type { QueuedRecord, StoredSession } from '../../core/ports/storage/session-journal.ts'
import type { StoreOperation } from '../../core/ports/storage/store.ts'
import { queuedBytes } from '../../core/publication.ts'
import { rowsUnder } from '../../core/key-ranges.ts'
import { discardDamagedRows } from '../../src/storage/integrity/discard-damage.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { PAYLOADS_PREFIX } from '../../src/storage/payloads/payload-rows.ts'
import { encodeQueued } from '../../src/storage/session-record-codec.ts'
import type { StoreSessionJournal } from '../../src/storage/store-session-journal.ts'
import { message, session } from '../contract/session-journal-contract.ts'
import { sessionJournal } from './harnesses.ts'

const IMAGE = Buffer.alloc(100_000, 'image')
const DEVICES = ['a', 'b', 'c', 'd', 'e']
const ORIGIN = { nodeId: 'other', token: { epoch: 1, revision: 1 } }

class RecordingStore extends MemoryStore {
  readonly batches: (readonly StoreOperation[])[] = []

  constructor() {
    super({ clock: { defer: task => queueMicrotask(task) } })
  }

  override append(batch: readonly StoreOperation[]): number {
    this.batches.push(batch)
    return super.append(batch)
  }

  async rows(pattern: RegExp): Promise<(readonly [string, Uint8Array])[]> {
    await this.flush()
    const rows = []
    for await (const row of rowsUnder(this, 'se')) if (pattern.test(row[0])) rows.push(row)
    return rows
  }

  async copiesOf(payload: Buffer): Promise<number> {
    return (await this.rows(/./)).filter(([, value]) => Buffer.from(value).includes(payload)).length
  }

  async losePayloads(): Promise<void> {
    this.append((await this.rows(new RegExp(PAYLOADS_PREFIX))).map(([key]) => ({ type: 'del', key })))
    await this.flush()
  }
}

/** Each call has its own buffer, like a message that has migrated. */
function queued(position: number, payload = IMAGE): QueuedRecord {
  const record = message(position)
  return { ...record, publication: { ...record.publication, payload: Buffer.from(payload) } }
}

async function load(store: MemoryStore, queuedMax?: number) {
  await store.flush()
  const journal = sessionJournal(store)
  const sessions: StoredSession[] = []
  await journal.load(stored => sessions.push(stored), queuedMax)
  journal.deleteLeftovers()
  return { journal, sessions }
}

describe('shared payloads in the session journal', () => {
  let store: RecordingStore
  let journal: StoreSessionJournal

  beforeEach(async () => {
    store = new RecordingStore()
    ;({ journal } = await load(store))
    for (const device of DEVICES) journal.putSession(session(device))
  })

  async function broadcast(position = 0, payload = IMAGE): Promise<void> {
    for (const device of DEVICES) journal.enqueue(device, queued(position, payload))
    await store.flush()
  }

  it('are referred to by a bounded number of the messages in one queue, however long it is', async () => {
    const reading = Buffer.alloc(2048, 'reading')
    const length = 8300
    for (let position = 0; position < length; position++) journal.enqueue('a', queued(position, reading))
    // The first message, the shared payload, and the messages after 8,192 references.
    assert.equal(await store.copiesOf(reading), length - 8192 + 1)
    const [last] = await journal.readQueue('a', length - 1, 1)
    assert.deepEqual(last && 'publication' in last && Buffer.from(last.publication.payload), reading)
  }).timeout(60_000)

  it('shares large properties too, and reads them back', async () => {
    const record = (): QueuedRecord => {
      const small = queued(0, Buffer.from('small'))
      return { ...small, publication: { ...small.publication, properties: Buffer.from(IMAGE) } }
    }
    for (const device of DEVICES) journal.enqueue(device, record())
    assert.equal(await store.copiesOf(IMAGE), 1)
    const restarted = await load(store)
    const entries = [
      ...restarted.sessions.flatMap(({ queue }) => queue),
      ...(await journal.readQueue('a', 0, 1)),
    ]
    assert.deepEqual(entries, Array.from({ length: DEVICES.length + 1 }, record))
    const buffers = new Set(entries.slice(0, -1).map(entry => entry.publication.properties))
    assert.equal(buffers.size, 1)
    for (const device of DEVICES) restarted.journal.dequeue(device, 0)
    assert.equal(await store.copiesOf(IMAGE), 0)
  })

  async function assertPlainRows(payload = IMAGE): Promise<void> {
    const rows = await store.rows(/\/2\/|payloads/)
    assert.equal(rows.length, DEVICES.length)
    for (const [key, value] of rows)
      assert.equal(Buffer.compare(value, encodeQueued(key, queued(0, payload))), 0)
  }

  it('stores a large payload once, and reads it into one buffer after a restart', async () => {
    await broadcast()
    assert.equal(await store.copiesOf(IMAGE), 1)
    const restarted = await load(store, 0)
    assert.equal(restarted.sessions[0]?.rest?.bytes, queuedBytes(queued(0).publication))
    const read = (await Promise.all(DEVICES.map(id => restarted.journal.readQueue(id, 0, 1)))).flat()
    assert.deepEqual(
      read,
      DEVICES.map(() => queued(0)),
    )
    const all = [...read, restarted.journal.payloads.intern(queued(0))]
    assert.equal(new Set(all.map(({ publication }) => publication.payload)).size, 1)
  })

  it('shares medium-sized payloads from their second copy on, also if whole queues arrive in turn', async () => {
    const chunks = ['x', 'y', 'z'].map(fill => Buffer.alloc(4096, fill))
    for (const device of DEVICES) {
      for (const [position, chunk] of chunks.entries()) journal.enqueue(device, queued(position, chunk))
      assert.equal(journal.payloads.count, device === 'a' ? 0 : 3)
    }
    for (const chunk of chunks) assert.equal(await store.copiesOf(chunk), 2)
  })

  it('keeps a small payload in each row', async () => {
    const small = Buffer.alloc(2047, 's')
    await broadcast(0, small)
    await assertPlainRows(small)
  })

  it('reads a long queue of large payloads in parts', async () => {
    for (let i = 0; i < 30; i++) journal.enqueue('a', queued(i, Buffer.alloc(100_000, i)))
    await store.flush()
    assert.equal((await journal.readQueue('a', 0, 256)).length, 11)
  })

  const stage = (id: string): void => {
    journal.beginStaged(session(id), ORIGIN)
    journal.stage(id, [{ type: 'entry', entry: queued(0), wasSent: false }])
  }
  const endings: Record<string, (id: string) => unknown> = {
    'a dequeue': id => journal.dequeue(id, 0),
    PUBACK: id => journal.dequeueLazily(id, 0),
    PUBREC: id => journal.release(id, 0),
    'the end of the session': id => journal.deleteSession(id),
    'rewrites of the row': id => [journal.enqueue(id, queued(0)), journal.enqueue(id, message(0))],
    'its redistribution': id => journal.endWithOrphans(session(id), []).remove([0]),
    'aborted migrations': id => [stage(id), stage(id), journal.dequeue(id, 0), journal.discardStaged(id)],
    'a migration': id => [stage(id), journal.activateStaged(session(id)), journal.dequeue(id, 0)],
  }
  for (const [name, end] of Object.entries(endings))
    it(`deletes the payload with its last message after ${name}, wherever a crash interrupts`, async () => {
      await broadcast()
      ;({ journal } = await load(store))
      for (const device of DEVICES) end(device)
      assert.equal(await store.copiesOf(IMAGE), 0)

      for (let count = 1; count < store.batches.length; count++) {
        const crashed = new RecordingStore()
        for (const batch of store.batches.slice(0, count)) crashed.append(batch)
        const { sessions } = await load(crashed)
        const entries = (
          await Promise.all(sessions.map(async each => (await each.orphanSet?.read(1)) ?? each.queue))
        ).flat()
        const isQueued = entries.some(
          entry => 'publication' in entry && IMAGE.equals(entry.publication.payload),
        )
        assert.equal(await crashed.copiesOf(IMAGE), isQueued ? 1 : 0)
      }
    })

  it('reports a missing payload as damage, and a salvage discards only its messages', async () => {
    await broadcast()
    await store.losePayloads()
    const other = Buffer.alloc(100_000, 'other')
    await broadcast(1, other)
    await assert.rejects(load(store), { code: 'STORE_CORRUPT', message: /its payload is missing/ })
    await discardDamagedRows(store, () => undefined)
    assert.deepEqual(
      (await load(store)).sessions.map(({ queue }) => queue),
      DEVICES.map(() => [queued(1, other)]),
    )
  })
})
