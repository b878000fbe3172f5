import type { NodesView } from '../../src/schemas/admin/cluster.ts'
import { replicationColumns, replicationLines, stateText } from './replication-view.ts'
import { adminUrlText, duration, markedNodeId, printable, table } from './table.ts'

/** Renders the output of `grapevine nodes`; `*` marks the responding node. */
export function renderNodes({ cluster, nodeId, nodes, gone }: NodesView, nowMs: number): string {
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
  const warnings = [
    ...nodes.flatMap(node => (node.health === null ? [] : [`${node.nodeId}: ${printable(node.health)}`])),
    ...replicationLines(nodes, gone),
  ]
  return [
    `cluster ${cluster}, as seen by ${nodeId}`,
    '',
    ...table([header, ...rows]),
    ...(warnings.length === 0 ? [] : ['', ...warnings]),
  ].join('\n')
}
