/** The conditions of `grapevine status --wait`. */
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../core/errors.ts'
import { counted } from '../../core/plural.ts'
import { clusterOps } from '../../src/schemas/admin/cluster.ts'
import { statusOps, type ClusterStatusView, type NodeStatusView } from '../../src/schemas/admin/status.ts'
import { printable } from '../views/table.ts'
import { settledWithin, withProgress } from '../waiting.ts'
import type { AdminClient } from './admin-client.ts'
import { AdminAccessError } from './connection-errors.ts'

const POLL_INTERVAL_MS = 250

/** Each condition includes those before it. */
export const WAIT_CONDITIONS = ['ready', 'failover', 'healthy'] as const

export interface WaitGoal {
  readonly condition: (typeof WAIT_CONDITIONS)[number]
  readonly nodesMin: number
  readonly timeoutMs: number
}

/** Polls until the goal is reached. Throws at the timeout, and at once if the token, scheme or certificate is wrong. */
export async function waitForStatus(client: AdminClient, goal: WaitGoal): Promise<void> {
  let gaps = [`a response from ${client.url}`]
  let isLate = false
  const poll = async (): Promise<void> => {
    for (; !isLate; await delay(POLL_INTERVAL_MS)) {
      gaps = await fetchGaps(client, goal).catch((error: unknown) => {
        if (error instanceof AdminAccessError) throw error
        return [`a response: ${errorMessage(error)}`]
      })
      if (gaps.length === 0) return
    }
  }
  const awaited = (): string => printable([...new Set(gaps)].join(', '))
  const polling = poll()
  isLate = !(await withProgress(awaited, settledWithin(goal.timeoutMs, polling)))
  if (isLate)
    throw new Error(`timed out after ${goal.timeoutMs / 1000} s (--timeout) waiting for ${awaited()}`)
  await polling
}

/** Returns the unmet parts of the goal, each worded to follow "waiting for". */
async function fetchGaps(client: AdminClient, goal: WaitGoal): Promise<string[]> {
  const status = await client.call(statusOps.show)
  const gaps = statusGaps(status, goal)
  if (gaps.length > 0 || goal.condition === 'ready') return gaps
  // A node knows only its own links and readiness, and the other nodes' replicas as of their last report.
  const requests = status.cluster.members
    .filter(({ self }) => !self)
    .map(async ({ nodeId, replica }) => {
      const own = await client.viaProxy(nodeId).call(statusOps.show)
      const isUnreported = !replica && own.cluster.members.some(member => member.self && member.replica)
      // Until that report, the status printed after the wait would show no replica.
      if (goal.condition === 'healthy' && isUnreported) return [`${nodeId} to report its replica`]
      return statusGaps(own, goal)
    })
  if (goal.condition === 'healthy') requests.push(fetchEtcdGaps(client))
  return (await Promise.all(requests)).flat()
}

function statusGaps({ ready, checks, cluster }: NodeStatusView, { condition, nodesMin }: WaitGoal): string[] {
  if (!ready) {
    const failing = checks.filter(({ ok }) => !ok).map(({ name, detail }) => `${name}: ${detail}`)
    return [`${cluster.nodeId} to be ready (${failing.join('; ')})`]
  }
  const readyCount = cluster.members.filter(({ state, linkUp }) => state === 'ready' && linkUp).length
  return [
    ...(readyCount < nodesMin ? [`${counted(nodesMin, 'ready node')} (now ${readyCount})`] : []),
    ...(condition === 'ready' ? [] : memberGaps(cluster)),
    ...(condition === 'healthy' ? replicaGaps(cluster) : []),
  ]
}

function memberGaps({ nodeId: responder, members, offline = [] }: ClusterStatusView): string[] {
  return [
    ...members.flatMap(({ nodeId, promotedReplica, state, linkUp }) => {
      if (promotedReplica !== undefined) return `the failover of ${nodeId} to complete`
      if (!linkUp) return `the link from ${responder} to ${nodeId}`
      return state === 'ready' ? [] : `${nodeId} to be ready (${state})`
    }),
    ...offline.map(
      ({ nodeId, isReplicaAvailable }) => `${nodeId} to return${isReplicaAvailable ? ' or fail over' : ''}`,
    ),
  ]
}

function replicaGaps({ members }: ClusterStatusView): string[] {
  // A single node cannot have a replica.
  if (members.length === 1) return []
  return members
    .filter(
      ({ replica }) =>
        replica && (replica.replicas ?? [replica]).some(({ behindSinceMs }) => behindSinceMs !== null),
    )
    .map(({ nodeId }) => `the replica of ${nodeId} to be in sync`)
}

async function fetchEtcdGaps(client: AdminClient): Promise<string[]> {
  return (await client.call(clusterOps.etcd)).members
    .filter(({ state }) => state !== 'leader' && state !== 'follower')
    .map(({ nodeId, state }) => `the etcd member of ${nodeId} (${state})`)
}
