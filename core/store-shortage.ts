import type { CoordinationStoreStatus } from './ports/coordination-store.ts'

/** Fractions of the quota in use. Etcd mode stops writing at 0.7, and new persistent sessions are refused from 0.8. */
const TARGET = 0.72
const ENDS_EMPTY_SESSIONS = 0.74
const ENDS_ANY_SESSIONS = 0.77

/** A deleted record takes space until it is compacted, at most ten minutes later, and the size is read every 30 seconds. */
export const STORE_SETTLE_MS = 11 * 60_000

/** How many abandoned sessions must end because the coordination store is short of space (PROTOCOL 7.6). */
export interface StoreShortage {
  /** The fraction of all sessions. */
  readonly fraction: number
  /** True while only empty sessions end, so that no member ends one with messages while another still has empty ones. */
  readonly sparesMessages: boolean
}

/** Only the bytes in use count, because ending sessions does not shrink a fragmented file. */
export function storeShortageOf(status: CoordinationStoreStatus | undefined): StoreShortage | undefined {
  if (status?.quotaBytes === undefined) return undefined
  const used = status.sizeInUseBytes / status.quotaBytes
  if (used < ENDS_EMPTY_SESSIONS) return undefined
  return { fraction: 1 - TARGET / used, sparesMessages: used < ENDS_ANY_SESSIONS }
}
