import type { ModeStatusView } from '../../src/schemas/admin/mode.ts'
import type { NodeStatusView } from '../../src/schemas/admin/status.ts'
import type { HealthWarning } from '../../src/schemas/admin/health.ts'
import { counted } from '../../core/plural.ts'
import { ENDPOINT_COLUMNS, replicationColumns, STATE_COLUMNS, warningLines } from './members-view.ts'
import { switchLines } from './mode-view.ts'
import { duration } from '../../core/time-text.ts'
import { indentedTable, itemTable, printable } from './table.ts'

const EVENTS_SHOWN = 8

/**
 * Renders the output of `grapevine status`: the cluster, its nodes, the responding node's clients and recent events.
 */
export function renderStatus(
  {
    ready,
    cluster,
    tlsListeners = [],
    mode,
    warnings = [],
  }: NodeStatusView & { mode?: ModeStatusView; warnings?: readonly HealthWarning[] },
  nowMs: number,
): string {
  const { local, members, unresponsive } = cluster
  const events = cluster.events
    .slice(-EVENTS_SHOWN)
    .map(event => [clock(event.atMs), event.event, event.nodeId, event.detail])
  return [
    `cluster ${cluster.cluster}, coordination ${cluster.coordination}, leader ${cluster.leader ?? 'none'}, ` +
      `as seen by ${cluster.nodeId}: ${ready ? 'ready' : 'not ready'}${cluster.suspended ? ', SUSPENDED' : ''}`,
    ...(mode === undefined ? [] : [`subscription mode ${mode.mode}`, ...switchLines(mode)]),
    '',
    ...itemTable(members, {
      ...STATE_COLUMNS,
      ...replicationColumns(members, nowMs),
      UPTIME: ({ startedAtMs }) => duration(nowMs - startedAtMs),
      ...ENDPOINT_COLUMNS,
    }),
    ...members.flatMap(({ nodeId, progress }) =>
      progress === undefined ? [] : [`${nodeId} is ${printable(progress)}`],
    ),
    ...warningLines(warnings),
    '',
    `${cluster.nodeId}: ${counted(local.connections, 'client')} connected, ${counted(local.sessions, 'session')} with ${counted(local.queued, 'message')}, ` +
      `${counted(local.subscriptions, 'subscription')}, ${counted(local.filters, 'filter')}`,
    ...(unresponsive === undefined
      ? []
      : [`these counts are incomplete: ${unresponsive.join(', ')} did not respond`]),
    ...tlsListeners.map(({ url, engine, fallbackReason }) =>
      printable(
        `${url}: TLS engine ${engine}${fallbackReason === undefined ? '' : `, because ${fallbackReason}`}`,
      ),
    ),
    ...(events.length === 0 ? [] : ['', 'recent events', ...indentedTable(events)]),
  ].join('\n')
}

function clock(atMs: number): string {
  return new Date(atMs).toISOString().slice(11, 23)
}
