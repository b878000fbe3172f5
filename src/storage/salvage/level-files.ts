/**
 * Verifies and salvages the files of a LevelDB. `level` never verifies the checksums of table blocks: a damaged block yields wrong rows,
 * is skipped silently, makes every later compaction fail, or aborts the process.
 *
 * Invariant: a salvage records the affected key ranges before it changes what LevelDB reads, and a crash at any point leaves each file
 * either salvaged or as it was.
 */
import { open, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing } from '../../../core/errors.ts'
import type { DamagedRange, FileDamage, KeyRange } from '../../../core/ports/storage/store.ts'
import { overlaps } from '../../../core/key-ranges.ts'
import { checkLog, numberOf, parseLog, sortedLogs, type LogEnd } from '../level-log.ts'
import { Manifest, type TableFile } from './level-manifest.ts'
import { Table } from './level-table.ts'
import { encodeLog, salvageLog } from './salvage-log.ts'
import { keyRangeOf, salvageTable } from './salvage-table.ts'

/** Holds the damaged ranges, as JSON, until the database is open and has stored them as rows. */
const RANGES_FILE = 'DAMAGED'

export interface DamagedFile {
  readonly file: string
  readonly isSalvageable: boolean
}

interface ManifestFile {
  readonly file: string
  readonly manifest: Manifest
  readonly state: 'intact' | 'corrected' | 'unusable'
}

export class LevelFiles {
  readonly #dir: string
  /** The largest size at which the current log has been seen. */
  #seenLog = { file: '000000.log', size: 0 }

  constructor(dir: string) {
    this.#dir = dir
  }

  /** Returns the manifest if it is damaged, or else the first damaged table that overlaps `range`. The database may be open. */
  async findDamaged(range: KeyRange): Promise<DamagedFile | undefined> {
    for await (const found of this.tables(range)) if (!(found instanceof Table)) return found
    return undefined
  }

  /** Reads the tables that overlap `range`. Yields each intact one, and names each damaged file. */
  async *tables(range: KeyRange): AsyncGenerator<Table | DamagedFile, void> {
    const current = await this.#readManifest()
    if (current === undefined) return
    if (current.state !== 'intact') {
      yield { file: current.file, isSalvageable: current.state === 'corrected' }
      return
    }
    for (const file of current.manifest.tables) {
      const table = overlaps(range, keyRangeOf(file)) ? await this.#readTable(file) : undefined
      if (table !== undefined) yield table.isIntact ? table : { file: nameOf(file), isSalvageable: true }
    }
  }

  /** Returns the logs with invalid data that an unfinished write cannot explain. */
  async damagedLogs(): Promise<string[]> {
    const damaged: string[] = []
    for (const file of await this.#logs()) {
      const log = await this.#read(file)
      if (log !== undefined && isBroken(await checkLog(log))) damaged.push(file)
    }
    return damaged
  }

  /** Screens for `lostLog` without reading a file: an open database always has a log, which only grows or gives way to a newer one. */
  async mayHaveLostLog(): Promise<boolean> {
    const file = (await this.#logs()).at(-1)
    if (file === undefined) return true
    const seen = this.#seenLog
    const size = (await stat(join(this.#dir, file)).catch(ignoreMissing))?.size
    if (size === undefined || numberOf(file) < numberOf(seen.file)) return true
    if (file === seen.file && size < seen.size) return true
    this.#seenLog = { file, size }
    return false
  }

  /**
   * Returns the current log of an open database if it was deleted or truncated, as by log rotation. If `isIdle`, no write is in progress
   * that could explain an incomplete end.
   */
  async lostLog(isIdle: boolean): Promise<string | undefined> {
    const logNumber = (await this.#readManifest())?.manifest.logNumber ?? 0
    if (logNumber === 0) return undefined
    const file = `${String(logNumber).padStart(6, '0')}.log`
    const sizeMin = this.#seenLog.file === file ? this.#seenLog.size : 0
    const log = await this.#read(file)
    // A compaction updates the manifest before it deletes a file.
    if (log === undefined)
      return (await this.#readManifest())?.manifest.logNumber === logNumber ? file : undefined
    if (log.length < sizeMin || (isIdle && parseLog(log).brokenAt !== undefined)) return file
    this.#seenLog = { file, size: log.length }
    return undefined
  }

  /** Returns a table that the manifest lists both before and after it was found missing, which rules out a compaction. */
  async missingTable(): Promise<string | undefined> {
    const listed = async (): Promise<string[]> => {
      const current = await this.#readManifest()
      return current?.state === 'intact' ? Array.from(current.manifest.tables, nameOf) : []
    }
    const before = await listed()
    const present = new Set(await readdir(this.#dir))
    const missing = before.filter(file => !present.has(file))
    return missing.length === 0 ? undefined : (await listed()).find(file => missing.includes(file))
  }

  /** Salvages the closed database. Returns the files that stay damaged, because `mayLose` refused one of their ranges. */
  async salvage(
    mayLose: (range: DamagedRange) => boolean,
    onSalvaged: (damage: FileDamage) => void,
  ): Promise<string[]> {
    const current = await this.#readManifest()
    if (current === undefined) return []
    const { manifest, state } = current
    if (state === 'unusable') return [current.file]
    const refused: string[] = []
    const accept = async (file: string, ranges: readonly DamagedRange[]): Promise<boolean> => {
      if (!ranges.every(mayLose)) {
        refused.push(file)
        return false
      }
      await this.#replace(RANGES_FILE, JSON.stringify([...(await this.recordedRanges()), ...ranges]))
      onSalvaged({ file, ranges })
      return true
    }
    for (const file of await this.damagedLogs()) {
      if (numberOf(file) < manifest.logNumber) continue
      const { writes, damage } = salvageLog(await readFile(join(this.#dir, file)))
      if (await accept(file, damage)) await this.#replace(file, encodeLog(writes))
    }
    const sizes = new Map<number, number>()
    for (const file of manifest.tables) {
      const table = await this.#readTable(file)
      if (table === undefined || table.isIntact) continue
      const { appendix, damage } = await salvageTable(table, file, manifest.lastSequence)
      if (!(await accept(nameOf(file), damage))) continue
      // The file is replaced, not extended, because a clone of the store may have a hard link to it.
      const original = Buffer.concat([await readFile(join(this.#dir, nameOf(file)))], file.size)
      await this.#replace(nameOf(file), Buffer.concat([original, appendix]))
      sizes.set(file.number, file.size + appendix.length)
    }
    if (sizes.size > 0 || state === 'corrected')
      await this.#replace(current.file, encodeLog(manifest.editsWith(sizes)))
    if (state === 'corrected') onSalvaged({ file: current.file, ranges: [] })
    return refused
  }

  /** Returns the ranges of all salvages since `forgetRanges`. */
  async recordedRanges(): Promise<DamagedRange[]> {
    return JSON.parse((await this.#read(RANGES_FILE))?.toString() ?? '[]') as DamagedRange[]
  }

  forgetRanges(): Promise<void> {
    return rm(join(this.#dir, RANGES_FILE), { force: true })
  }

  /** Oldest first. */
  async #logs(): Promise<string[]> {
    return sortedLogs(await readdir(this.#dir).catch(() => []))
  }

  /** Returns undefined if there is no manifest, which opening the database reports unless it is new. */
  async #readManifest(): Promise<ManifestFile | undefined> {
    const file = (await this.#read('CURRENT'))?.toString().trimEnd() ?? ''
    const bytes = /^MANIFEST-\d+$/.test(file) ? await this.#read(file) : undefined
    if (bytes === undefined) return undefined
    const edits = parseLog(bytes)
    if (!isBroken(edits)) return { file, manifest: new Manifest(edits.writes), state: 'intact' }
    const { writes, damage } = salvageLog(bytes)
    const manifest = new Manifest(writes.map(write => [write]))
    return { file, manifest, state: damage.length === 0 ? 'corrected' : 'unusable' }
  }

  async #readTable(file: TableFile): Promise<Table | undefined> {
    const bytes = await this.#read(nameOf(file))
    return bytes && new Table(bytes.subarray(0, file.size))
  }

  /** Returns undefined if the file is missing, as after a compaction. */
  #read(file: string): Promise<Buffer | undefined> {
    return readFile(join(this.#dir, file)).catch(ignoreMissing)
  }

  async #replace(file: string, content: Buffer | string): Promise<void> {
    const temporary = join(this.#dir, 'SALVAGE')
    await writeFile(temporary, content, { flush: true })
    await rename(temporary, join(this.#dir, file))
    const directory = await open(this.#dir)
    await directory.sync().finally(() => directory.close())
  }
}

function isBroken({ brokenAt, isTorn }: LogEnd): boolean {
  return brokenAt !== undefined && !isTorn
}

function nameOf({ number }: TableFile): string {
  return `${String(number).padStart(6, '0')}.ldb`
}
