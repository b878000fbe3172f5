import { batches } from '../../core/collections/batches.ts'
import type { CoordinationOperation, CoordinationTransaction } from '../../core/ports/coordination-store.ts'
import { isAtRevision } from '../store/store-calls.ts'

const WRITES_PER_TRANSACTION = 50
/** etcd refuses requests above 1.5 MiB by default, and each key is sent twice. */
const BYTES_PER_TRANSACTION = 512 * 1024

export interface SettingWrite {
  readonly key: string
  /** Undefined deletes the key. */
  readonly value?: Uint8Array | undefined
  /** The mod revision that the key must have; 0 if it must be absent. */
  readonly atRevision: number
}

export function writeBatches(writes: Iterable<SettingWrite>): Iterable<SettingWrite[]> {
  const bytesOf = ({ key, value }: SettingWrite): number => Buffer.byteLength(key) + (value?.length ?? 0)
  return batches(writes, WRITES_PER_TRANSACTION, BYTES_PER_TRANSACTION, bytesOf)
}

export function allOrNothing(writes: readonly SettingWrite[]): CoordinationTransaction {
  return {
    compare: writes.map(({ key, atRevision }) => isAtRevision(key, atRevision)),
    success: writes.map(({ key, value }) => (value ? { type: 'put', key, value } : { type: 'delete', key })),
    failure: [],
  }
}

/** Returns an operation whose conflict does not fail the enclosing transaction. */
export function ifUnchanged(write: SettingWrite): CoordinationOperation {
  return { type: 'transaction', transaction: allOrNothing([write]) }
}
