/** The LevelDB operations behind `SpaceReclaimer`. */
import { readdir, readFile, stat, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { ALL_KEYS } from '../../../core/key-ranges.ts'
import { ignoreMissing } from '../../../core/errors.ts'
import { oneAtATime } from '../../../core/promises.ts'
import { Table } from '../salvage/level-table.ts'
import type { SalvagingLevel } from '../salvage/salvaging-level.ts'
import { estimateGarbage } from './table-garbage.ts'

export interface TableInfo {
  readonly file: string
  readonly size: number
  readonly smallest: Buffer
  readonly largest: Buffer
}

/** An inclusive key range, with the tables of all levels that begin in it. */
export interface Slice {
  readonly from: Buffer
  readonly to: Buffer
  readonly tables: readonly TableInfo[]
}

/** A line of the property `leveldb.sstables`: file number, size, smallest and largest key. */
const TABLE_LINE = /^ (\d+):(\d+)\['(.*)' @ \d+ : \d \.\. '(.*)' @ \d+ : \d\]$/gm
/** No row's key ends with this. */
const MARKER_SUFFIX = '\0compaction'

/** A manual compaction occupies a libuv thread, which writes need too, so the stores of a process take turns. */
const compactRange = oneAtATime((files: SalvagingLevel, from: string, to: string) =>
  files.database.compactRange(from, to),
)

export class LevelCompaction {
  readonly #dir: string
  readonly #files: SalvagingLevel
  readonly #writeMarkers: (keys: readonly string[]) => Promise<void>

  /** `writeMarkers` deletes keys that do not exist. */
  constructor(dir: string, files: SalvagingLevel, writeMarkers: (keys: readonly string[]) => Promise<void>) {
    this.#dir = dir
    this.#files = files
    this.#writeMarkers = writeMarkers
  }

  tables(): TableInfo[] {
    const lines = this.#files.database.getProperty('leveldb.sstables').matchAll(TABLE_LINE)
    return Array.from(lines, ([, number = '', size, smallest = '', largest = '']) => ({
      file: `${number.padStart(6, '0')}.ldb`,
      size: Number(size),
      smallest: unescapeKey(smallest),
      largest: unescapeKey(largest),
    }))
  }

  /** Estimates the bytes that a compaction would remove from the table. */
  garbageIn({ file, size }: TableInfo): Promise<number> {
    return estimateGarbage(this.#files.database, join(this.#dir, file), size)
  }

  async freeBytes(): Promise<number> {
    const { bavail, bsize } = await statfs(this.#dir)
    return bavail * bsize
  }

  /** The size of the write-ahead log, which `flushLog` and `compact` rewrite as a table. */
  async logBytes(): Promise<number> {
    let bytes = 0
    for (const file of await readdir(this.#dir))
      if (file.endsWith('.log')) bytes += (await stat(join(this.#dir, file)).catch(ignoreMissing))?.size ?? 0
    return bytes
  }

  flushLog(): Promise<void> {
    return compactRange(this.#files, '\0', '\0')
  }

  async compact(slice: Slice): Promise<void> {
    // A compaction would give damaged blocks valid checksums.
    for (const { file, size } of overlapping(this.tables(), slice)) {
      const bytes = await readFile(join(this.#dir, file)).catch(ignoreMissing)
      if (bytes !== undefined && !new Table(bytes.subarray(0, size)).isIntact)
        await this.#files.verify(ALL_KEYS)
    }
    // LevelDB rewrites a table of its deepest level only if a newer entry falls into that table's range.
    await this.#writeMarkers(slice.tables.map(({ smallest }) => smallest.toString() + MARKER_SUFFIX))
    await compactRange(this.#files, slice.from.toString(), slice.to.toString() + MARKER_SUFFIX)
  }
}

export function overlapping(tables: readonly TableInfo[], { from, to }: Slice): TableInfo[] {
  return tables.filter(({ smallest, largest }) => smallest.compare(to) <= 0 && largest.compare(from) >= 0)
}

/** LevelDB does not escape a backslash, so a key can be misread. That only shifts the range of a compaction. */
function unescapeKey(text: string): Buffer {
  const toByte = (_: string, hex: string): string => String.fromCharCode(Number.parseInt(hex, 16))
  return Buffer.from(text.replace(/\\x([0-9a-f]{2})/g, toByte), 'latin1')
}
