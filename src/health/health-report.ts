/** Derives a node's health report from its status, which releases without a health report also provide. */
import type { HealthReport } from '../schemas/admin/health.ts'
import type { ClusterStatus } from '../schemas/admin/node-status.ts'
import type { ClusterStatusView, NodeStatusView } from '../schemas/admin/status.ts'
import { knownKind, nodeList, type WarningKind } from './warning-kinds.ts'

/** The cluster as one node sees it, taken from its broker or from its API. */
export type ClusterView = ClusterStatus | ClusterStatusView

/** A problem that a node observes. `detail` omits the node's id, so that equal findings of many nodes become one warning. */
export interface Finding {
  readonly kind: WarningKind
  readonly detail: string
}

type Check = NodeStatusView['checks'][number]

/** The check `coordination` describes the lease. These texts name the cause and the impact instead. */
const LEASE_DETAILS: Partial<Record<WarningKind, string>> = {
  'etcd-unreachable':
    'etcd is unreachable or has no quorum; connected clients are served, but new sessions are refused',
  'node-suspended': 'suspended without a lease from etcd, so QoS 1 and 2 messages and new clients wait',
}

export function reportOf(
  cluster: ClusterView,
  checks: readonly Check[],
  others: readonly Finding[] = [],
): HealthReport {
  const { connections, sessions } = cluster.local
  const findings = [...checkFindings(checks), ...linkFindings(cluster), ...others]
  const replica = cluster.members.find(({ self }) => self)?.replica
  return { nodeId: cluster.nodeId, connections, sessions, findings, replica }
}

export function checkFindings(checks: readonly Check[]): Finding[] {
  const findings: Finding[] = []
  const obstacles: string[] = []
  for (const check of checks.filter(({ ok, warns }) => !ok || warns === true)) {
    const kind = knownKind(check.kind ?? (check.ok ? 'configuration' : 'not-ready'))
    if (kind === 'not-ready') obstacles.push(check.detail)
    // This check fails only on a node that is isolated from etcd, and its text then has the cause.
    else if (kind === 'etcd-unreachable' && !check.ok) findings.push({ kind, detail: check.detail })
    else findings.push({ kind, detail: LEASE_DETAILS[kind] ?? check.detail })
    // A clock that is only slightly ahead has the same kind, so report separately that the node is not ready.
    if (kind === 'clock-ahead' && !check.ok) obstacles.push('the clock is too far ahead')
  }
  if (obstacles.length > 0)
    findings.push({ kind: 'not-ready', detail: `not ready (${obstacles.join('; ')})` })
  return findings
}

/** Joining members and promoted replicas are still opening their links. `MeshPeers` reports a join that takes too long. */
function linkFindings({ members }: ClusterView): Finding[] {
  const unlinked = members
    .filter(
      ({ linkUp, self, state, promotedReplica }) =>
        !linkUp && !self && state !== 'joining' && promotedReplica === undefined,
    )
    .map(({ nodeId }) => nodeId)
  if (unlinked.length === 0 || members.some(({ self, state }) => self && state === 'joining')) return []
  return [{ kind: 'link-down', detail: `no mesh link to ${nodeList(unlinked)}` }]
}
