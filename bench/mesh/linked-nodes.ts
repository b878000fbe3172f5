import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { NodeStatusView } from '../../src/admin/routes/status-schemas.ts'
import { RunFailure } from '../load-generator.ts'
import type { Certificate } from '../peers/certificate.ts'
import { startNode, type StartedNode } from '../peers/grapevine.ts'
import type { RunContext } from '../scenarios/scenario.ts'

const linkedWithinMs = 20_000
const pollMs = 50

/** Two nodes of one cluster. */
export type NodePair = readonly [StartedNode, StartedNode]

/**
 * Runs `use` with two node processes on the run's etcd, once they are linked and know each other's subscriptions, and
 * stops them afterwards. The first is pinned to the broker core, and the second to the core named by `secondOn`.
 * `configuration` overrides the defaults. `hasThird` adds a third node on the load generator's core.
 */
export async function withTwoNodes<Result>(
  { broker, cores, signal }: Pick<RunContext, 'broker' | 'cores' | 'signal'>,
  {
    configuration,
    secondOn,
    hasThird = false,
    certificate,
  }: { configuration: object; secondOn: 'broker' | 'load'; hasThird?: boolean; certificate?: Certificate },
  use: (nodes: NodePair, all: readonly StartedNode[]) => Promise<Result>,
): Promise<Result> {
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-bench-mesh-'))
  const started: StartedNode[] = []
  const start = async (id: string, core: number | null = null): Promise<StartedNode> => {
    const node = await startNode({
      ...{ id, directory, core, signal, certificate },
      configuration: {
        coordination: { store: 'etcd', etcd: { endpoints: [`http://127.0.0.1:${broker.port}`] } },
        ...configuration,
      },
    })
    started.push(node)
    return node
  }
  try {
    const nodes: NodePair = [
      await start('node-0', cores?.broker),
      await start('node-1', secondOn === 'load' ? cores?.load : cores?.broker),
    ]
    if (hasThird) await start('node-2', cores?.load)
    await untilLinked(started)
    return await use(nodes, started)
  } catch (error) {
    const exitOutput = started.map(node => node.exitOutput()).filter(words => words !== '')
    if (!(error instanceof RunFailure) || exitOutput.length === 0) throw error
    throw new RunFailure(`${error.message}; node output: ${exitOutput.join(' | ')}`)
  } finally {
    await Promise.all(started.map(node => node.stop()))
    await rm(directory, { recursive: true, force: true })
  }
}

async function untilLinked(nodes: readonly StartedNode[]): Promise<void> {
  const deadline = performance.now() + linkedWithinMs
  for (;;) {
    const linked = await Promise.all(nodes.map(node => isLinked(node, nodes.length - 1)))
    if (linked.every(Boolean)) return
    if (performance.now() > deadline) throw new RunFailure('timed out waiting for the nodes to link')
    await new Promise(resolve => setTimeout(resolve, pollMs))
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
