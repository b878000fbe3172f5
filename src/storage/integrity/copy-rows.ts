/** Repairs a range of a store from another copy: an owner's from a replica, or a replica's from its owner. */
import type { KeyRange, StoreOperation, StorePage } from '../../../core/ports/storage/store.ts'
import { bodyEnd } from '../record-seal.ts'
import { replicatedPartsOf } from '../replication/replicated-keys.ts'
import type { CheckedStore } from './checked-store.ts'
import { pagesIn } from '../../../core/key-ranges.ts'
import { isDamaged } from './row-kinds.ts'

export interface FetchedRows {
  /** The first rows of the range; empty if it has none. They may be damaged. */
  readonly rows: StorePage
  /** True if the two copies have the same writes, except those that the requester's store received after the request. */
  readonly isCurrent: boolean
  /** False if the other copy knows of damage in the range. */
  readonly isIntact: boolean
}

/** Resolves with undefined if the copy is unreachable. Unless `isContinued`, the other node first verifies its files for the range. */
export type FetchRows = (range: KeyRange, isContinued: boolean) => Promise<FetchedRows | undefined>

/** `unavailable`: the copy is unreachable or lagging, so a later attempt may do better. */
export type CopyQuality = 'good' | 'damaged' | 'unavailable'

/**
 * Replaces missing and damaged rows. With `mayBeOutdated`, a good copy also overrides rows that look valid, because a lost write exposes
 * the row's older version. Damaged rows that the copy lacks are left to the caller.
 */
export async function copyRows(
  store: CheckedStore,
  fetch: FetchRows,
  range: KeyRange,
  mayBeOutdated: boolean,
): Promise<{ readonly quality: CopyQuality; readonly count: number }> {
  let quality = 'good' as CopyQuality
  let count = 0
  for (const { from: start, to } of replicatedPartsOf(range)) {
    let from = start
    const planPage = async (): Promise<StoreOperation[]> => {
      const fetched = await fetch({ from, to }, from !== start)
      const last = fetched?.rows.at(-1)
      const covered = { from, to: last === undefined ? to : `${last[0]}\0` }
      from = covered.to
      if (fetched?.isCurrent !== true) quality = 'unavailable'
      else if (!fetched.isIntact && quality === 'good') quality = 'damaged'
      if (fetched === undefined) return []
      const own = new Map<string, Uint8Array>()
      for await (const page of pagesIn(store.disk, covered)) for (const row of page) own.set(...row)
      return differences(own, fetched, mayBeOutdated && quality === 'good')
    }
    while (from !== to && quality !== 'unavailable') count += (await store.repair(planPage)).length
  }
  return { quality, count }
}

function differences(
  own: Map<string, Uint8Array>,
  { rows, isCurrent }: FetchedRows,
  overrides: boolean,
): StoreOperation[] {
  const isBetter = (key: string, value: Uint8Array): boolean => {
    const mine = own.get(key)
    if (mine === undefined) return isCurrent
    if (isDamaged(key, mine)) return isCurrent || isSameRecord(mine, value)
    return overrides && Buffer.compare(mine, value) !== 0
  }
  const operations: StoreOperation[] = []
  for (const [key, value] of rows) {
    if (!isDamaged(key, value) && isBetter(key, value)) operations.push({ type: 'put', key, value })
    own.delete(key)
  }
  if (overrides)
    for (const [key, value] of own) if (!isDamaged(key, value)) operations.push({ type: 'del', key })
  return operations
}

/** An equal checksum or an equal body proves that even a lagging copy has the version that was damaged. */
function isSameRecord(damaged: Uint8Array, good: Uint8Array): boolean {
  const isEqual = (start: number, end?: number): boolean =>
    Buffer.compare(damaged.subarray(start, end), good.subarray(start, end)) === 0
  return isEqual(bodyEnd(good)) || isEqual(0, bodyEnd(good))
}
