import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { cp, link, mkdtemp, readdir, readFile, rm, stat, truncate } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { DamagedRange } from '../../core/ports/storage/store.ts'
import { ALL_KEYS, includes, pagesIn } from '../../core/key-ranges.ts'
import { DAMAGE_PREFIX, parseDamageKey, sparesSettings } from '../../src/storage/integrity/row-kinds.ts'
import { LevelStore } from '../../src/storage/level-store.ts'
import { allocate, BODY_AT, seal } from '../../src/storage/record-seal.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { damageAt, damageFile, flipBit, garble, zeroSector } from './level-damage.ts'

const COUNT = 300
/** A block of 4 KiB holds fewer rows than this. */
const BLOCK_ROWS = 25
const keyOf = (index: number): string => `session/${String(index).padStart(4, '0')}/0`
const textOf = (index: number): string =>
  createHash('shake256', { outputLength: 150 }).update(String(index)).digest('base64')
const markOf = (index: number): string => textOf(index).slice(20, 32)

/** The first half of the rows is in uncompressed blocks, and the second in compressed ones. */
const rows = Array.from({ length: COUNT }, (_, index) => {
  const bytes = allocate('will', 200).fill('x', BODY_AT)
  bytes.write(textOf(index).slice(0, index < COUNT / 2 ? 200 : 50), BODY_AT)
  return { type: 'put', key: keyOf(index), value: seal(keyOf(index), bytes) } as const
})

describe('A LevelDB with damaged files', function () {
  this.timeout(120_000)
  const options = { sync: 'never', syncIntervalMs: 0, clock: new SystemClock() } as const
  let home: string
  let dir: string
  let store: LevelStore

  const open = async (mayLose: (range: DamagedRange) => boolean = () => true): Promise<void> => {
    store = await LevelStore.open({ ...options, dir, mayLose })
  }
  const fileLike = async (pattern: RegExp): Promise<string> =>
    join(
      dir,
      (await readdir(dir)).find(file => pattern.test(file))!,
    )
  const compact = (): Promise<void> =>
    (store.files.database as never as { compactRange(from: string, to: string): Promise<void> }).compactRange(
      ALL_KEYS.from,
      ALL_KEYS.to,
    )

  async function scan(): Promise<string[]> {
    const keys: string[] = []
    for await (const page of store.files.scan()) keys.push(...page.map(([key]) => key))
    return keys
  }

  async function fill(): Promise<void> {
    for (let from = 0; from < COUNT; from += 10) {
      store.append(rows.slice(from, from + 10))
      await store.flush()
    }
  }

  /** Replaces the store with a closed one that has all rows in its log or in a table. */
  async function reset(where: 'log' | 'table' | 'nowhere'): Promise<void> {
    await store.close()
    await rm(dir, { recursive: true })
    if (where !== 'nowhere') await cp(join(home, where), dir, { recursive: true })
  }

  /** Returns the keys of the missing and changed rows, after checking that the store has recorded them as damaged. */
  async function lostKeys(): Promise<string[]> {
    const found = new Map<string, Uint8Array>()
    for await (const page of pagesIn(store, ALL_KEYS)) for (const row of page) found.set(...row)
    const ranges = [...found.keys()].filter(key => key.startsWith(DAMAGE_PREFIX)).map(parseDamageKey)
    const keys = rows.map(({ key }) => key)
    assert.deepEqual(
      await store.getMany(keys),
      keys.map(key => found.get(key)),
    )
    const lost = rows
      .filter(({ key, value }) => !value.equals(found.get(key) ?? Buffer.of()))
      .map(({ key }) => key)
    for (const key of lost)
      assert.ok(
        ranges.some(range => includes(range, key)),
        `${key} was lost silently`,
      )
    return lost
  }

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'grapevine-salvage-'))
    dir = join(home, 'store')
    for (const where of ['log', 'table']) {
      await open()
      if (where === 'log') await fill()
      await store.close()
      await cp(dir, join(home, where), { recursive: true })
    }
  })

  after(async () => {
    await store.close()
    await rm(home, { recursive: true })
  })

  /** Opens the store after damage at each of several offsets, which are dense towards the end, where a table has its metadata. */
  async function sweep(
    where: 'log' | 'table',
    pattern: RegExp,
    damage: typeof garble,
    lostMax: number,
  ): Promise<void> {
    await reset(where)
    const path = await fileLike(pattern)
    const { size } = await stat(path)
    // Zeros at the end of a log are an unfinished write.
    for (let fromEnd = where === 'log' ? 600 : 5; fromEnd <= size; fromEnd = Math.ceil(fromEnd * 1.7)) {
      await reset(where)
      await damageFile(path, bytes => damage(bytes, size - fromEnd))
      await open()
      const lost = await lostKeys()
      assert.ok(lost.length <= lostMax, `${lost.length} rows are lost after damage at -${fromEnd}`)
      await compact()
      assert.deepEqual(await lostKeys(), lost)
    }
  }

  it('corrects a flipped bit anywhere in a table', () => sweep('table', /\.ldb$/, flipBit, 0))
  it('corrects a flipped bit in the manifest', () => sweep('table', /^MANIFEST/, flipBit, 0))
  it('corrects a flipped bit in a log', () => sweep('log', /\.log$/, flipBit, 0))
  it('loses at most the blocks of a zeroed sector in a table', () =>
    sweep('table', /\.ldb$/, zeroSector, 2 * BLOCK_ROWS))
  it('loses at most the writes of a zeroed sector in a log', () => sweep('log', /\.log$/, zeroSector, 20))

  it('corrects a flipped key, which would hide the rows after it', async () => {
    await reset('table')
    await damageAt(dir, keyOf(0), (bytes, at) => bytes.write('w', at))
    await open()
    assert.deepEqual(await lostKeys(), [])
  })

  for (const where of ['log', 'table'] as const)
    it(`loses only the garbled rows of a ${where}`, async () => {
      await reset(where)
      for (const index of [7, 207]) await damageAt(dir, markOf(index), garble)
      await open()
      assert.deepEqual(await lostKeys(), [keyOf(7), keyOf(207)])
      assert.equal(store.openings.previous, undefined)
    })

  it('keeps the rows before the end of a truncated table', async () => {
    await reset('table')
    const path = await fileLike(/\.ldb$/)
    await truncate(path, (await readFile(path)).indexOf(markOf(100)))
    await open()
    assert.equal((await lostKeys())[0], keyOf(100))
  })

  it('salvages the same table twice while it is open, and keeps concurrent writes', async () => {
    await reset('table')
    await open()
    for (const index of [7, 100]) {
      await damageAt(dir, markOf(index), garble)
      await Promise.all([store.files.verify(ALL_KEYS), index === 100 && fill()])
      assert.deepEqual(await lostKeys(), index === 7 ? [keyOf(7)] : [])
    }
  })

  it('scans all rows without reading a damaged block through LevelDB, and salvages it', async () => {
    await reset('table')
    await open()
    assert.deepEqual(
      await scan(),
      rows.map(({ key }) => key),
    )
    await damageAt(dir, markOf(7), zeroSector)
    await scan()
    assert.ok((await lostKeys()).includes(keyOf(7)))
  })

  it('accepts writes after a compaction has failed on a damaged block', async () => {
    await reset('table')
    await open()
    await damageAt(dir, markOf(207), zeroSector)
    store.append([rows[0]!])
    await store.flush()
    await compact()
    await fill()
    assert.deepEqual(await lostKeys(), [])
  })

  it('loses nothing of a log that is damaged while the store is open', async () => {
    await reset('nowhere')
    await open()
    await fill()
    await damageAt(dir, markOf(7), zeroSector)
    await store.close()
    await open()
    assert.deepEqual(await lostKeys(), [])
  })

  for (const [fault, lose] of Object.entries({
    deleted: (path: string) => rm(path),
    emptied: (path: string) => truncate(path, 0),
  })) {
    it(`replaces a log that is ${fault} without a scan`, async () => {
      await reset('nowhere')
      await open()
      await fill()
      const path = await fileLike(/\.log$/)
      await store.files.replaceLostLog()
      assert.equal(await fileLike(/\.log$/), path)
      await lose(path)
      await store.files.replaceLostLog()
      assert.notEqual(await fileLike(/\.log$/), path)
      assert.equal((await scan()).length, COUNT)
    })

    it(`replaces a log that is ${fault} while the store is open`, async () => {
      await reset('nowhere')
      await open()
      await fill()
      await scan()
      await lose(await fileLike(/\.log$/))
      assert.equal((await scan()).length, COUNT)
      await store.close()
      await open()
      assert.deepEqual(await lostKeys(), [])
    })
  }

  it('loses nothing of a log that is cut short just before the store closes', async () => {
    await reset('nowhere')
    await open()
    await fill()
    await truncate(await fileLike(/\.log$/), 1000)
    await store.close()
    await open()
    assert.deepEqual(await lostKeys(), [])
  })

  it('reports a table that is deleted while the store is open', async () => {
    await reset('table')
    await open()
    await rm(await fileLike(/\.ldb$/))
    await assert.rejects(scan(), {
      code: 'STORE_CORRUPT',
      message: /\.ldb is missing/,
    })
  })

  it('does not change a hard link to the table that it salvages', async () => {
    await reset('table')
    await damageAt(dir, markOf(7), garble)
    const linked = join(home, 'linked')
    await link(await fileLike(/\.ldb$/), linked)
    const before = await readFile(linked)
    await open()
    assert.ok(before.equals(await readFile(linked)))
  })

  it('does not salvage a store that is in use', async () => {
    await reset('table')
    await open()
    await damageAt(dir, markOf(7), garble)
    const before = await readFile(await fileLike(/\.ldb$/))
    await assert.rejects(open(), { code: 'DATA_DIR_LOCKED' })
    assert.deepEqual(await readFile(await fileLike(/\.ldb$/)), before)
  })

  it('refuses to open rather than lose a ban of the embedded coordination store', async () => {
    await reset('log')
    await open()
    store.append([
      { type: 'put', key: 'coordination/key//grapevine/c/bans/x', value: Buffer.from(textOf(COUNT)) },
    ])
    await store.close()
    await open()
    await store.close()
    await damageAt(dir, markOf(COUNT), garble)
    await assert.rejects(open(sparesSettings), { code: 'STORE_CORRUPT' })
  })
})
