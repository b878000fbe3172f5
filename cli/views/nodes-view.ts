import type { NodesView } from '../../src/schemas/admin/cluster.ts'
import type { HealthWarning } from '../../src/schemas/admin/health.ts'
import { warningLines } from './health-view.ts'
import { replicationColumns, stateText } from './replication-view.ts'
import { duration } from '../../core/time-text.ts'
import { adminUrlText, markedNodeId, table } from './table.ts'

/** Renders the output of `grapevine nodes`; `*` marks the responding node. */
export function renderNodes(
  { cluster, nodeId, nodes, warnings }: NodesView & { warnings: readonly HealthWarning[] },
  nowMs: number,
): string {
  const [copyHeader, copies] = replicationColumns(nodes, nowMs)
  const header = [
    ...['NODE', 'STATE', 'LEADER', 'LINK', 'INTEREST', 'FILTERS', 'CLIENTS', 'SESSIONS', ...copyHeader],
    ...['UPTIME', 'INCARNATION', 'VERSION', 'MQTT', 'ADMIN'],
  ]
  const rows = nodes.map((node, index) => [
    markedNodeId(node),
    node.suspended ? `${stateText(node)}, suspended` : stateText(node),
    node.leader ? 'leader' : '',
    node.self ? '-' : node.linkUp ? 'up' : 'down',
    node.interestKnown ? 'known' : 'unknown',
    String(node.filters),
    node.load === null ? '?' : String(node.load.connections),
    node.load === null ? '?' : String(node.load.sessions),
    ...(copies[index] ?? []),
    duration(nowMs - node.startedAtMs),
    String(node.incarnation),
    node.version,
    node.mqttAddress || '-',
    adminUrlText(node),
  ])
  return [
    `cluster ${cluster}, as seen by ${nodeId}`,
    '',
    ...table([header, ...rows]),
    ...warningLines(warnings),
  ].join('\n')
}
