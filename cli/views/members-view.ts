/** The table of members in `grapevine nodes`, and the parts of it that `grapevine status` shares. */
import { duration } from '../../core/time-text.ts'
import type { NodesView } from '../../src/schemas/admin/cluster.ts'
import type { HealthWarning } from '../../src/schemas/admin/health.ts'
import type { ClusterStatusView } from '../../src/schemas/admin/status.ts'
import { itemTable, markedNodeId, printable, type Columns } from './table.ts'

type Member = ClusterStatusView['members'][number]

export const STATE_COLUMNS: Columns<Member> = {
  NODE: markedNodeId,
  STATE: stateText,
  LEADER: ({ leader }) => (leader ? 'leader' : ''),
  LINK: ({ self, linkUp }) => (self ? '-' : linkUp ? 'up' : 'down'),
  INTEREST: ({ interestKnown }) => (interestKnown ? 'known' : 'unknown'),
  FILTERS: ({ filters }) => filters,
}

export const ENDPOINT_COLUMNS: Columns<Member> = {
  VERSION: ({ version }) => version,
  MQTT: ({ mqttAddress }) => mqttAddress || '-',
  ADMIN: adminUrlText,
}

/** Renders the output of `grapevine nodes`; `*` marks the responding node. */
export function renderNodes(
  { cluster, nodeId, nodes, warnings }: NodesView & { warnings: readonly HealthWarning[] },
  nowMs: number,
): string {
  const lines = itemTable(nodes, {
    ...STATE_COLUMNS,
    STATE: node => (node.suspended ? `${stateText(node)}, suspended` : stateText(node)),
    CLIENTS: ({ load }) => load?.connections ?? '?',
    SESSIONS: ({ load }) => load?.sessions ?? '?',
    ...replicationColumns(nodes, nowMs),
    UPTIME: ({ startedAtMs }) => duration(nowMs - startedAtMs),
    INCARNATION: ({ incarnation }) => incarnation,
    ...ENDPOINT_COLUMNS,
  })
  return [`cluster ${cluster}, as seen by ${nodeId}`, '', ...lines, ...warningLines(warnings)].join('\n')
}

/** A column is omitted if no node has a value for it. */
export function replicationColumns(members: readonly Member[], nowMs: number): Columns<Member> {
  return {
    ZONE: members.some(({ zone }) => zone !== undefined) && (({ zone }) => zone ?? '-'),
    REPLICA: members.some(({ replica }) => replica !== undefined) && (member => replicaText(member, nowMs)),
  }
}

/** Returns a member's state for display. A promoted replica has the state `draining`, but is shown as a failover. */
function stateText({ state, promotedReplica }: Member): string {
  return promotedReplica === undefined ? state : 'failover'
}

function replicaText({ replica }: Member, nowMs: number): string {
  if (replica === undefined) return '-'
  const replicas = replica.replicas ?? [replica]
  if (replicas.every(({ behindSinceMs }) => behindSinceMs === null))
    return replica.hosts?.join(',') ?? replica.at ?? '-'
  return replicas
    .map(({ at, behindSinceMs }) => {
      if (at === null) return 'none'
      return behindSinceMs === null ? at : `${at}, lagging ${duration(nowMs - behindSinceMs)}`
    })
    .join('; ')
}

/** Returns a node's admin URL. If it listens on all interfaces and advertises one host, the URL has that host. */
function adminUrlText({ adminUrl, adminUrls = [] }: Member): string {
  const [advertised = adminUrl, ...others] = adminUrls
  return (others.length === 0 ? advertised : adminUrl) || '-'
}

/** Renders the health list after a blank line. Consecutive warnings with the same runbook entry share one link. */
export function warningLines(warnings: readonly HealthWarning[]): string[] {
  return warnings.flatMap(({ severity, message, runbook }, index) => [
    ...(index === 0 ? [''] : []),
    printable(`${severity.toUpperCase().padEnd(8)}  ${message}`),
    ...(warnings[index + 1]?.runbook === runbook ? [] : [printable(`          see ${runbook}`)]),
  ])
}
