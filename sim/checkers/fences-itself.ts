import { type Checker, seconds, type Violation } from './checker.ts'

/** The configured lease TTL of the simulated nodes. Shorter pauses are not checked, even where replication shortens the lease. */
const LEASE_MS = 10_000

/**
 * Invariant 15 (self-fencing): a process paused for longer than its lease acknowledges nothing until it has renewed the
 * lease, whether or not another node took over its sessions.
 */
export const fencesItself: Checker = ({ history, pauses, renewals }) => {
  const violations: Violation[] = []
  const ownRenewals = renewals.filter(({ isPromoted }) => isPromoted !== true)
  for (const { nodeId, fromMs, toMs } of pauses) {
    if (toMs - fromMs < LEASE_MS) continue
    const renewedMs = Math.min(
      ...ownRenewals.filter(({ nodeId: at, atMs }) => at === nodeId && atMs >= toMs).map(({ atMs }) => atMs),
    )
    const first = history.acknowledgements.find(
      ({ connection, writtenMs }) =>
        connection.nodeId === nodeId && writtenMs >= toMs && writtenMs < renewedMs,
    )
    if (first === undefined) continue
    violations.push({
      invariant: 15,
      atMs: first.writtenMs,
      detail: `${nodeId} sent ${first.kind} to ${first.connection.clientId} at ${seconds(first.writtenMs)}: it was paused from ${seconds(fromMs)} to ${seconds(toMs)} and had not renewed its lease`,
    })
  }
  return violations
}
