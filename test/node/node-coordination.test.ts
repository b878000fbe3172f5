import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ALL_KEYS, pagesIn } from '../../core/key-ranges.ts'
import { openNodeCoordination, openWorkersCoordination } from '../../src/node/wiring/node-coordination.ts'
import { LevelStore } from '../../src/storage/level-store.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { SystemRandom } from '../../src/system/system-random.ts'

/** More than one batch of the move, so that its cleanup deletes rows while it is still reading pages. */
const KEYS = Array.from({ length: 10_600 }, (_, index) => `/test/${String(index).padStart(5, '0')}`)

describe('the embedded coordination store of a node that starts workers', function () {
  this.timeout(60_000)
  const clock = new SystemClock()
  let dataDir: string

  const openStore = (name: string): Promise<LevelStore> =>
    LevelStore.open({
      dir: join(dataDir, name),
      sync: 'always',
      syncIntervalMs: 0,
      clock,
      mayLose: () => false,
    })

  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'grapevine-node-coordination-'))
    const store = await openStore('store')
    store.append([{ type: 'put', key: 'other', value: Buffer.of(1) }])
    const own = await openNodeCoordination(dataDir, store, { clock, random: new SystemRandom() })
    const puts = KEYS.map(key => ({ type: 'put', key, value: Buffer.from(key) }) as const)
    const writes = []
    for (let at = 0; at < puts.length; at += 100)
      writes.push(
        own.coordinationStore.transact({ compare: [], success: puts.slice(at, at + 100), failure: [] }),
      )
    await Promise.all(writes)
    await own.close()
    await store.close()
  })

  afterEach(() => rm(dataDir, { recursive: true, force: true }))

  async function assertMoved(): Promise<void> {
    const shared = await openWorkersCoordination(dataDir, clock)
    const { entries } = await shared.coordinationStore.range('/test/')
    await shared.close()
    assert.deepEqual(
      entries.map(({ key, value }) => [key, Buffer.from(value).toString()]),
      KEYS.map(key => [key, key]),
    )
    const store = await openStore('store')
    const left: string[] = []
    for await (const page of pagesIn(store, ALL_KEYS)) left.push(...page.map(([key]) => key))
    await store.close()
    assert.deepEqual(left, ['other'])
  }

  it('moves all its records, and only those, out of the local store', async () => {
    await assertMoved()
    await assertMoved() // a second start changes nothing
  })

  it('completes a move that was interrupted while copying', async () => {
    const [from, to] = [await openStore('store'), await openStore('coordination')]
    const copied = await from.page('coordination/', 'coordination0', 100)
    to.append(copied.map(([key, value]) => ({ type: 'put', key, value })))
    await Promise.all([from.close(), to.close()])
    await assertMoved()
  })
})
