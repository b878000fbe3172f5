/** Estimates how much of a LevelDB table file is garbage: deletion markers, and rows that have since been deleted or overwritten. */
import { open, type FileHandle } from 'node:fs/promises'
import { ignoreMissing } from '../../../core/errors.ts'
import type { LevelDatabase } from '../level-database.ts'
import { LevelReader } from '../salvage/level-bytes.ts'
import {
  FOOTER_BYTES,
  KEY_SUFFIX_BYTES,
  readHandle,
  Table,
  TRAILER_BYTES,
  type BlockHandle,
  type TableEntry,
} from '../salvage/level-table.ts'

const BYTES_PER_SAMPLE = 256 * 1024
/** Multiples of this number, modulo 1, are spread evenly but do not follow a periodic pattern in the rows. */
const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2

/**
 * Returns the estimated bytes of garbage, or 0 if a compaction has replaced the file. It compares a sample of the file's entries with the
 * database's current rows, so the result does not depend on compression, or on when and how the rows were removed.
 */
export async function estimateGarbage(database: LevelDatabase, path: string, size: number): Promise<number> {
  const file = await open(path).catch(ignoreMissing)
  if (file === undefined) return 0
  const sample = await sampleEntries(file, size).finally(() => file.close())
  const keys = sample.map(({ key }) => key.subarray(0, -KEY_SUFFIX_BYTES).toString())
  const rows: (Uint8Array | undefined)[] = await database.getMany(keys, { fillCache: false })
  const obsolete = sample.filter(({ value }, index) => {
    const row = rows[index]
    return row === undefined || !value.equals(row)
  })
  return (size * obsolete.length) / Math.max(1, sample.length)
}

/** Chooses entries with a probability in proportion to their size. */
async function sampleEntries(file: FileHandle, size: number): Promise<TableEntry[]> {
  const read = async (position: number, length: number): Promise<Buffer> =>
    (await file.read(Buffer.alloc(length), 0, length, position)).buffer
  // A damaged block yields no entries; the scrubber repairs it.
  const entriesOf = async (block: BlockHandle): Promise<TableEntry[]> => {
    if (block.offset + block.size > size) return []
    const part = new Table(await read(block.offset, block.size + TRAILER_BYTES))
    const inPart = { offset: 0, size: block.size }
    return part.isBlockIntact(inPart) ? part.read(inPart).entries : []
  }
  const index = new Table(await read(size - FOOTER_BYTES, FOOTER_BYTES)).indexBlock
  if (index === undefined) return []
  const blocks = (await entriesOf(index)).map(({ value }) => readHandle(new LevelReader(value)))
  const count = Math.min(blocks.length, Math.ceil(size / BYTES_PER_SAMPLE))
  const sample: TableEntry[] = []
  for (let i = 0; i < count; i++) {
    const fraction = ((size + i) * GOLDEN_RATIO) % 1
    const block = itemAt((i + fraction) / count, blocks, handle => handle.size)
    const entries = block === undefined ? [] : await entriesOf(block)
    const entry = itemAt(fraction, entries, ({ key, value }) => key.length + value.length)
    if (entry !== undefined) sample.push(entry)
  }
  return sample
}

/** Returns the item at this fraction of the items' total size. */
function itemAt<T>(fraction: number, items: readonly T[], sizeOf: (item: T) => number): T | undefined {
  let left = fraction * items.reduce((sum, item) => sum + sizeOf(item), 0)
  return items.find(item => (left -= sizeOf(item)) < 0)
}
