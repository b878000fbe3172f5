/** Converts a member's interest records into space in etcd's database, which keeps every revision of a key until compaction. */
import type { EtcdLoad, FeedLoad, RecordGroup } from '../../core/ports/subscription-mode.ts'
import { COMPACTION_INTERVAL_MS, KEPT_HISTORY_MS } from '../leader/leader-compaction.ts'

/** The age of the oldest revision just before a compaction. */
const HISTORY_MS = KEPT_HISTORY_MS + COMPACTION_INTERVAL_MS
const PAGE_BYTES = 4096
/** etcd fills a leaf of its B+ tree up to this share of a page, but with at least two revisions. */
const PAGE_FILL = 0.9
/** etcd's own bytes per revision: the tree entry, and for a put also the revision numbers and lease. */
const PUT_OVERHEAD_BYTES = 58
const TOMBSTONE_OVERHEAD_BYTES = 36
/** A record's name, which follows the member's prefix in its key. */
const NAME_BYTES = 22
/** The name and value of the `head` key, which every write replaces. */
const HEAD_BYTES = 29

/** `prefixBytes` is the length of the prefix of the member's keys. */
export function etcdLoadOf(
  { windowMs, snapshot, log, rewritten, writes }: FeedLoad,
  prefixBytes: number,
): EtcdLoad {
  const puts = ({ count, bytes }: RecordGroup): RecordGroup => ({
    count,
    bytes: bytes + count * (PUT_OVERHEAD_BYTES + prefixBytes + NAME_BYTES),
  })
  // Log values and heads alternate, so they share pages.
  const logAndHeads = {
    count: log.count + writes,
    bytes: puts(log).bytes + writes * (PUT_OVERHEAD_BYTES + prefixBytes + HEAD_BYTES),
  }
  const tombstones = {
    count: log.count,
    bytes: log.count * (TOMBSTONE_OVERHEAD_BYTES + prefixBytes + NAME_BYTES),
  }
  const growthBytes = pageBytes([logAndHeads, tombstones, ...rewritten.map(puts)])
  return {
    windowMs: Math.round(windowMs),
    snapshotBytes: Math.round(pageBytes(snapshot.map(puts))),
    historyBytes: Math.round((growthBytes * HISTORY_MS) / windowMs),
    writesPerSecond: (1000 * writes) / windowMs,
    logWritesPerSecond: (1000 * log.count) / windowMs,
  }
}

function pageBytes(groups: readonly RecordGroup[]): number {
  let pages = 0
  for (const { count, bytes } of groups) {
    if (count === 0) continue
    const perLeaf = Math.max(2, Math.floor((PAGE_FILL * PAGE_BYTES * count) / bytes))
    pages += (count / perLeaf) * Math.ceil((perLeaf * bytes) / count / PAGE_BYTES)
  }
  return pages * PAGE_BYTES
}
