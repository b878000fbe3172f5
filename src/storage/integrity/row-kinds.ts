/** What the verification needs to know about each kind of row. */
import type { DamagedRange, StoreOperation } from '../../../core/ports/storage/store.ts'
import { hasValidChecksum } from '../record-seal.ts'
import { ALL_KEYS, overlaps } from '../../../core/key-ranges.ts'

/** The rows with a record checksum (record-seal.ts). Only the checksums of LevelDB's files cover the others. */
const SEALED = /^(?:session\/|outbox\/|retained|seen|sequence\/|coordination\/epoch)/
export const EPOCH_KEY = 'coordination/epoch'
/** The rest of such a key is a `DamagedRange` that awaits repair, as a JSON array. These rows are not replicated. */
export const DAMAGE_PREFIX = 'damaged/'

const EMBEDDED_STORE = { from: 'coordination/key/', to: 'coordination/revision\0' }
const OWNERSHIP_RECORD = /^coordination\/key\/\/grapevine\/[^/]+\/sessions\//

export function isSealed(key: string): boolean {
  return SEALED.test(key)
}

export function isDamaged(key: string, value: Uint8Array): boolean {
  if (!isSealed(key) || hasValidChecksum(key, value)) return false
  // Early builds stored the epoch as plain JSON.
  return key !== EPOCH_KEY || value[0] !== '{'.charCodeAt(0)
}

/** False if the embedded coordination store may have lost settings. Without a ban or a user's last change, a client could gain access. */
export function sparesSettings(range: DamagedRange): boolean {
  if (!range.hasGaps || !overlaps(range, EMBEDDED_STORE)) return true
  return OWNERSHIP_RECORD.test(range.from) && OWNERSHIP_RECORD.test(range.to)
}

export function damageRow({ from, to, hasGaps }: DamagedRange): StoreOperation {
  return { type: 'put', key: DAMAGE_PREFIX + JSON.stringify([from, to, hasGaps]), value: Uint8Array.of(1) }
}

/** Returns the whole key space if the key is itself damaged. */
export function parseDamageKey(key: string): DamagedRange {
  try {
    const [from, to, hasGaps] = JSON.parse(key.slice(DAMAGE_PREFIX.length)) as unknown[]
    return { from: String(from), to: String(to), hasGaps: hasGaps === true }
  } catch {
    return { ...ALL_KEYS, hasGaps: true }
  }
}
