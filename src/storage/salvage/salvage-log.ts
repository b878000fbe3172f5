import { isUtf8 } from 'node:buffer'
import type { DamagedRange } from '../../../core/ports/storage/store.ts'
import { ALL_KEYS, rangeOfKey } from '../../../core/key-ranges.ts'
import { isDamaged } from '../integrity/row-kinds.ts'
import { BLOCK_BYTES, HEADER_BYTES, isTorn, recordEnd, types } from '../level-log.ts'
import { LevelReader, parses } from './level-bytes.ts'
import { checksumOf, correctBit } from './level-checksum.ts'

/** The sequence (8) and the operation count (4) of a write. */
const WRITE_HEADER_BYTES = 12
const PUT = 1
const UNKNOWN_ROWS: DamagedRange = { ...ALL_KEYS, hasGaps: true }

interface LogRecord {
  /** Undefined if the record's header is unusable. */
  readonly type: number | undefined
  readonly payload: Buffer
  readonly isIntact: boolean
}

/** Returns the usable writes of a damaged log, and the key ranges that may have changed. Modifies `log`. */
export function salvageLog(log: Buffer): { readonly writes: Buffer[]; readonly damage: DamagedRange[] } {
  const writes: Buffer[] = []
  const damage = new Set<DamagedRange>()
  let records: LogRecord[] = []
  for (const record of recordsOf(log)) {
    const { type } = record
    const isStart = type === types.full || type === types.first
    if (type === undefined || isStart !== (records.length === 0)) {
      damage.add(UNKNOWN_ROWS)
      records = []
      if (!isStart) continue
    }
    records.push(record)
    if (type === types.first || type === types.middle) continue
    const write = Buffer.concat(records.map(({ payload }) => payload))
    const damagedKeys = records.every(({ isIntact }) => isIntact) ? [] : damagedKeysOf(write)
    if (damagedKeys === undefined) damage.add(UNKNOWN_ROWS)
    else writes.push(write)
    for (const key of damagedKeys ?? []) damage.add({ ...rangeOfKey(key), hasGaps: false })
    records = []
  }
  return { writes, damage: [...damage] }
}

function* recordsOf(log: Buffer): Generator<LogRecord> {
  for (let blockStart = 0; blockStart < log.length; blockStart += BLOCK_BYTES) {
    const blockEnd = Math.min(log.length, blockStart + BLOCK_BYTES)
    for (let at = blockStart; at + HEADER_BYTES <= blockEnd;) {
      const validEnd = recordEnd(log, at, blockEnd)
      if (validEnd === undefined && isTorn(log, at, blockEnd)) return
      const statedEnd = at + HEADER_BYTES + log.readUInt16LE(at + 4)
      let end = validEnd ?? at + HEADER_BYTES
      if (validEnd === undefined) while (end < blockEnd && recordEnd(log, end, blockEnd) === undefined) end++
      const isPadded = end === blockEnd && statedEnd < end && end - statedEnd < HEADER_BYTES
      if (isPadded) end = statedEnd
      const isIntact = validEnd !== undefined || correctBit(log.subarray(at + 6, end), log.readUInt32LE(at))
      const type = isIntact || end === statedEnd ? log[at + 6] : undefined
      yield { type, payload: log.subarray(at + HEADER_BYTES, end), isIntact }
      at = end
    }
  }
}

/** Returns the rows that explain a write's wrong checksum; undefined if there are none, or the write is malformed. */
function damagedKeysOf(write: Buffer): string[] | undefined {
  const keys: string[] = []
  const reader = new LevelReader(write)
  const isParsed = parses(() => {
    for (let count = reader.bytes(WRITE_HEADER_BYTES).readUInt32LE(8); count > 0; count--) {
      const [type, key] = [reader.fixed(1), reader.bytes()]
      if (type > PUT || !isUtf8(key)) throw new RangeError('invalid operation')
      if (type === PUT && isDamaged(key.toString(), reader.bytes())) keys.push(key.toString())
    }
  })
  return isParsed && reader.isAtEnd && keys.length > 0 ? keys : undefined
}

export function encodeLog(writes: readonly Buffer[]): Buffer {
  const parts: Buffer[] = []
  let free = BLOCK_BYTES
  for (const write of writes)
    for (let at = 0, isFirst = true; at < write.length; isFirst = false) {
      if (free < HEADER_BYTES) {
        parts.push(Buffer.alloc(free))
        free = BLOCK_BYTES
      }
      const payload = write.subarray(at, at + free - HEADER_BYTES)
      at += payload.length
      const [ending, continuing] = isFirst ? [types.full, types.first] : [types.last, types.middle]
      const record = Buffer.concat([Buffer.alloc(HEADER_BYTES), payload])
      record.writeUInt16LE(payload.length, 4)
      record.writeUInt8(at === write.length ? ending : continuing, 6)
      record.writeUInt32LE(checksumOf(record.subarray(6)))
      parts.push(record)
      free -= record.length
    }
  return Buffer.concat(parts)
}
