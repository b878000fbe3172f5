import type { HoldersView, RoutesView } from '../../src/schemas/admin/routing.ts'
import { isPartitionRoute, partitionOfRoute } from '../../core/queues/queue-partitions.ts'
import { percent } from './explain-view.ts'
import { indentedTable, itemTable, markedNodeId, printableName, table, type Columns } from './table.ts'

const NODE_COLUMNS: Columns<RoutesView['nodes'][number]> = {
  NODE: markedNodeId,
  INTEREST: ({ self, member, known }) => (self ? 'own' : member ? (known ? 'known' : 'unknown') : 'kept'),
  INCARNATION: ({ incarnation }) => incarnation ?? '-',
  CHANGE: ({ sequence }) => sequence ?? '-',
  PATTERNS: ({ patterns }) => patterns,
  EXACT: ({ exactFilters }) => exactFilters ?? '?',
  TABLE: node => (node.table === null ? '-' : `2^${node.table.bits}`),
  SET: node => node.table?.setPositions ?? '-',
  LOAD: node => (node.table === null ? '-' : percent(node.table.load)),
  ESTIMATED: node => node.table?.estimatedFilters ?? '-',
  'FALSE POSITIVES': node => (node.table === null ? '-' : percent(node.table.falsePositiveRate)),
}
const PATTERN_HEADER = ['NODE', 'MEMBERS', 'FILTER']

/** Renders the output of `grapevine routes`; `*` marks the responding node. */
export function renderRoutes({ nodeId, nodes, patterns }: RoutesView): string {
  const { list, total, offset } = patterns
  const rows = list.map(route => [route.nodeId, ...patternCells(route.group, route.filter, route.members)])
  const left = total - offset - list.length
  return [
    `routes as seen by ${nodeId}`,
    '',
    ...itemTable(nodes, NODE_COLUMNS),
    '',
    `filters with wildcards, and shared subscriptions: ${total}`,
    ...(rows.length === 0 ? [] : table([PATTERN_HEADER, ...rows])),
    ...(left > 0
      ? [
          `there are ${left} more: --limit N shows more per page, --offset ${offset + list.length} shows the next page`,
        ]
      : []),
  ].join('\n')
}

/** Returns the MEMBERS and FILTER cells. */
function patternCells(group: string | null, filter: string, members: number): [string, string] {
  if (group === null) return ['', printableName(filter)]
  if (isPartitionRoute(group))
    return ['', `${printableName(filter)} (queue partition ${partitionOfRoute(group)})`]
  return [String(members), printableName(`$share/${group}/${filter}`)]
}

export function renderHolders({ nodeId, filter, holders }: HoldersView): string {
  const rows = holders.map(holder => [
    markedNodeId(holder),
    filter.startsWith('$share/') ? `members: ${holder.members}` : '',
    holder.certain
      ? 'certain'
      : `probable: Bloom filter false-positive rate ${percent(holder.falsePositiveRate)}`,
  ])
  return [
    `${holders.length === 0 ? 'no node has' : 'nodes with'} ${printableName(filter)}, as seen by ${nodeId}`,
    ...indentedTable(rows),
  ].join('\n')
}
