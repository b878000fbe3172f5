import assert from 'node:assert/strict'
import { History, payloadOf } from '../../sim/clients/history.ts'
import { SimClient } from '../../sim/clients/sim-client.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { World } from '../../sim/world/world.ts'
import { until as advanceUntil } from '../contract/harness.ts'

/** As many members as 20 machines with 4 workers each would have. */
const MEMBERS = 80
const LEASE_EXPIRY_MS = 15_000

describe('A full outage of a simulated cluster of 80 members', function () {
  this.timeout(600_000)

  it('delivers a message to the subscribers of the 79 other members, although all 79 were offline when it was acknowledged', async () => {
    const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    const world = new World({ seed: 1, nodes: MEMBERS, latency, gossip, isDetailed: false })
    const { clock, trace, nodes } = world
    const [first, ...others] = nodes as [SimNode, ...SimNode[]]
    const history = new History()

    const until = (what: string, isDone: () => boolean) => advanceUntil(clock, what, isDone, 60_000, 100)
    const start = async (starting: readonly SimNode[]): Promise<void> => {
      for (const node of starting) {
        node.shouldRestart = true
        node.boot()
      }
      await until('the members are ready', () => starting.every(node => node.isReady))
    }
    const kill = async (killed: readonly SimNode[]): Promise<void> => {
      for (const node of killed) {
        node.shouldRestart = false
        node.crash('killed by the test')
      }
      await clock.advance(LEASE_EXPIRY_MS)
    }
    const connect = (clientId: string, { nodeId }: SimNode): SimClient => {
      const client = new SimClient(
        { clock, trace, history, nodeIds: [nodeId], dial: (to, listener) => world.node(to).dial(listener) },
        { clientId, version: 5, cleanStart: false, expirySeconds: 3600, willDelaySeconds: undefined },
        new SeededRandom(1),
      )
      client.connect()
      return client
    }

    await start(nodes)
    const subscribers = others.map(node => connect(`subscriber of ${node.nodeId}`, node))
    await clock.advance(200)
    for (const subscriber of subscribers) subscriber.subscribe({ filter: 't/#', qos: 1, barrier: 'all' })
    await until('all clients are subscribed', () => subscribers.every(client => client.isSubscribed))
    await kill(nodes)

    await start([first])
    const publisher = connect('publisher', first)
    await clock.advance(200)
    publisher.publish('t/1', 1)
    await until('the message is acknowledged', () => history.publishes[0]?.acknowledgedMs !== undefined)
    // The second restart makes `first` load all 79 outboxes from disk.
    await kill([first])
    await start([first])
    assert.equal(first.broker?.forwarder.peers.offlineNodes.length, others.length)

    await start(others)
    const payload = payloadOf('publisher', history.publishes[0]?.sequence ?? 0)
    const receivers = (): number =>
      new Set(history.deliveries.filter(each => each.payload === payload).map(each => each.clientId)).size
    await until('every subscriber has the message', () => receivers() === others.length)
    assert.equal(first.broker.forwarder.stats.abandoned, 0)
    assert.deepEqual(world.uncaughtErrors, [])
  })
})
