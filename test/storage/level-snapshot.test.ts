import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { LevelStore } from '../../src/storage/level-store.ts'
import { SystemClock } from '../../src/system/system-clock.ts'

describe('LevelStore.snapshot', () => {
  let dir: string
  let store: LevelStore
  const open = () => LevelStore.open({ dir, sync: 'never', syncIntervalMs: 0, clock: new SystemClock() })
  const put = (key: string): number => store.append([{ type: 'put', key, value: Buffer.of(1) }])

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), 'grapevine-snapshot-'))
    store = await open()
  })

  afterEach(async () => {
    await store.close()
    await rm(dir, { recursive: true })
  })

  it('holds back commits until resumeWrites is called, and excludes writes made after the snapshot', async () => {
    put('before')
    await store.flush()
    const snapshot = await store.snapshot()
    put('paused')
    store.append([{ type: 'del', key: 'before' }])
    for (let turn = 0; turn < 20; turn++) {
      await nextTurn()
      assert.equal(await store.get('paused'), undefined)
    }
    assert.equal(store.committed, 1)
    snapshot.resumeWrites()
    await store.flush()
    const keys: string[] = []
    for await (const page of snapshot.pages()) keys.push(...page.map(([key]) => key))
    assert.deepEqual(keys, ['before'])
    await snapshot.close()
  })

  it('lets the store close, and persist its pending writes, while a snapshot is open', async () => {
    await store.snapshot()
    put('last')
    await store.close()
    store = await open()
    assert.notEqual(await store.get('last'), undefined)
  })
})
