import assert from 'node:assert/strict'
import type { TimelineMemory } from '../../core/ports/storage/timeline-memory.ts'
import { JournalWriter } from '../../src/storage/journal-writer.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { allocate, seal } from '../../src/storage/record-seal.ts'
import { storeTimelineMemory } from '../../src/storage/store-timeline-memory.ts'

describe('storeTimelineMemory', () => {
  let writer: JournalWriter
  let memory: TimelineMemory

  beforeEach(() => {
    writer = new JournalWriter(new MemoryStore({ clock: { defer: task => task() } }))
    memory = storeTimelineMemory(writer)
  })

  it('loads nothing at first, and the last saved timeline and wall-clock times afterwards', async () => {
    assert.equal(await memory.load(), undefined)
    memory.save({ atMs: 1, wallMs: 2 })
    memory.save({ atMs: 1_700_000_000_000, wallMs: 1_800_000_000_000 })
    assert.deepEqual(await memory.load(), { atMs: 1_700_000_000_000, wallMs: 1_800_000_000_000 })
  })

  it('stores the cluster time with or without the last deletion', async () => {
    for (const rest of [{ clusterMs: 3 }, { lastDeletionMs: 0, clusterMs: 3 }, { lastDeletionMs: 4 }]) {
      memory.save({ atMs: 1, wallMs: 2, ...rest })
      assert.deepEqual(await memory.load(), { atMs: 1, wallMs: 2, ...rest })
    }
  })

  it('reads records of older releases, which hold only wall-clock time', async () => {
    const bytes = allocate('time', 8)
    bytes.writeDoubleBE(1_700_000_000_000, 2)
    writer.put('retained-alive', seal('retained-alive', bytes))
    assert.deepEqual(await memory.load(), { atMs: 1_700_000_000_000, wallMs: 1_700_000_000_000 })
  })

  it('fails with STORE_CORRUPT for a truncated record', async () => {
    memory.save({ atMs: 1, wallMs: 2 })
    const bytes = (await writer.reader.get('retained-alive')) ?? new Uint8Array()
    writer.put('retained-alive', bytes.slice(0, -1))
    await assert.rejects(memory.load(), { code: 'STORE_CORRUPT' })
  })
})
