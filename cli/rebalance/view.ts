import { counted } from '../../core/plural.ts'
import { printable, table } from '../views/table.ts'
import type { Obstacle, RebalanceReport, SkippedNode } from './rebalancer.ts'

const SKIP_REASONS: Readonly<Record<SkippedNode['reason'], string>> = {
  draining: 'it is draining',
  'promoted-replica': 'it is a promoted replica',
  joining: 'it is not ready yet',
  unreachable: 'it does not respond over the mesh; see grapevine status',
}

const OBSTACLES: Readonly<Record<Obstacle, string>> = {
  'no-target': 'fewer than two nodes can take part, so there is no ready target; see grapevine nodes',
  'nodes-skipped': 'some nodes were skipped; run the command again when they can take part',
  'sessions-not-taken':
    'the emptier nodes do not accept or keep offline sessions; check their free disk and memory with grapevine status',
  'clients-sent-back':
    'disconnected clients do not reach the emptier nodes. The load balancer hashes client ids or addresses or does not ' +
    'list those nodes, or clients connect to a fixed node; use least-connections or round-robin balancing',
  'clients-not-reconnecting':
    'most disconnected clients did not reconnect to these nodes in time, so no more were disconnected',
  'membership-changed': 'a node joined, left or stopped responding; run the command again',
  'load-changed': 'clients connected or disconnected meanwhile; run the command again',
  'request-failed': 'a request failed',
  cancelled: 'cancelled; run the command again to continue',
}

export function renderProgress({ sessionsMigrated, clientsDisconnected }: RebalanceReport): string {
  return `${counted(sessionsMigrated, 'offline session')} migrated, ${counted(clientsDisconnected, 'client')} disconnected`
}

export function renderRebalance(report: RebalanceReport, isDryRun: boolean): string {
  const { nodes, skipped, plan, balanced, obstacles, error } = report
  const rows = nodes.map(node => [node.nodeId, node.workers.length, node.connected, node.offline].map(String))
  const planned = plan.map(({ kind, count, from, to }) =>
    kind === 'offline'
      ? `would migrate ${counted(count, 'offline session')} from ${from} to ${to}`
      : `would disconnect at least ${counted(count, 'client')} from ${from}, for ${to}`,
  )
  const explain = (obstacle: Obstacle): string =>
    `not balanced: ${OBSTACLES[obstacle]}${obstacle === 'request-failed' ? `: ${printable(error ?? '')}` : ''}`
  return [
    ...table([['NODE', 'WORKERS', 'CONNECTED', 'OFFLINE'], ...rows]),
    ...skipped.map(({ nodeId, reason }) => `skipped ${nodeId}: ${SKIP_REASONS[reason]}`),
    ...(isDryRun ? planned : [renderProgress(report)]),
    ...(balanced ? ['balanced: every node is within 10 % of the mean'] : obstacles.map(explain)),
  ].join('\n')
}
