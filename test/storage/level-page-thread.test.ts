import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Worker } from 'node:worker_threads'
import type { Store } from '../../core/ports/storage/store.ts'
import { pagesOf } from '../../src/storage/pages.ts'
import { until } from '../support/polling.ts'
import { openLevelStore, temporaryDir } from './harnesses.ts'

const ROWS = 70_000
const keyOf = (i: number): string => `row/${String(i).padStart(6, '0')}/ü`
const valueOf = (i: number): Buffer => Buffer.alloc(i % 40, i)

describe('a long scan of a LevelStore', function () {
  this.timeout(120_000)
  const hasOneCpu = availableParallelism() === 1
  let dir: string
  let store: Store
  let threadPages = 0
  let runningThreads = 0

  const onWorker = (worker: Worker): void => {
    runningThreads++
    worker.on('message', message => (threadPages += Number(message !== 'ready')))
    worker.once('exit', () => runningThreads--)
  }

  before(async function () {
    if (hasOneCpu) this.skip()
    process.on('worker', onWorker)
    dir = await temporaryDir()
    store = await openLevelStore(dir)
    store.append(Array.from({ length: ROWS }, (_, i) => ({ type: 'put', key: keyOf(i), value: valueOf(i) })))
    await store.flush()
  })

  after(async () => {
    if (hasOneCpu) return
    process.off('worker', onWorker)
    await store.close()
    await rm(dir, { recursive: true })
  })

  async function scanAndCompare(): Promise<void> {
    let count = 0
    for await (const page of pagesOf(store, 'row/'))
      for (const [key, value] of page) assert.ok(key === keyOf(count) && valueOf(count++).equals(value), key)
    assert.equal(count, ROWS)
  }

  async function scanUntilThreadServes(): Promise<void> {
    threadPages = 0
    while (threadPages < 5) await scanAndCompare()
  }

  it('returns all rows in order when a worker thread reads the pages, and ends the thread afterwards', async () => {
    await scanUntilThreadServes()
    await until(() => runningThreads <= 0)
  })

  it('keeps the thread while a scan pauses for foreground work', async () => {
    await scanUntilThreadServes()
    await sleep(1000)
    assert.ok(runningThreads > 0)
  })

  it('lets the event loop turn between pages, although the thread has read ahead', async () => {
    await scanUntilThreadServes()
    let from = 'row/'
    for (let i = 0; i < 16; i++) {
      await sleep(20)
      let hasTurned = false
      setImmediate(() => (hasTurned = true))
      const page = await store.page(from, 'row0', 2000)
      assert.ok(hasTurned)
      from = `${page.at(-1)?.[0]}\0`
    }
  })

  it('returns a row that is committed during the scan, although the thread has read ahead of it', async () => {
    await scanUntilThreadServes()
    const added = `${keyOf(ROWS - 1)}/added`
    const keys: string[] = []
    for await (const page of pagesOf(store, 'row/')) {
      keys.push(...page.map(([key]) => key))
      // When three pages remain, `pagesOf` has requested the first, and the sleep lets the thread read the other two in advance.
      if (keys.length !== ROWS - 6000) continue
      await sleep(100)
      store.append([{ type: 'put', key: added, value: valueOf(1) }])
      await store.flush()
    }
    store.append([{ type: 'del', key: added }])
    await store.flush()
    assert.deepEqual([keys.length, keys.at(-1)], [ROWS + 1, added])
  })

  it('ends its thread when the store closes, and leaves the directory unlocked', async () => {
    await scanUntilThreadServes()
    await store.close()
    assert.equal(runningThreads, 0)
    store = await openLevelStore(dir)
    await scanAndCompare()
  })
})
