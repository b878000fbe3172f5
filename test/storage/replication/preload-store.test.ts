import assert from 'node:assert/strict'
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Store } from '../../../core/ports/storage/store.ts'
import { LevelStore } from '../../../src/storage/level-store.ts'
import { openPreloadStore } from '../../../src/storage/replication/open-preload.ts'
import { Replica } from '../../../src/storage/replication/replica.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'

const OWNER = 7

describe('PreloadStore', function () {
  this.timeout(30_000)
  const clock = new SystemClock()
  const options = { random: new SystemRandom(), machineRun: 'boot', changesBytesMax: 1e6 }
  const stores: Store[] = []
  let home: string
  let replica: Replica

  const put = (key: string) => ({ type: 'put', key, value: Buffer.from('value') }) as const
  const sessionKeys = async (store: Store) =>
    (await store.page('session/', 'session0', 10)).map(([key]) => key)

  async function track<S extends Store>(opening: Promise<S>): Promise<S> {
    stores.unshift(await opening)
    return opening
  }

  const open = () => track(LevelStore.open({ dir: join(home, 'a'), sync: 'never', syncIntervalMs: 1, clock }))
  const preload = () => track(openPreloadStore(join(home, 'a'), join(home, 'clone'), clock))

  function replicate(number: number): Promise<void> {
    assert.ok(
      replica.take(OWNER, { type: 'group', number, hasMore: false, operations: [put(`session/${number}`)] }),
    )
    return replica.store.flush()
  }

  async function promote(): Promise<Store> {
    replica.distrust()
    await replica.store.close()
    return open()
  }

  beforeEach(async () => {
    home = await mkdtemp(join(tmpdir(), 'grapevine-preload-'))
    replica = await Replica.open(await open(), options)
    replica.take(OWNER, { type: 'compare' })
    replica.take(OWNER, { type: 'level', number: 0, run: 'run' })
    await replicate(1)
    // Reopening moves the first row to a table file. The second stays in the log.
    await replica.store.close()
    replica = await Replica.open(await open(), options)
    await replicate(2)
  })

  afterEach(async () => {
    for (const store of stores.splice(0)) await store.close()
    await rm(home, { recursive: true })
  })

  it('reads an open replica, and writes to it only after the promotion', async () => {
    const store = await preload()
    assert.deepEqual(await sessionKeys(store), ['session/1', 'session/2'])
    store.append([put('session/early')])
    await store.flush()
    const promoted = await promote()
    assert.equal(await promoted.get('session/early'), undefined)
    await store.switchTo(promoted)
    assert.equal(store.append([put('session/late')]), 2)
    await store.flush()
    await store.close()
    assert.deepEqual(await sessionKeys(promoted), ['session/1', 'session/2', 'session/early', 'session/late'])
    assert.deepEqual(await readdir(home), ['a'])
  })

  const changes: Record<string, () => unknown> = {
    'received a write': () => replicate(3),
    'was found corrupt': () => replica.distrust(),
  }
  for (const [what, change] of Object.entries(changes))
    it(`refuses a replica that ${what} after it was cloned`, async () => {
      const store = await preload()
      store.append([put('session/early')])
      await change()
      const promoted = await promote()
      await assert.rejects(store.switchTo(promoted), /has changed/)
      assert.equal(promoted.appended, 0)
    })

  it('refuses a replica that an earlier promotion has opened', async () => {
    const store = await preload()
    await (await promote()).close()
    await assert.rejects(store.switchTo(await open()), /has changed/)
  })

  it('does not clone a replica that was already promoted', async () => {
    await promote()
    await assert.rejects(preload(), /already released/)
  })

  it('does not overwrite the tables of a running compaction', async () => {
    const last = Math.max(...(await readdir(join(home, 'a'))).map(file => Number.parseInt(file, 10) || 0))
    const tables = [1, 2, 3, 4].map(i => join(home, 'a', `${String(last + i).padStart(6, '0')}.ldb`))
    for (const table of tables) await writeFile(table, 'unfinished')
    await preload()
    for (const table of tables) assert.equal(await readFile(table, 'utf8'), 'unfinished')
  })
})
