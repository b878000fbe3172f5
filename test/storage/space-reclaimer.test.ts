import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Timer } from '../../core/ports/clock.ts'
import type { StoreOperation } from '../../core/ports/storage/store.ts'
import { ALL_KEYS, pagesIn } from '../../core/key-ranges.ts'
import { LevelCompaction } from '../../src/storage/compaction/level-compaction.ts'
import { SpaceReclaimer } from '../../src/storage/compaction/space-reclaimer.ts'
import { LevelStore } from '../../src/storage/level-store.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { silentLogger } from '../support/silent-logger.ts'

const MIB = 1024 * 1024
const ROWS_PER_MIB = 64
/** With this `freeBytesMin`, every disk is short of space. */
const SHORT = 2 ** 50

/** Time passes only in `step`. The reclaimer has the only timer, and sets it again when a step has ended. */
class SteppedClock extends SystemClock {
  #nowMs = 0
  #fire = (): void => undefined
  #onScheduled = (): void => undefined

  override now(): number {
    return this.#nowMs
  }

  override schedule(delayMs: number, task: () => void): Timer {
    this.#fire = () => {
      this.#nowMs += delayMs
      task()
    }
    this.#onScheduled()
    return { cancel: () => undefined }
  }

  async step(count = 50): Promise<void> {
    for (let i = 0; i < count; i++)
      await new Promise<void>(resolve => {
        this.#onScheduled = resolve
        this.#fire()
      })
  }
}

describe('releasing the disk space of deleted rows', function () {
  this.timeout(60_000)
  let dir: string
  let clock: SteppedClock
  let store: LevelStore
  let files: LevelCompaction

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), 'grapevine-reclaim-'))
    clock = new SteppedClock()
  })

  afterEach(async () => {
    await store.close()
    await rm(dir, { recursive: true })
  })

  async function open(freeBytesMin?: number): Promise<void> {
    const reclaim = freeBytesMin === undefined ? undefined : { logger: silentLogger, freeBytesMin }
    store = await LevelStore.open({ dir, clock, reclaim, sync: 'never', syncIntervalMs: 1 })
    files = new LevelCompaction(dir, store.files, () => Promise.resolve())
  }

  const keysOf = (mib: number): string[] =>
    Array.from({ length: mib * ROWS_PER_MIB }, (_, index) => `gerät '${index % 10}'/${index}`)
  const put = (key: string): StoreOperation => ({ type: 'put', key, value: randomBytes(MIB / ROWS_PER_MIB) })
  const del = (key: string): StoreOperation => ({ type: 'del', key })
  const shrink = (key: string): StoreOperation => ({ type: 'put', key, value: Buffer.of(1) })
  const usedMib = async (): Promise<number> =>
    files.tables().reduce((sum, { size }) => sum + size, await files.logBytes()) / MIB

  async function write(operations: StoreOperation[]): Promise<void> {
    while (operations.length > 0) {
      store.append(operations.splice(0, ROWS_PER_MIB))
      await store.flush()
    }
  }

  for (const [how, remove] of [
    ['deleted', del],
    ['overwritten', shrink],
  ] as const)
    it(`releases ${how} rows without a shortage or further writes`, async () => {
      await open(0)
      await write([...keysOf(28).map(put), ...keysOf(28).map(remove)])
      await clock.step()
      assert((await usedMib()) < 2)
    })

  it('releases rows that were deleted before a restart, and keeps the others', async () => {
    await open()
    const keys = keysOf(60)
    const isKept = (_: string, index: number): boolean => index % 3 === 0
    await write([...keys.map(put), ...keys.filter((key, index) => !isKept(key, index)).map(del)])
    await store.close()
    await open(SHORT)
    await clock.step()
    assert((await usedMib()) < 28)
    const stored: string[] = []
    for await (const page of pagesIn(store, ALL_KEYS)) stored.push(...page.map(([key]) => key))
    assert.deepEqual(stored, keys.filter(isKept).sort())
  })

  it('releases rows that never left the write-ahead log, once no snapshot is open', async () => {
    await open(SHORT)
    await write([...keysOf(4).map(put), ...keysOf(4).map(del)])
    const snapshot = await store.snapshot()
    await clock.step()
    assert.deepEqual(files.tables(), [])
    await snapshot.close()
    await clock.step()
    assert((await usedMib()) < 1)
  })

  it('does not rewrite rows until they are deleted', async () => {
    await open(SHORT)
    await write(keysOf(4).map(put))
    await files.flushLog()
    const before = files.tables()
    await clock.step()
    assert.deepEqual(files.tables(), before)
    await write(keysOf(4).map(del))
    await clock.step()
    assert((await usedMib()) < 1)
  })

  it('postpones a compaction that could fill the disk, and logs that once', async () => {
    await open()
    await write(keysOf(6).map(put))
    await files.flushLog()
    await write(keysOf(3).map(del))
    let freeMib = 2.5
    let warnings = 0
    files.freeBytes = () => Promise.resolve(freeMib * MIB)
    const logger = { ...silentLogger, warn: () => warnings++ }
    const ports = { clock, logger, store: files, version: () => store.committed, isBlocked: () => false }
    const reclaimer = new SpaceReclaimer({ ...ports, freeBytesMin: SHORT })
    await clock.step(10)
    assert.deepEqual([Math.round(await usedMib()), warnings], [6, 1])
    freeMib = 10
    await clock.step(10)
    assert.equal(Math.round(await usedMib()), 3)
    reclaimer.stop()
  })
})
