import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { EpochMemory } from '../../core/ports/storage/epoch-memory.ts'
import { LevelStore } from '../../src/storage/level-store.ts'
import { storeEpochMemory } from '../../src/storage/store-epoch-memory.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('storeEpochMemory on a disk', () => {
  let dir: string
  let store: LevelStore

  const open = async (): Promise<EpochMemory> => {
    store = await LevelStore.open({ dir, sync: 'batch', syncIntervalMs: 10, clock: new SystemClock() })
    return storeEpochMemory(store, silentLogger)
  }

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), 'grapevine-epoch-'))
  })
  afterEach(async () => {
    await store.close()
    await rm(dir, { recursive: true })
  })

  it('loads nothing at first, and the last saved epoch record after the store is reopened', async () => {
    const memory = await open()
    assert.equal(await memory.load(), undefined)
    memory.save({ epoch: 1, revision: 10 })
    const title = { epoch: 3, generation: 2 }
    const mark = {
      epoch: 3,
      revision: 2 ** 52,
      claimedEpoch: 2,
      owners: [['b', 3] as const],
      title,
      resizeNumber: 4,
    }
    memory.save(mark)
    await store.flush()
    await store.close()
    assert.deepEqual(await (await open()).load(), mark)
    assert.match(Buffer.from((await store.get('coordination/epoch'))!).toString(), /"growth":4/)
  })

  const write = async (value: Uint8Array): Promise<void> => {
    store.append([{ type: 'put', key: 'coordination/epoch', value }])
    await store.flush()
  }

  it('reads the plain JSON format of older releases', async () => {
    const memory = await open()
    await write(new TextEncoder().encode('{"epoch":1,"revision":10}'))
    assert.deepEqual(await memory.load(), { epoch: 1, revision: 10 })
  })

  it('fails with STORE_CORRUPT if any one bit of the record has flipped', async () => {
    const memory = await open()
    memory.save({ epoch: 1, revision: 12345, claimedEpoch: 1 })
    await store.flush()
    const written = await store.get('coordination/epoch')
    assert.ok(written !== undefined)
    for (let bit = 0; bit < 8 * written.length; bit++) {
      const damaged = Uint8Array.from(written)
      damaged[bit >> 3] = (damaged[bit >> 3] ?? 0) ^ (1 << (bit & 7))
      await write(damaged)
      await assert.rejects(memory.load(), { code: 'STORE_CORRUPT' }, `bit ${bit}`)
    }
  })

  it('fails with STORE_CORRUPT if the stored value is not a valid epoch record', async () => {
    const memory = await open()
    for (const text of ['{"epoch":"1"}', '{', '']) {
      await write(new TextEncoder().encode(text))
      await assert.rejects(memory.load(), { code: 'STORE_CORRUPT' }, text)
    }
  })
})
