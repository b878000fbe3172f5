import type { HoldersView, RoutesView } from '../../src/schemas/admin/routing.ts'
import { isPartitionRoute, partitionOfRoute } from '../../core/queues/queue-partitions.ts'
import { percent } from './explain-view.ts'
import { indentedTable, markedNodeId, printableName, table } from './table.ts'

const NODE_HEADER = [
  'NODE',
  'INTEREST',
  'INCARNATION',
  'CHANGE',
  'PATTERNS',
  'EXACT',
  'TABLE',
  'SET',
  'LOAD',
  'ESTIMATED',
  'FALSE POSITIVES',
]
const PATTERN_HEADER = ['NODE', 'MEMBERS', 'FILTER']

/** Renders the output of `grapevine routes`; `*` marks the responding node. */
export function renderRoutes({ nodeId, nodes, patterns }: RoutesView): string {
  const rows = nodes.map(node => {
    const { table: exact } = node
    return [
      markedNodeId(node),
      node.self ? 'own' : node.member ? (node.known ? 'known' : 'unknown') : 'kept',
      node.incarnation === null ? '-' : String(node.incarnation),
      node.sequence === null ? '-' : String(node.sequence),
      String(node.patterns),
      node.exactFilters === null ? '?' : String(node.exactFilters),
      ...(exact === null
        ? ['-', '-', '-', '-', '-']
        : [
            `2^${exact.bits}`,
            String(exact.setPositions),
            percent(exact.load),
            String(exact.estimatedFilters),
            percent(exact.falsePositiveRate),
          ]),
    ]
  })
  const { list, total, offset } = patterns
  const left = total - offset - list.length
  return [
    `routes as seen by ${nodeId}`,
    '',
    ...table([NODE_HEADER, ...rows]),
    '',
    `filters with wildcards, and shared subscriptions: ${total}`,
    ...(list.length === 0
      ? []
      : table([
          PATTERN_HEADER,
          ...list.map(({ nodeId: holder, group, filter, members }) => [
            holder,
            ...patternCells(group, filter, members),
          ]),
        ])),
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
