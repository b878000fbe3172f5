import assert from 'node:assert/strict'
import type { Violation } from '../../../sim/checkers/checker.ts'
import { fencesItself } from '../../../sim/checkers/fences-itself.ts'
import { oneOwner } from '../../../sim/checkers/one-owner.ts'
import { History } from '../../../sim/clients/history.ts'
import { SimClient } from '../../../sim/clients/sim-client.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { isolated } from '../../../sim/world/ambient.ts'
import { STORE } from '../../../sim/world/network-conditions.ts'
import { World } from '../../../sim/world/world.ts'
import { OutcomeBuilder } from './outcome-builder.ts'

export interface FencingResult {
  /** Violations that the one-owner and fences-itself checkers found. */
  readonly found: readonly Violation[]
  /** Number of PUBACKs that the two nodes together wrote to the client. */
  readonly acknowledged: number
  /** True if node-0 is ready at the end and no node has restarted. */
  readonly isBack: boolean
}

/** `stopped` pauses the process. `cut off` partitions it from the cluster, but not from its clients. */
export type Outage = 'stopped' | 'cut off'

/** Always draws 0.99, so that a client leaves abandoned connections open. */
class High extends SeededRandom {
  override fraction(): number {
    return 0.99
  }
}

/**
 * Pauses node-0 with a client's message in its socket, or partitions it from the store and node-1. After its lease
 * expires, node-1 takes over the client. A partitioned node-0 then receives a message on the old connection, and the
 * outage ends. With `isFenced` false, node-0 always believes that it may acknowledge.
 */
export async function runFencingScenario(isFenced: boolean, outage: Outage): Promise<FencingResult> {
  const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
  const gossip = { lost: 0, doubled: 0, delayMs: 1 }
  const world = new World({ seed: 1, nodes: 2, latency, gossip, isDetailed: false })
  if (!isFenced) {
    world.onProcess = broker => {
      broker.coordinator.ownership.mayAcknowledge = () => true
    }
  }
  const history = new History()
  const { clock, trace, nodes, conditions } = world
  const ways = [STORE, 'node-1'].flatMap(site => [['node-0', site] as const, [site, 'node-0'] as const])
  const client = (): SimClient =>
    new SimClient(
      {
        clock,
        trace,
        history,
        nodeIds: nodes.map(({ nodeId }) => nodeId),
        dial: (nodeId, listener) => world.node(nodeId).dial(listener),
      },
      { clientId: 'c', version: 5, cleanStart: true, expirySeconds: 0, willDelaySeconds: undefined },
      new High(1),
    )
  await isolated(
    async () => {
      for (const node of nodes) node.boot()
      await clock.advance(2000)
      const before = client()
      before.connect('node-0')
      await clock.advance(100)
      if (outage === 'stopped') {
        nodes[0]?.stop()
        before.publish('t', 1)
      } else for (const [from, to] of ways) conditions.block(from, to)
      before.disableReconnect()
      await clock.advance(20_000)
      client().connect('node-1')
      await clock.advance(2000)
      if (outage === 'cut off') {
        before.publish('t', 1)
        await clock.advance(2000)
        for (const [from, to] of ways) conditions.unblock(from, to)
      } else nodes[0]?.continue(false)
      await clock.advance(10_000)
    },
    reason => world.reportUncaught(String(reason)),
  )
  assert.deepEqual(
    history.connections.map(({ nodeId, reasonCode }) => [nodeId, reasonCode]),
    [
      ['node-0', 0],
      ['node-1', 0],
    ],
  )
  const { outcome } = new OutcomeBuilder()
  const { incarnations } = world
  const found = [oneOwner, fencesItself].flatMap(check => check({ ...outcome, history, incarnations }))
  const isBack = world.node('node-0').isReady && world.starts.length === nodes.length
  return { found, acknowledged: history.acknowledgements.length, isBack }
}
