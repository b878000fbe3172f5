import type { NodesView } from '../../src/schemas/admin/cluster.ts'
import type { HealthWarning } from '../../src/schemas/admin/health.ts'
import {
  ENDPOINT_COLUMNS,
  replicationColumns,
  STATE_COLUMNS,
  stateText,
  warningLines,
} from './members-view.ts'
import { duration } from '../../core/time-text.ts'
import { itemTable } from './table.ts'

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
