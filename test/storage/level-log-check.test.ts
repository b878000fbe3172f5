import assert from 'node:assert/strict'
import { mkdir, readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32c } from '@node-rs/crc32'
import { Level } from 'level'
import { GrapevineError } from '../../core/errors.ts'
import { findLogDamage } from '../../src/storage/level-log-check.ts'
import { checkLog, parseLog, types } from '../../src/storage/level-log.ts'
import { checksumOf } from '../../src/storage/salvage/level-checksum.ts'
import { openLevelStore, temporaryDir } from './harnesses.ts'

/** LevelDB's block size in bytes. */
const BLOCK = 32 * 1024
const SECTOR = 512

describe('findLogDamage', function () {
  this.timeout(60_000)
  let dir: string
  let file: string
  /** The log as LevelDB wrote it: small records, and one record that spans three blocks. */
  let log: Buffer

  beforeEach(async () => {
    dir = await temporaryDir()
    const database = new Level<string, Uint8Array>(dir, { valueEncoding: 'view' })
    for (let i = 0; i < 20; i++) await database.put(`small ${i}`, Buffer.alloc(60, `value ${i}`))
    await database.put('large', Buffer.alloc(2 * BLOCK, 'large'))
    for (let i = 0; i < 20; i++) await database.put(`later ${i}`, Buffer.alloc(1000, `value ${i}`))
    await database.close()
    file = await onlyLog()
    log = await readFile(join(dir, file))
  })
  afterEach(() => rm(dir, { recursive: true }))

  it('reports no corruption in a cleanly written log', async () => {
    assert.equal(await damage(), undefined)
  })

  it('lets the event loop run while it checks a long log', async () => {
    const record = Buffer.from([0, 0, 0, 0, 1, 0, types.full, 42])
    record.writeUInt32LE(checksumOf(record.subarray(6)))
    const long = Buffer.alloc(3 * BLOCK, record).fill(0xff, 2 * BLOCK)
    let hasRun = false
    setImmediate(() => (hasRun = true))
    assert.deepEqual(await checkLog(long), { brokenAt: 2 * BLOCK, isTorn: false })
    assert.equal(hasRun, true)
  })

  it('detects a flipped bit in the header or payload of each record, and reports the offset of that record', () => {
    for (const { start, end } of recordStarts(log)) {
      // Flip every header bit, and a sample of payload bits that includes the last.
      const headerBytes = Array.from({ length: 7 }, (_, i) => start + i)
      const payloadBytes = [start + 7, start + 8, (start + end) >> 1, end - 2, end - 1]
      for (const at of [...headerBytes, ...payloadBytes]) {
        for (let bit = 0; bit < 8; bit++) {
          const flip = (): void => {
            log[at] = (log[at] ?? 0) ^ (1 << bit)
          }
          flip()
          const { brokenAt, isTorn } = parseLog(log)
          assert.deepEqual(
            { brokenAt, isTorn },
            { brokenAt: start, isTorn: false },
            `bit ${bit} of byte ${at}`,
          )
          flip()
        }
      }
    }
  })

  it('accepts a truncated log as a torn write', async () => {
    const ends = new Set(recordStarts(log).map(({ start }) => start))
    // Try every length near the end and a sample of the others.
    for (let length = 0; length < log.length; length += length > log.length - 1500 ? 1 : 211) {
      const { brokenAt, isTorn } = parseLog(log.subarray(0, length))
      assert.ok(isTorn, `${length} bytes`)
      if (!ends.has(length)) assert.notEqual(brokenAt, undefined, `${length} bytes`)
    }
    await truncate(join(dir, file), log.length - 10)
    assert.equal(await damage(), undefined)
  })

  it('accepts zeros from any sector boundary in the last record onward as a torn write', async () => {
    const last = recordStarts(log).at(-1) ?? assert.fail()
    for (let from = Math.ceil(last.start / SECTOR) * SECTOR; from < log.length; from += SECTOR) {
      await writeFile(join(dir, file), Buffer.from(log).fill(0, from))
      assert.equal(await damage(), undefined, `from ${from}`)
    }
    for (const zeros of [1, 6, 7, 500, 3 * BLOCK]) {
      await writeFile(join(dir, file), Buffer.concat([log, Buffer.alloc(zeros)]))
      assert.equal(await damage(), undefined, `${zeros} more`)
    }
  })

  it('accepts a header with only its first sector written as a torn write', () => {
    const first = fullRecord(508)
    for (const written of [first.length, SECTOR]) {
      const torn = Buffer.concat([first, fullRecord(600)]).fill(0, written)
      const { brokenAt, isTorn } = parseLog(torn)
      assert.deepEqual({ brokenAt, isTorn }, { brokenAt: first.length, isTorn: true })
    }
  })

  it('detects a flipped bit in a last record that ends on a sector boundary', () => {
    const whole = Buffer.concat([fullRecord(100), fullRecord(SECTOR - 100)])
    assert.equal(parseLog(whole).brokenAt, undefined)
    whole[SECTOR - 1] = 0x79
    assert.equal(parseLog(whole).isTorn, false)
  })

  it('detects zeros, garbage and removed bytes in the middle of the log', async () => {
    const { start, end } = recordStarts(log)[10] ?? assert.fail()
    for (const changed of [
      Buffer.from(log).fill(0, start, end),
      Buffer.from(log).fill(0xa5, start, end),
      Buffer.from(log).fill(0, SECTOR, 2 * SECTOR),
      Buffer.concat([log.subarray(0, start), log.subarray(end - 1)]),
    ]) {
      await writeFile(join(dir, file), changed)
      assert.match((await damage()) ?? '', /has invalid data/)
    }
  })

  it('detects garbage after the last record, and reports its offset', async () => {
    await writeFile(join(dir, file), Buffer.concat([log, Buffer.from('garbage, longer than a header')]))
    assert.match((await damage()) ?? '', new RegExp(`${file}.* byte ${log.length} `))
  })

  it('detects missing fragments of a record that spans several blocks', async () => {
    const large = recordStarts(log).filter(({ type }) => type !== 1)
    assert.deepEqual(
      large.map(({ type }) => type),
      [2, 3, 4],
    )
    // Remove or repeat only whole blocks, so that each remaining record is valid on its own.
    const withoutMiddleAndLast = Buffer.concat([log.subarray(0, BLOCK), log.subarray(0, BLOCK)])
    const withoutFirst = log.subarray(BLOCK)
    for (const changed of [withoutMiddleAndLast, withoutFirst]) {
      await writeFile(join(dir, file), changed)
      assert.match((await damage()) ?? '', /has invalid data/)
    }
  })

  it('detects a torn log file that is followed by a non-empty log file', async () => {
    await writeFile(join(dir, file), log.subarray(0, -10))
    const next = join(dir, '999999.log')
    await writeFile(next, '')
    assert.equal(await damage(), undefined)
    await writeFile(next, log)
    assert.match((await damage()) ?? '', new RegExp(file))
  })

  it('detects missing writes between two log files that are each valid', async () => {
    const offsetOf = (record: number): number => recordStarts(log)[record]?.start ?? assert.fail()
    await writeFile(join(dir, '999999.log'), log.subarray(offsetOf(5), offsetOf(10)))
    await truncate(join(dir, file), offsetOf(5))
    assert.equal(await damage(), undefined)
    for (const records of [4, 0]) {
      await truncate(join(dir, file), offsetOf(records))
      assert.equal(await damage(), 'writes are missing before its file 999999.log', `${records} records`)
    }
  })

  it('accepts an empty log file if the following log file starts with the next write', async () => {
    const database = new Level(dir)
    await database.put('after', 'reopening')
    await database.close()
    const current = join(dir, await onlyLog())
    await writeFile(join(dir, '999999.log'), await readFile(current))
    await truncate(current)
    assert.equal(await damage(), undefined)
  })

  it('ignores logs that LevelDB no longer replays', async () => {
    await writeFile(join(dir, '000001.log'), 'garbage, longer than a header')
    assert.equal(await damage(), undefined)
  })

  it('detects a missing log', async () => {
    await rm(join(dir, file))
    assert.equal(await damage(), `its file ${file} is missing`)
  })

  it('detects flipped bits in the manifest', async () => {
    const manifest = await manifestFile()
    const edits = await readFile(join(dir, manifest))
    for (let at = 0; at < edits.length; at++) {
      const changed = Buffer.from(edits)
      changed[at] = (changed[at] ?? 0) ^ 0x10
      await writeFile(join(dir, manifest), changed)
      assert.match((await damage()) ?? '', new RegExp(manifest), `byte ${at}`)
    }
  })

  it('makes opening the store fail with a one-line STORE_CORRUPT error if a bit of the log has flipped, leaving the files unchanged', async () => {
    const changed = Buffer.from(log)
    changed[200] = (changed[200] ?? 0) ^ 1
    await writeFile(join(dir, file), changed)
    const before = (await readdir(dir)).sort()
    await assert.rejects(openLevelStore(dir), (error: unknown) => {
      assert.ok(error instanceof GrapevineError)
      assert.equal(error.code, 'STORE_CORRUPT')
      assert.match(error.message, new RegExp(`${file} has invalid data from byte \\d+ on.*restore`))
      assert.ok(error.message.includes(dir))
      assert.ok(!error.message.includes('\n'))
      return true
    })
    assert.deepEqual((await readdir(dir)).sort(), before)
    assert.deepEqual(await readFile(join(dir, file)), changed)
  })

  it('makes opening the store fail with DATA_DIR_UNWRITABLE if a log is unreadable, without removing any file', async () => {
    // Reading a directory fails even for root, which ignores file permissions.
    await rm(join(dir, file))
    await mkdir(join(dir, file))
    const before = (await readdir(dir)).sort()
    await assert.rejects(openLevelStore(dir), { code: 'DATA_DIR_UNWRITABLE', message: new RegExp(file) })
    assert.deepEqual((await readdir(dir)).sort(), before)
  })

  it('accepts a valid 32 MB log', async () => {
    const size = 32 * 1024 * 1024
    const database = new Level<string, Uint8Array>(dir, { valueEncoding: 'view', writeBufferSize: 2 * size })
    for (let i = 0; i < 32; i++) await database.put(`k${i}`, Buffer.alloc(size / 32, i))
    await database.close()
    assert.equal(await damage(), undefined)
  })

  async function damage(): Promise<string | undefined> {
    return findLogDamage(dir, await manifestFile(), await readdir(dir))
  }

  async function manifestFile(): Promise<string> {
    return (await readFile(join(dir, 'CURRENT'), 'utf8')).trimEnd()
  }

  async function onlyLog(): Promise<string> {
    const logs = (await readdir(dir)).filter(name => name.endsWith('.log'))
    assert.equal(logs.length, 1)
    return logs[0] ?? assert.fail()
  }
})

/** Returns a valid, unfragmented (type FULL) log record of `byteCount` bytes, including its header. */
function fullRecord(byteCount: number): Buffer {
  const record = Buffer.alloc(byteCount, 'x')
  record.writeUInt16LE(byteCount - 7, 4)
  record.writeUInt8(1, 6)
  const crc = crc32c(record.subarray(6))
  record.writeUInt32LE((((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0, 0)
  return record
}

/** Returns the offsets of the records of a valid log, using only their length fields. */
function recordStarts(log: Buffer): { start: number; end: number; type: number }[] {
  const starts: { start: number; end: number; type: number }[] = []
  for (let at = 0; at < log.length;) {
    const left = BLOCK - (at % BLOCK)
    if (left < 7) {
      at += left
      continue
    }
    const end = at + 7 + log.readUInt16LE(at + 4)
    starts.push({ start: at, end, type: log.readUInt8(at + 6) })
    at = end
  }
  return starts
}
