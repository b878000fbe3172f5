import { setImmediate } from 'node:timers/promises'
import { crc32c } from '@node-rs/crc32'
import { unmasked } from './salvage/level-checksum.ts'

/*
 * LevelDB's log format (its doc/log_format.md): blocks of 32 KiB; in them records of checksum (4 bytes, little-endian, a masked
 * CRC-32C of type and payload), length (2), type (1) and payload; the last bytes of a block that hold no header are padding.
 * Each write is one `full` record, or a `first`, any number of `middle` and a `last`.
 */
export const BLOCK_BYTES = 32 * 1024
export const HEADER_BYTES = 7
/** The smallest unit that a disk writes. `isTorn` assumes that the zeros in a partly written record start at a multiple of it. */
const SECTOR_BYTES = 512
/** A few milliseconds of work. */
const RECORDS_PER_STEP = 2000
export const types = { full: 1, first: 2, middle: 3, last: 4 } as const

/** The content of a log up to its end or its first invalid record. */
export interface LogContent {
  /** The complete writes, each as a list of fragments that are views into the log. */
  readonly writes: readonly (readonly Uint8Array[])[]
  /** Offset of the first invalid record or incomplete write, if any. */
  readonly brokenAt: number | undefined
  /** True if the invalid data at `brokenAt` can be explained by a crash during the last write. Meaningless without `brokenAt`. */
  readonly isTorn: boolean
}

export type LogEnd = Omit<LogContent, 'writes'>

/** Returns the logs among a directory's files, oldest first. */
export function sortedLogs(files: readonly string[]): string[] {
  return files.filter(file => /^\d+\.log$/.test(file)).sort((a, b) => numberOf(a) - numberOf(b))
}

export function numberOf(file: string): number {
  return Number.parseInt(file, 10)
}

/** Parses a log up to its first invalid record. */
export function parseLog(log: Buffer): LogContent {
  const writes: Uint8Array[][] = []
  const reader = writesOf(log)
  for (;;) {
    const next = reader.next()
    if (next.done === true) return { ...next.value, writes }
    writes.push(next.value)
  }
}

/** Like `parseLog`, without keeping the writes. It does not block the event loop, however large the log is. */
export async function checkLog(log: Buffer): Promise<LogEnd> {
  const reader = writesOf(log)
  for (let records = 0; ;) {
    const next = reader.next()
    if (next.done === true) return next.value
    records += next.value.length
    if (records < RECORDS_PER_STEP) continue
    records = 0
    await setImmediate()
  }
}

function* writesOf(log: Buffer): Generator<Uint8Array[], LogEnd> {
  let fragments: Uint8Array[] = []
  let writeStart: number | undefined
  let at = 0
  while (at < log.length) {
    const blockEnd = Math.min(log.length, at - (at % BLOCK_BYTES) + BLOCK_BYTES)
    if (blockEnd - at < HEADER_BYTES && blockEnd % BLOCK_BYTES === 0) {
      at = blockEnd // skip the padding
      continue
    }
    const end = recordEnd(log, at, blockEnd)
    if (end === undefined) return { brokenAt: at, isTorn: isTorn(log, at, blockEnd) }
    const type = log[at + 6]
    const isStart = type === types.full || type === types.first
    if (isStart !== (writeStart === undefined)) return { brokenAt: writeStart ?? at, isTorn: false }
    writeStart ??= at
    fragments.push(log.subarray(at + HEADER_BYTES, end))
    if (type === types.full || type === types.last) {
      yield fragments
      fragments = []
      writeStart = undefined
    }
    at = end
  }
  return { brokenAt: writeStart, isTorn: true }
}

/** Returns the end offset of the record at `at`, or undefined if it is invalid. */
export function recordEnd(log: Buffer, at: number, blockEnd: number): number | undefined {
  if (at + HEADER_BYTES > blockEnd) return undefined
  const end = at + HEADER_BYTES + log.readUInt16LE(at + 4)
  const type = log.readUInt8(at + 6)
  if (end > blockEnd || type < types.full || type > types.last) return undefined
  return unmasked(log.readUInt32LE(at)) === crc32c(log.subarray(at + 6, end)) ? end : undefined
}

/** True if the invalid record at `at` can be the last write, torn by a crash. */
export function isTorn(log: Buffer, at: number, blockEnd: number): boolean {
  let zerosFrom = log.length
  while (zerosFrom > at && log[zerosFrom - 1] === 0) zerosFrom--
  if (zerosFrom === at) return true
  if (at + HEADER_BYTES > blockEnd) return true // A header cut short can occur only at the end of the log.
  const unwrittenFrom = Math.ceil(zerosFrom / SECTOR_BYTES) * SECTOR_BYTES
  if (unwrittenFrom < at + HEADER_BYTES) return true
  const end = at + HEADER_BYTES + log.readUInt16LE(at + 4)
  const type = log.readUInt8(at + 6)
  const fits = end <= at - (at % BLOCK_BYTES) + BLOCK_BYTES
  if (!fits || type < types.full || type > types.last) return false
  if (unwrittenFrom < Math.min(end, log.length)) return true
  // A record that extends past the end of the log is truncated, unless only its length field is corrupt.
  return end > log.length && !hasValidPrefix(log, at)
}

/** True if the record at `at`, in the last block, would be valid with a different length. */
function hasValidPrefix(log: Buffer, at: number): boolean {
  const expected = unmasked(log.readUInt32LE(at))
  let crc = crc32c(log.subarray(at + 6, at + HEADER_BYTES))
  for (let end = at + HEADER_BYTES; ; end++) {
    if (crc === expected) return true
    if (end >= log.length) return false
    crc = crc32c(log.subarray(end, end + 1), crc)
  }
}
