import { crc32 } from 'node:zlib'
import { crc32c } from '@node-rs/crc32'
import type { KeyRange, Store, StoreOperation, StorePage } from '../../../core/ports/storage/store.ts'
import { pagesOf } from '../pages.ts'
import { intersection, rangeOfPrefix } from '../../../core/key-ranges.ts'

/**
 * The replicated key prefixes: sessions, queues, shared payloads, outboxes, deduplication ids, the saved `Timeline` and the `EpochMark`.
 * Sorted, and none is a prefix of another. Retained messages are excluded because they are replicated separately (PROTOCOL 10).
 */
const REPLICATED_PREFIXES = ['coordination/epoch', 'outbox/', 'retained-alive', 'seen', 'session/'] as const
const REPLICATED = new RegExp(`^(?:${REPLICATED_PREFIXES.join('|')})`)

export function isReplicated(key: string): boolean {
  return REPLICATED.test(key)
}

export function replicatedPartsOf(range: KeyRange): KeyRange[] {
  return REPLICATED_PREFIXES.flatMap(prefix => intersection(range, rangeOfPrefix(prefix)) ?? [])
}

/** Yields all committed replicated entries in key order, in non-empty pages. The pages are not one snapshot. */
export async function* readReplicated(store: Pick<Store, 'page'>): AsyncGenerator<StorePage, void> {
  for (const prefix of REPLICATED_PREFIXES) yield* pagesOf(store, prefix)
}

/** Keys that survive `deleteReplicated` after a failover, because the `EpochMark` and the timeline are not session data. */
const KEPT: readonly string[] = ['coordination/epoch', 'retained-alive']

/** Deletes all replicated rows except `KEPT`. Resolves when the deletion is committed. */
export async function deleteReplicated(store: Store): Promise<void> {
  for await (const page of readReplicated(store)) {
    const batch = page.flatMap(([key]): StoreOperation[] =>
      KEPT.includes(key) ? [] : [{ type: 'del', key }],
    )
    if (batch.length > 0) store.append(batch)
    await store.flush()
  }
}

/** A 64-bit checksum of a value, by which a resync compares rows without sending them. */
export function fingerprint(value: Uint8Array): bigint {
  return (BigInt(crc32(value)) << 32n) | BigInt(crc32c(value))
}
