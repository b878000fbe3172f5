import type { ConnectionRecord, History } from '../clients/history.ts'
import type { IncarnationLeases } from '../world/lease-log.ts'
import type { Outcome, Span } from './checker.ts'

/** The documented time within which a failed node's wills are published, provided that a node is there to publish them. */
const PUBLICATION_MS = 15_000

/** True if a clean session's will lost first its node and then its only store, before it had to be published (PROTOCOL 11.1). */
export function isWillDestroyed(
  { will, expirySeconds, closedMs }: ConnectionRecord,
  { deliveries }: History,
  { erasedWills, incarnations }: Outcome,
): boolean {
  if (will === undefined || expirySeconds > 0 || closedMs === undefined) return false
  const erasedMs = erasedWills?.get(will.payload)
  if (erasedMs === undefined || deliveries.some(({ payload }) => payload === will.payload)) return false
  return uptimeMs(incarnations, { fromMs: closedMs, toMs: erasedMs }) <= PUBLICATION_MS
}

/** Returns the time within `span` during which at least one node held a lease, and so could have been the leader. */
function uptimeMs(incarnations: readonly IncarnationLeases[], span: Span): number {
  const leases = incarnations.flatMap(({ leases }) => leases).sort((a, b) => a.fromMs - b.fromMs)
  let totalMs = 0
  let countedToMs = span.fromMs
  for (const lease of leases) {
    const toMs = Math.min(lease.toMs, span.toMs)
    totalMs += Math.max(0, toMs - Math.max(lease.fromMs, countedToMs))
    countedToMs = Math.max(countedToMs, toMs)
  }
  return totalMs
}
