import type { ClusterStatusView } from '../../src/schemas/admin/status.ts'
import { duration } from '../../core/time-text.ts'

type Members = ClusterStatusView['members']

/** Returns the zone and replica columns of a node table. A column is omitted if no node has a value for it. */
export function replicationColumns(
  members: Members,
  nowMs: number,
): readonly [header: string[], cells: string[][]] {
  const hasZones = members.some(({ zone }) => zone !== undefined)
  const hasReplicas = members.some(({ copy }) => copy !== undefined)
  const row = (zone: string, copy: string): string[] => [
    ...(hasZones ? [zone] : []),
    ...(hasReplicas ? [copy] : []),
  ]
  return [row('ZONE', 'REPLICA'), members.map(member => row(member.zone ?? '-', cell(member, nowMs)))]
}

/** Returns a member's state for display. A promoted replica has the state `draining`, but is shown as a failover. */
export function stateText({ state, standIn }: Members[number]): string {
  return standIn === undefined ? state : 'failover'
}

function cell({ copy }: Members[number], nowMs: number): string {
  if (copy === undefined) return '-'
  const replicas = copy.replicas ?? [copy]
  if (replicas.every(({ behindSinceMs }) => behindSinceMs === null))
    return copy.hosts?.join(',') ?? copy.at ?? '-'
  return replicas
    .map(({ at, behindSinceMs }) => {
      if (at === null) return 'none'
      return behindSinceMs === null ? at : `${at}, lagging ${duration(nowMs - behindSinceMs)}`
    })
    .join('; ')
}
