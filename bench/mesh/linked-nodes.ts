import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeStatusView } from '../../src/schemas/admin/status.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import { type NodeStart, type StartedNode, ownNode } from '../peers/grapevine.ts'
import { RunFailure, type Scope, type CoreRole } from '../scope.ts'
import { waitForCensus } from './wait-for-census.ts'

const timeoutMs = 20_000
const pollMs = 50

/** Two or more nodes of one cluster. */
export type LinkedNodes = readonly [StartedNode, StartedNode, ...StartedNode[]]

/** A scope whose `broker` is an etcd. */
type EtcdScope = Scope & { broker: RunningBroker }

/** Starts member number `index` of the cluster. A member that was stopped earlier keeps its data. */
export function startMember(
  scope: EtcdScope,
  index: number,
  configuration: object,
  options: Parameters<typeof ownNode>[2],
): Promise<StartedNode> {
  const coordination = { store: 'etcd', etcd: { endpoints: [`http://127.0.0.1:${scope.broker.port}`] } }
  const all = { coordination, ...configuration }
  return ownNode(scope, all, { id: `node-${index}`, on: 'unpinned', ...options })
}

/** Starts one node per role on the etcd in `broker`, and waits until they are linked and know each other's subscriptions. */
export async function startCluster(
  scope: EtcdScope,
  roles: readonly [CoreRole, CoreRole, ...CoreRole[]],
  configuration: object,
  options: Partial<NodeStart> = {},
): Promise<LinkedNodes> {
  const nodes: StartedNode[] = []
  for (const [i, on] of roles.entries())
    nodes.push(await startMember(scope, i, configuration, { on, ...options }))
  for (const node of nodes) await until('the nodes to link', () => isLinked(node, nodes.length - 1))
  return nodes as [StartedNode, StartedNode]
}

/** Nodes that stop at the end of a run need not migrate their sessions. */
export const withoutDrain = { sessions: { drainTimeoutMs: 0 } }

/** Starts at least two unpinned nodes, and waits until their replicas are in sync and the leader's census has ended. */
export async function startSettledCluster(
  scope: EtcdScope,
  count: number,
  configuration: object = withoutDrain,
  options: Partial<NodeStart> = {},
): Promise<LinkedNodes> {
  const roles = Array<CoreRole>(count).fill('unpinned') as [CoreRole, CoreRole]
  const nodes = await startCluster(scope, roles, configuration, options)
  const adminUrls = nodes.map(({ adminUrl }) => adminUrl)
  for (const adminUrl of adminUrls) await untilInSync(adminUrl)
  await waitForCensus(scope, adminUrls)
  return nodes
}

export function untilInSync(adminUrl: string, limitMs = timeoutMs): Promise<void> {
  return until(
    'the node’s replica to be in sync',
    async () => {
      const response = await fetch(`${adminUrl}/metrics`, { signal: AbortSignal.timeout(timeoutMs) })
      const samples = (await response.text()).match(/^grapevine_replica_in_sync\b.*$/gm)
      return samples?.every(sample => sample.endsWith(' 1')) ?? false
    },
    limitMs,
  )
}

export async function until(
  what: string,
  isDone: () => Promise<boolean>,
  limitMs = timeoutMs,
): Promise<void> {
  const deadline = performance.now() + limitMs
  while (!(await isDone())) {
    if (performance.now() > deadline) throw new RunFailure(`timed out waiting for ${what}`)
    await sleep(pollMs)
  }
}

async function isLinked({ adminUrl }: StartedNode, otherCount: number): Promise<boolean> {
  const response = await fetch(`${adminUrl}/api/v1/status`, { signal: AbortSignal.timeout(timeoutMs) })
  const status = (await response.json()) as NodeStatusView
  const others = status.cluster.members.filter(({ self }) => !self)
  return (
    status.ready &&
    others.length === otherCount &&
    others.every(({ linkUp, interestKnown }) => linkUp && interestKnown)
  )
}
