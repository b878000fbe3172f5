import { tenantOfTopic } from '../../../core/directory/tenant-names.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { UsageTally, versionOf, type StoredVersion } from '../../../core/retained/limit-usage.ts'
import { compareStamps } from '../../../core/retained/retained-entry.ts'
import type { FrameOf, SharingContext } from './sharing-context.ts'

/** Returns the response to INSPECT. It counts the `awaited` entries as stored, because the reader stops counting those that it has sent. */
export function usageReport(
  { replica }: SharingContext,
  { request, hasAllTenants, topics }: FrameOf<'inspect'>,
  awaited: Iterable<RetainedEntry>,
): FrameOf<'usage'> {
  const newer = new Map<string, StoredVersion>()
  const latestOf = (topic: string): StoredVersion => newer.get(topic) ?? versionOf(replica.entryOf(topic))
  const pending = new UsageTally()
  for (const entry of awaited) {
    const [before, after] = [latestOf(entry.topic), versionOf(entry)]
    if (compareStamps(after.stamp, before.stamp) <= 0) continue
    pending.change(entry.topic, before, after)
    newer.set(entry.topic, after)
  }
  const stored = replica.limits
  const tenants = hasAllTenants
    ? [...stored.tenantMessages.counts.keys(), ...pending.tenantMessages.counts.keys()]
    : topics.flatMap(topic => tenantOfTopic(topic) ?? [])
  return {
    type: 'usage',
    request,
    count: stored.count + pending.count,
    // A replaced payload may have been on other nodes.
    byteCount: Math.max(0, stored.byteCount + pending.byteCount),
    tenantAbsentBytes: stored.tenantAbsentBytes,
    tenants: Array.from(new Set(tenants), tenant => ({
      tenant,
      count: stored.tenantMessages.of(tenant) + pending.tenantMessages.of(tenant),
      byteCount: stored.tenantBytes.of(tenant) + pending.tenantBytes.of(tenant),
    })),
    versions: topics.map(latestOf),
  }
}
