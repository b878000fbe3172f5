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

/**
 * True if nothing shows any more that `next` replaced a persistent session without a failover (PROTOCOL 11.4): the session's node stayed
 * down until the store was replaced, and before that the session expired, or the new session was claimed again or lost its owner.
 */
export function isTakeoverUntraced(
  {
    clientId,
    nodeId,
    expirySeconds,
    connackWrittenMs: connectedMs = 0,
    closedMs = Infinity,
  }: ConnectionRecord,
  next: ConnectionRecord,
  { history, incarnations, storeReplacedMs }: Outcome,
): boolean {
  const takenMs = next.connackWrittenMs ?? Infinity
  const replacedMs = storeReplacedMs.find(atMs => atMs > takenMs)
  if (expirySeconds === 0 || next.sessionPresent || replacedMs === undefined) return false
  const isBetween = (atMs = Infinity): boolean => atMs > takenMs && atMs < replacedMs
  const processesOf = (id: string): IncarnationLeases[] =>
    incarnations.filter(({ machine, isPromoted }) => machine === id && !isPromoted)
  const hasReturned = processesOf(nodeId).some(({ leases }) => leases.some(({ fromMs }) => isBetween(fromMs)))
  const hasFailedOver = incarnations.some(
    ({ name, isPromoted, startedMs }) =>
      isPromoted && name.startsWith(`${nodeId}/`) && startedMs > connectedMs && startedMs < takenMs,
  )
  if (hasReturned || hasFailedOver) return false
  const hasExpired = closedMs + expirySeconds * 1000 < takenMs
  const wasClaimedAgain = history.connections.some(
    other =>
      other.clientId === clientId &&
      (other.nodeId !== next.nodeId || !other.sessionPresent) &&
      isBetween(other.connectReadMs),
  )
  const wasOwnerDown = processesOf(next.nodeId).some(({ leases }) => {
    const last = leases.at(-1)
    return last !== undefined && last.toMs > takenMs && last.fromMs < replacedMs
  })
  return hasExpired || wasClaimedAgain || wasOwnerDown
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
