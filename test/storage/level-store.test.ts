import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { GrapevineError, type ErrorCode } from '../../core/errors.ts'
import { ALL_KEYS, pagesIn, rowsUnder } from '../../core/key-ranges.ts'
import { LevelStore } from '../../src/storage/level-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { put } from '../contract/store-contract.ts'
import { polling } from '../support/polling.ts'
import { openLevelStore, temporaryDir } from './harnesses.ts'

const CHILD = join(import.meta.dirname, 'level-store-child.ts')

describe('LevelStore', function () {
  this.timeout(60_000)
  let dir: string

  beforeEach(async () => {
    dir = await temporaryDir()
  })
  afterEach(() => rm(dir, { recursive: true, force: true }))

  describe('when its process is killed', () => {
    for (const sync of ['always', 'batch', 'never'] as const) {
      it(`keeps every committed batch, and no partial batch (sync ${sync})`, async () => {
        // Each process writes its own keys, so that the batches of one cannot hide a loss in the other.
        const lastCommits = new Map<string, number>()
        for (const round of ['first/', 'second/']) {
          const child = spawn(process.execPath, [CHILD, dir, sync, '100', round], {
            stdio: ['ignore', 'pipe', 'inherit'],
          })
          lastCommits.set(round, await lastCommitOf(child))
          const store = await openLevelStore(dir)
          try {
            for (const [prefix, committed] of lastCommits) {
              const left = await numbersOf(store, `${prefix}left/`)
              assert.deepEqual(left, await numbersOf(store, `${prefix}right/`))
              for (let sequence = 1; sequence <= committed; sequence++)
                assert.ok(left.has(sequence), `batch ${prefix}${sequence}`)
            }
          } finally {
            await store.close()
          }
        }
      })
    }
  })

  describe('when a write fails', () => {
    it('reports STORE_FAILED once, throws it from append, rejects flush, and still closes', async function () {
      // A file size limit simulates a full disk.
      const child = spawn(
        'bash',
        ['-c', 'ulimit -f 256; exec "$@"', 'bash', process.execPath, CHILD, dir, 'batch'],
        {
          stdio: ['ignore', 'pipe', 'inherit'],
        },
      )
      const lines = await linesOf(child)
      const afterFailure = lines.slice(lines.findIndex(line => line.startsWith('failed')))
      assert.deepEqual(afterFailure, [
        'failed STORE_FAILED',
        'append throws the failure',
        'flush rejects',
        'closed',
      ])
      const committed = lines.filter(line => line.startsWith('committed ')).length
      assert.ok(committed > 0)
    })
  })

  describe('fsync', () => {
    const sizeOfLog = async (): Promise<number> => {
      const [log = ''] = await filesOf(/\.log$/)
      return (await stat(log)).size
    }

    it('in mode batch, syncs after the interval, with an extra write that readers do not see', async () => {
      const clock = new VirtualClock()
      const store = await LevelStore.open({ dir, sync: 'batch', syncIntervalMs: 50, clock })
      const commits: number[] = []
      store.onCommitted(upTo => commits.push(upTo))
      store.append([put('a')])
      const flushing = store.flush()
      await clock.advance(0)
      await flushing
      const written = await sizeOfLog()
      await clock.advance(50)
      // The store is idle, so the fsync needs its own write.
      await polling({ intervalMs: 1 }).until(async () => (await sizeOfLog()) !== written)
      assert.deepEqual(commits, [1])
      const keys: string[] = []
      for await (const page of pagesIn(store, ALL_KEYS)) keys.push(...page.map(([key]) => key))
      assert.deepEqual(keys, ['a'])
      // Everything is synced, so no further write follows, not even on close.
      const synced = await sizeOfLog()
      await clock.advance(1000)
      await store.close()
      assert.equal(await sizeOfLog(), synced)
    })

    it('in mode batch, syncs on close if the interval has not elapsed', async () => {
      const sizes: Record<string, number> = {}
      for (const sync of ['batch', 'never'] as const) {
        const clock = new VirtualClock()
        const store = await LevelStore.open({ dir, sync, syncIntervalMs: 50, clock })
        store.append([put('a')])
        const closing = store.close()
        await clock.advance(0)
        await closing
        sizes[sync] = await sizeOfLog()
      }
      assert.ok((sizes['batch'] ?? 0) > (sizes['never'] ?? 0))
    })
  })

  describe('a key that is put and deleted in quick succession', () => {
    for (const sync of ['always', 'batch', 'never'] as const) {
      it(`is not written if the put declares the key new, although both batches commit (sync ${sync})`, async () => {
        const store = await openLevelStore(dir, sync)
        const sizes: number[] = []
        for (const isNew of [true, false]) {
          store.append([{ ...put('a'), isNew }])
          store.append([{ type: 'del', key: 'a' }])
          await store.flush()
          assert.equal(store.committed, store.appended)
          const [log = ''] = await filesOf(/\.log$/)
          sizes.push((await stat(log)).size)
        }
        await store.close()
        assert.equal(sizes[0], 0)
        assert.ok((sizes[1] ?? 0) > 0)
      })
    }

    it('is deleted from disk, leaving the other keys of both batches, if the put was already flushed', async () => {
      const store = await openLevelStore(dir)
      store.append([{ ...put('a'), isNew: true }, put('b')])
      await store.flush()
      store.append([{ type: 'del', key: 'a' }, put('c')])
      await store.close()
      const again = await openLevelStore(dir)
      const keys: string[] = []
      for await (const page of pagesIn(again, ALL_KEYS)) keys.push(...page.map(([key]) => key))
      await again.close()
      assert.deepEqual(keys, ['b', 'c'])
    })
  })

  describe('errors on open', () => {
    it('reports DATA_DIR_LOCKED until the other store on the directory has closed', async () => {
      const store = await openLevelStore(dir)
      await refuses('DATA_DIR_LOCKED')
      await store.close()
      await (await openLevelStore(dir)).close()
    })

    it('reports DATA_DIR_LOCKED while another process has the directory open', async () => {
      const child = spawn(process.execPath, [CHILD, dir, 'never'], { stdio: ['ignore', 'pipe', 'inherit'] })
      await once(createInterface({ input: child.stdout }), 'line')
      await refuses('DATA_DIR_LOCKED')
      const ended = once(child, 'close')
      child.kill('SIGKILL')
      await ended
    })

    it('reports DATA_DIR_UNWRITABLE if the directory cannot be created', async () => {
      await writeFile(join(dir, 'file'), 'not a directory')
      await refuses('DATA_DIR_UNWRITABLE', join(dir, 'file', 'store'))
    })
  })

  describe('without the file CURRENT', () => {
    it('opens if its creation was interrupted after the first manifest', async () => {
      for (const file of ['LOCK', 'LOG', 'MANIFEST-000001', '000001.dbtmp'])
        await writeFile(join(dir, file), '')
      await (await openLevelStore(dir)).close()
    })

    for (const remaining of [/^MANIFEST-/, /\.log$/])
      it(`reports STORE_CORRUPT after its first use, even if only the file matching ${String(remaining)} remains`, async () => {
        const store = await openLevelStore(dir)
        store.append([{ type: 'put', key: 'k', value: Buffer.from('x') }])
        await store.close()
        for (const file of await readdir(dir)) if (!remaining.test(file)) await rm(join(dir, file))
        await refuses('STORE_CORRUPT')
        await writeFile(join(dir, 'MANIFEST-000001'), '')
        await refuses('STORE_CORRUPT')
      })
  })

  describe('corruption', () => {
    beforeEach(async () => {
      const store = await openLevelStore(dir)
      const value = Buffer.alloc(1000, 'x')
      for (let i = 0; i < 100; i++) store.append([{ type: 'put', key: `k${i}`, value }])
      await store.close()
      // Reopening moves the log's content into a table file.
      await (await openLevelStore(dir)).close()
    })

    it('reports STORE_CORRUPT when CURRENT holds garbage', async () => {
      for (const garbage of ['', 'garbage', 'MANIFEST-999999\n', '\0\0\0\n']) {
        await writeFile(join(dir, 'CURRENT'), garbage)
        await refuses('STORE_CORRUPT')
      }
    })

    it('reports STORE_CORRUPT when CURRENT is missing, instead of starting empty', async () => {
      await rm(join(dir, 'CURRENT'))
      const before = (await readdir(dir)).sort()
      await refuses('STORE_CORRUPT')
      await refuses('STORE_CORRUPT')
      assert.deepEqual((await readdir(dir)).sort(), before)
    })

    it('reports STORE_CORRUPT when the manifest holds garbage', async () => {
      const [manifest = ''] = await filesOf(/^MANIFEST/)
      const { length } = await readFile(manifest)
      await writeFile(manifest, Buffer.alloc(length, 0xa5))
      await refuses('STORE_CORRUPT')
    })

    it('reports STORE_CORRUPT when a table file is missing', async () => {
      for (const table of await filesOf(/\.ldb$/)) await rm(table)
      await refuses('STORE_CORRUPT')
    })

    it('reports STORE_CORRUPT when a table file holds garbage, at the latest when it is read', async () => {
      for (const table of await filesOf(/\.ldb$/)) {
        const { length } = await readFile(table)
        await writeFile(table, Buffer.alloc(length, 0xa5))
      }
      await assert.rejects(
        async () => {
          const store = await openLevelStore(dir)
          try {
            await assert.rejects(store.get('k1'), isFault('STORE_CORRUPT', dir))
            await numbersOf(store, 'k')
          } finally {
            await store.close()
          }
        },
        isFault('STORE_CORRUPT', dir),
      )
    })
  })

  async function filesOf(pattern: RegExp): Promise<string[]> {
    return (await readdir(dir)).filter(file => pattern.test(file)).map(file => join(dir, file))
  }

  async function refuses(code: ErrorCode, at = dir): Promise<void> {
    await assert.rejects(
      async () => {
        await (await openLevelStore(at)).close()
      },
      isFault(code, at),
    )
  }
})

/** The highest committed sequence that a child printed before it was killed. */
async function lastCommitOf(child: ChildProcess): Promise<number> {
  const closed = once(child, 'close')
  const lines = await linesOf(child)
  assert.deepEqual(await closed, [null, 'SIGKILL'])
  const committed = Number(lines.at(-1)?.split(' ')[1])
  assert.ok(committed > 0)
  return committed
}

/** Collects the lines that the child prints until it exits. */
async function linesOf(child: ChildProcess): Promise<string[]> {
  assert.ok(child.stdout)
  const lines: string[] = []
  for await (const line of createInterface({ input: child.stdout })) {
    lines.push(line)
  }
  return lines
}

async function numbersOf(store: LevelStore, prefix: string): Promise<Set<number>> {
  const numbers = new Set<number>()
  for await (const [key] of rowsUnder(store, prefix)) numbers.add(Number(key.slice(prefix.length)))
  return numbers
}

function isFault(code: ErrorCode, dir: string): (error: unknown) => boolean {
  return error => {
    assert.ok(error instanceof GrapevineError, String(error))
    assert.equal(error.code, code, error.message)
    assert.ok(error.message.includes(dir), error.message)
    assert.ok(!error.message.includes('\n'))
    return true
  }
}
