import { isUtf8 } from 'node:buffer'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { DamagedRange, KeyRange, StorePage } from '../../../core/ports/storage/store.ts'
import { isDamaged, isSealed } from '../integrity/row-kinds.ts'
import type { TableFile } from './level-manifest.ts'
import { KEY_SUFFIX_BYTES, TableAppendix, type Table, type TableEntry } from './level-table.ts'

const PUT = 1

/** Adjacent damaged blocks. */
interface DamagedRun {
  readonly entries: TableEntry[]
  hasGaps: boolean
}

/**
 * Returns the bytes that make a damaged table valid again, and the key ranges that may have changed. Rows with a wrong record checksum
 * stay, so that they keep hiding their older versions until they are repaired or reported.
 */
export async function salvageTable(
  table: Table,
  file: TableFile,
  lastSequence: number,
): Promise<{ readonly appendix: Buffer; readonly damage: DamagedRange[] }> {
  const appendix = new TableAppendix(file.size)
  const damage: DamagedRange[] = []
  /** The last key of the last good block. */
  let previous: Buffer | undefined
  let run: DamagedRun | undefined
  const endRun = (next: Buffer | undefined): void => {
    if (run === undefined) return
    const isPlausible = ({ key }: TableEntry): boolean =>
      isWellFormed(key, lastSequence) &&
      (previous === undefined ? compareKeys(key, file.smallest) >= 0 : compareKeys(key, previous) > 0) &&
      (next === undefined ? compareKeys(key, file.largest) <= 0 : compareKeys(key, next) < 0)
    const hasGaps = run.hasGaps || !run.entries.every(isPlausible)
    const kept = run.entries.filter(
      entry => isPlausible(entry) && (!hasGaps || isSealed(storeKey(entry.key))),
    )
    appendix.add(kept.sort((a, b) => compareKeys(a.key, b.key)))
    const from = previous === undefined ? storeKey(file.smallest) : `${storeKey(previous)}\0`
    damage.push({ from, to: `${storeKey(next ?? file.largest)}\0`, hasGaps })
    run = undefined
  }

  for (const block of table.indexedBlocks() ?? table.scannedBlocks()) {
    const isIntact = table.isBlockIntact(block)
    const isGood = isIntact || table.correct(block)
    const { entries, isWhole } = table.read(block)
    if (isGood) {
      endRun(entries[0]?.key)
      appendix.add(entries, isIntact ? block : undefined)
      previous = entries.at(-1)?.key
      if (previous?.equals(file.largest) === true) break
    } else {
      run ??= { entries: [], hasGaps: false }
      for (const entry of entries) run.entries.push(entry)
      // Damage that spans several entries breaks the block's structure. If that is whole, a damaged row explains the wrong checksum.
      run.hasGaps ||= !isWhole || !entries.some(isDamagedPut)
    }
    await nextTurn()
  }
  endRun(undefined)
  return { appendix: appendix.finish(), damage }
}

/** Yields the puts of an intact table, one block at a time. Returns false at a key that is malformed or out of order. */
export function* rowsOf(table: Table): Generator<StorePage, boolean> {
  let previous: Buffer = Buffer.alloc(0)
  for (const block of table.indexedBlocks() ?? []) {
    const rows: [string, Uint8Array][] = []
    for (const { key, value } of table.read(block).entries) {
      const bare = withoutSuffix(key)
      if (!isUtf8(bare) || bare.compare(previous) < 0) return false
      previous = bare
      if (key.at(-KEY_SUFFIX_BYTES) === PUT) rows.push([bare.toString(), value])
    }
    yield rows
  }
  return true
}

export function keyRangeOf({ smallest, largest }: TableFile): KeyRange {
  return { from: storeKey(smallest), to: `${storeKey(largest)}\0` }
}

function isDamagedPut({ key, value }: TableEntry): boolean {
  return key.at(-KEY_SUFFIX_BYTES) === PUT && isDamaged(storeKey(key), value)
}

function isWellFormed(key: Buffer, lastSequence: number): boolean {
  const suffix = suffixOf(key)
  return isUtf8(withoutSuffix(key)) && (suffix & 0xffn) <= PUT && suffix >> 8n <= lastSequence
}

/** LevelDB's order of internal keys: by the store's key, then newest first. */
function compareKeys(a: Buffer, b: Buffer): number {
  return withoutSuffix(a).compare(withoutSuffix(b)) || Number(suffixOf(b) - suffixOf(a))
}

function storeKey(key: Buffer): string {
  return withoutSuffix(key).toString()
}

function withoutSuffix(key: Buffer): Buffer {
  return key.subarray(0, -KEY_SUFFIX_BYTES)
}

function suffixOf(key: Buffer): bigint {
  return key.readBigUInt64LE(key.length - KEY_SUFFIX_BYTES)
}
