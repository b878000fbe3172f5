import type { IKeyValue } from 'etcd3'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'

/** Converts an etcd key-value to a store entry. etcd3 represents int64 revisions as decimal strings. */
export function toEntry(kv: IKeyValue): CoordinationEntry {
  return {
    key: kv.key.toString(),
    value: kv.value,
    createRevision: Number(kv.create_revision),
    modRevision: Number(kv.mod_revision),
    leaseId: kv.lease,
  }
}

/** Returns the range of keys that start with `prefix`. UTF-8 has no byte 0xff, so the last byte can be incremented. */
export function prefixRange(prefix: string): { key: Buffer; range_end: Buffer } {
  const key = Buffer.from(prefix)
  const end = Buffer.from(key)
  const last = end.length - 1
  if (last < 0) return { key: Buffer.from([0]), range_end: Buffer.from([0]) }
  end[last] = (end[last] as number) + 1
  return { key, range_end: end }
}
