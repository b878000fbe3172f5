import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeStatusView } from '../../src/schemas/admin/status.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import { type NodeStart, type StartedNode, ownNode } from '../peers/grapevine.ts'
import { RunFailure, type Scope, type CoreRole } from '../scope.ts'

const timeoutMs = 20_000
const pollMs = 50

/** Two or more nodes of one cluster. */
export type LinkedNodes = readonly [StartedNode, StartedNode, ...StartedNode[]]

/** Starts one node per role on the etcd in `broker`, and waits until they are linked and know each other's subscriptions. */
export async function startCluster(
  scope: Scope & { broker: RunningBroker },
  roles: readonly [CoreRole, CoreRole, ...CoreRole[]],
  configuration: object,
  options: Pick<NodeStart, 'certificate' | 'mqtt'> = {},
): Promise<LinkedNodes> {
  const coordination = { store: 'etcd', etcd: { endpoints: [`http://127.0.0.1:${scope.broker.port}`] } }
  const nodes: StartedNode[] = []
  for (const [i, on] of roles.entries())
    nodes.push(await ownNode(scope, { coordination, ...configuration }, { id: `node-${i}`, on, ...options }))
  for (const node of nodes) await until('the nodes to link', () => isLinked(node, nodes.length - 1))
  return nodes as [StartedNode, StartedNode]
}

export function untilInSync(adminUrl: string): Promise<void> {
  return until('the node’s replica to be in sync', async () => {
    const response = await fetch(`${adminUrl}/metrics`, { signal: AbortSignal.timeout(1000) })
    return /^grapevine_replica_in_sync 1$/m.test(await response.text())
  })
}

async function until(what: string, isDone: () => Promise<boolean>): Promise<void> {
  const deadline = performance.now() + timeoutMs
  while (!(await isDone())) {
    if (performance.now() > deadline) throw new RunFailure(`timed out waiting for ${what}`)
    await sleep(pollMs)
  }
}

async function isLinked({ adminUrl }: StartedNode, otherCount: number): Promise<boolean> {
  const response = await fetch(`${adminUrl}/api/v1/status`, { signal: AbortSignal.timeout(1000) })
  const status = (await response.json()) as NodeStatusView
  const others = status.cluster.members.filter(({ self }) => !self)
  return (
    status.ready &&
    others.length === otherCount &&
    others.every(({ linkUp, interestKnown }) => linkUp && interestKnown)
  )
}
