import type { ClusterStatusView } from '../../src/schemas/admin/status.ts'
import { counted } from '../../core/plural.ts'
import { dateTime, duration } from './table.ts'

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

/** Returns a warning if one of a node's two replicas is out of sync. */
function underReplicatedLines(
  nodeId: string,
  { replicas = [] }: NonNullable<Members[number]['copy']>,
): string[] {
  return replicas.flatMap(({ at, behindSinceMs }) => {
    if (behindSinceMs === null) return []
    const reason =
      at === null
        ? 'the second needs a third machine, and every member on 0.3.0 or later'
        : `the replica on ${at} is lagging`
    return [`${nodeId} has had only one in-sync replica since ${dateTime(behindSinceMs)} UTC: ${reason}`]
  })
}

/** Returns warning lines for failovers in progress, replicas that are out of sync, and offline nodes. */
export function replicationLines(members: Members, gone: ClusterStatusView['gone'] = []): string[] {
  return [
    ...members.flatMap(({ nodeId, copy, standIn, load }) => {
      if (standIn !== undefined) {
        const left = load === null ? '' : `, ${counted(load.sessions, 'session')} left to migrate`
        return [`failover of ${nodeId} in progress: its replica was promoted on ${standIn}${left}`]
      }
      if (copy === undefined) return []
      if (copy.behindSinceMs === null) return underReplicatedLines(nodeId, copy)
      if (copy.isAwaited === true) {
        const until =
          copy.at === null
            ? 'a node on another machine hosts its replica'
            : `its replica on ${copy.at} has caught up`
        return [`acknowledgements of ${nodeId} wait until ${until} (sessions.inSyncReplicasMin)`]
      }
      // A single node cannot have a replica, so a warning would be noise.
      if (members.length + gone.length === 1) return []
      const since = `${nodeId} has had no in-sync replica since ${dateTime(copy.behindSinceMs)} UTC, so its sessions are stored only on its own disk`
      if (copy.at === null) return [`${since}: no node on another machine can host one`]
      return [
        members.some(other => other.nodeId === copy.at)
          ? `${since}: the replica on ${copy.at} is catching up`
          : `${since}: its replica host ${copy.at} is offline, and another is chosen after a minute`,
      ]
    }),
    ...gone.map(({ nodeId, copyAt, isCopyAtHand }) => {
      if (members.some(member => member.nodeId === nodeId && member.standIn === undefined))
        return copyAt !== null && isCopyAtHand
          ? `${nodeId} has rejoined empty: failover of its earlier sessions to ${copyAt} is pending`
          : `${nodeId} has rejoined empty, and its earlier sessions are unavailable: ${copyAt === null ? 'if they are' : `start ${copyAt}, or if that is`} permanently lost, run grapevine nodes forget ${nodeId} --force`
      if (copyAt === null)
        return `${nodeId} is down and has no in-sync replica: messages for its sessions are kept until it returns; if it is permanently lost, run grapevine nodes forget ${nodeId}`
      return isCopyAtHand
        ? `${nodeId} is down: failover to its in-sync replica on ${copyAt} begins unless it returns promptly`
        : `${nodeId} is down, and so is its replica host ${copyAt}: start one of them`
    }),
  ]
}
