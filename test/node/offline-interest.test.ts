import assert from 'node:assert/strict'
import type { ClientProfile } from '../../sim/clients/client-profile.ts'
import { History, payloadOf } from '../../sim/clients/history.ts'
import { SimClient } from '../../sim/clients/sim-client.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { World } from '../../sim/world/world.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'
import { until as advanceUntil } from '../contract/harness.ts'

/** Time for the others to notice a killed node: its lease plus a margin. */
const DEATH_MS = 15_000
/** Time for a killed node to serve again. */
const RESTART_MS = 8000

describe('The subscription interest of an offline node, as other nodes remember it', function () {
  this.timeout(60_000)
  let world: World
  let history: History
  let nodes: readonly [SimNode, SimNode, SimNode, SimNode]

  const client = (clientId: string, home: SimNode, profile: Partial<ClientProfile> = {}): SimClient => {
    const { clock, trace } = world
    return new SimClient(
      {
        clock,
        trace,
        history,
        nodeIds: [home.nodeId],
        dial: (nodeId, listener) => world.node(nodeId).dial(listener),
      },
      {
        clientId,
        version: 5,
        cleanStart: false,
        expirySeconds: 3600,
        willDelaySeconds: undefined,
        ...profile,
      },
      new SeededRandom(1),
    )
  }

  const subscribe = async (subscriber: SimClient, ...filters: string[]): Promise<void> => {
    for (const filter of filters) {
      subscriber.subscribe({ filter, qos: 1, barrier: 'all' })
      await world.clock.advance(500)
      assert.ok(subscriber.isSubscribed)
    }
  }

  /** Connects and subscribes a client that reconnects automatically whenever its node returns. */
  const subscriber = async (home: SimNode, ...filters: string[]): Promise<SimClient> => {
    const subscribed = client(`sub of ${home.nodeId}`, home)
    subscribed.connect()
    await world.clock.advance(200)
    await subscribe(subscribed, ...filters)
    return subscribed
  }

  const publish = async (home: SimNode, ...topics: string[]): Promise<SimClient> => {
    const publisher = client(`pub of ${home.nodeId}`, home)
    publisher.connect()
    await world.clock.advance(200)
    for (const topic of topics) {
      assert.ok(publisher.publish(topic, 1))
      await world.clock.advance(500)
    }
    assert.ok(history.publishes.every(({ acknowledgedMs }) => acknowledgedMs !== undefined))
    return publisher
  }

  const kill = (node: SimNode): void => {
    node.shouldRestart = false
    node.crash('killed by the test')
  }

  const restart = async (node: SimNode): Promise<void> => {
    node.shouldRestart = true
    node.boot()
    await world.clock.advance(RESTART_MS)
  }

  const at = (node: SimNode): BrokerNode => {
    assert.ok(node.broker !== undefined, `${node.nodeId} does not run`)
    return node.broker
  }

  /** Returns how many messages `node` has spooled for `nodes[0]`, the node that the tests take offline. */
  const outboxOf = (node: SimNode): number =>
    at(node)
      .forwarder.peers.queues()
      .find(({ nodeId }) => nodeId === nodes[0].nodeId)?.outboxMessages ?? 0

  const keysOn = ({ disk }: SimNode): string[] =>
    [...disk.entries.keys()].filter(key => key.startsWith('gone-interest/'))
  const keptOn = (node: SimNode): number => keysOn(node).length

  const arrived = ({ nodeId }: SimNode): string[] =>
    history.deliveries
      .filter(({ clientId, isRetransmission }) => clientId === `sub of ${nodeId}` && !isRetransmission)
      .map(({ payload }) => payload)

  const start = async (replicationFactor: number): Promise<void> => {
    const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    world = new World({ seed: 1, nodes: 4, latency, gossip, replicationFactor, isDetailed: false })
    history = new History()
    nodes = world.nodes as unknown as typeof nodes
    for (const node of nodes) node.boot()
    await world.clock.advance(3000)
  }

  const until = (isDone: () => boolean) => advanceUntil(world.clock, String(isDone), isDone, 30_000, 100)

  beforeEach(() => start(1))

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  it('survives a restart of all other nodes, so that only matching messages are spooled, each once', async () => {
    const [dead, a, b, c] = nodes
    await subscriber(dead, 'wanted/exact', 'wanted/+/wild')
    kill(dead)
    await world.clock.advance(DEATH_MS)
    for (const node of [a, b, c]) kill(node)
    await world.clock.advance(1000)
    for (const node of [a, b, c]) await restart(node)
    for (const node of [a, b, c]) {
      assert.deepEqual(at(node).parts.offlineNodes.unknown, [], `${node.nodeId} knows it from its disk`)
      await publish(node, 'wanted/exact', 'else/1', 'wanted/1/wild', 'wanted/1/other', 'else/2')
      assert.equal(outboxOf(node), 2)
    }
    await restart(dead)
    await world.clock.advance(5000)
    const expected = [a, b, c].flatMap(({ nodeId }) =>
      [1, 3].map(sequence => payloadOf(`pub of ${nodeId}`, sequence)),
    )
    assert.deepEqual(arrived(dead).sort(), expected.sort())
    for (const node of [a, b, c]) assert.equal(outboxOf(node), 0)
  })

  it('is fetched from a peer by a node that was already down when the offline node failed', async () => {
    const [dead, a, b, c] = nodes
    const wanting = await subscriber(dead, 'wanted/exact', 'wanted/+/wild', '$share/g/jobs')
    kill(c)
    await world.clock.advance(DEATH_MS)
    await subscribe(wanting, 'wanted/late')
    kill(dead)
    await world.clock.advance(DEATH_MS)
    await restart(c)
    assert.deepEqual(at(c).parts.offlineNodes.unknown, [])
    assert.equal(at(c).interest.offline.stats.taken, 1)
    assert.equal(at(a).interest.offline.stats.given + at(b).interest.offline.stats.given, 1)
    await publish(c, 'wanted/exact', 'else/1', 'wanted/1/wild', 'wanted/late', 'wanted/1/other')
    assert.equal(outboxOf(c), 3)
    await restart(dead)
    await world.clock.advance(5000)
    assert.deepEqual(
      arrived(dead).sort(),
      [1, 3, 4].map(sequence => payloadOf(`pub of ${c.nodeId}`, sequence)),
    )
    assert.deepEqual(at(c).interest.offline.stats, { restored: 0, taken: 1, given: 0, corrupt: 0 })
  })

  it('is ignored if it is from an earlier incarnation: messages on any topic are spooled until the current interest is known', async () => {
    const [dead, a, b, c] = nodes
    const wanting = await subscriber(dead, 'early')
    kill(dead)
    await world.clock.advance(DEATH_MS)
    kill(a) // its disk has the interest of the first incarnation
    await world.clock.advance(DEATH_MS)
    await restart(dead)
    await subscribe(wanting, 'late')
    kill(dead)
    await world.clock.advance(DEATH_MS)
    kill(b)
    kill(c)
    await world.clock.advance(DEATH_MS)
    await restart(a)
    assert.ok(at(a).parts.offlineNodes.unknown.includes(dead.nodeId))
    const publisher = await publish(a, 'late', 'else')
    const everything = outboxOf(a)
    assert.ok(everything >= 2)
    await restart(b)
    assert.ok(!at(a).parts.offlineNodes.unknown.includes(dead.nodeId))
    for (const topic of ['late', 'else', 'early', 'else/too']) publisher.publish(topic, 1)
    await world.clock.advance(500)
    assert.equal(outboxOf(a) - everything, 2, 'one for each of its filters')
  })

  it('is unknown to a node that was paused when the last filter was added, so that node still spools a matching message', async () => {
    const [dead, a, b, c] = nodes
    const subscribed = await subscriber(dead, 'early')
    a.stop()
    subscribed.subscribe({ filter: 'late', qos: 1, barrier: 'local' })
    await world.clock.advance(500)
    for (const node of [dead, b, c]) kill(node)
    await world.clock.advance(DEATH_MS)
    a.continue(false)
    await world.clock.advance(5000)
    assert.ok(at(a).parts.offlineNodes.unknown.includes(dead.nodeId))
    await publish(a, 'late')
    await restart(dead)
    await world.clock.advance(5000)
    assert.deepEqual(arrived(dead), [payloadOf(`pub of ${a.nodeId}`, 1)])
  })

  it('is used during a failover until the promoted replica is linked, so that only matching topics are routed to it', async () => {
    await start(2)
    const [dead] = nodes
    await subscriber(dead, 'wanted/exact', 'wanted/+/wild')
    const hostsOfDead = (): readonly string[] =>
      at(dead).coordinator.replication.records.replicaHostsOf(dead.nodeId)
    await until(() => hostsOfDead().length > 0)
    const [hostId = ''] = hostsOfDead()
    const peer = nodes.find(({ nodeId }) => nodeId !== dead.nodeId && nodeId !== hostId) as SimNode
    const { incarnation } = at(dead).coordinator
    dead.shouldRestart = false
    dead.loseMachine()
    const isMember = (): boolean => at(peer).forwarder.peers.isMember(dead.nodeId)
    await until(() => !isMember())
    world.conditions.block(hostId, peer.nodeId)
    await until(isMember)
    assert.notEqual(at(peer).coordinator.knownNodes.lastOf(dead.nodeId)?.incarnation, incarnation)
    const topics = ['wanted/exact', 'else/1', 'wanted/1/wild', 'wanted/1/other']
    const routed = topics.filter(topic => at(peer).parts.remoteIndex.match(topic).includes(dead.nodeId))
    assert.deepEqual(routed, ['wanted/exact', 'wanted/1/wild'])
    world.conditions.unblock(hostId, peer.nodeId)
    await until(() => at(peer).coordinator.knownNodes.retired.has(dead.nodeId))
    await until(() => !at(peer).parts.remoteIndex.nodes.has(dead.nodeId))
  })

  it('is reused when the node returns, so that only the Bloom filter segments that differ are fetched', async () => {
    const [home, peer] = nodes
    const device = await subscriber(home, 'wanted/exact', 'wanted/+/wild')
    const topics = ['wanted/exact', 'wanted/1/wild', 'clean', 'else']
    const routed = (): string[] => topics.filter(topic => at(peer).parts.remoteIndex.match(topic).length > 0)
    const segmentsFetchedByRestart = async (): Promise<number> => {
      const before = at(peer).interest.stats.segmentsReceived
      kill(home)
      await restart(home)
      return at(peer).interest.stats.segmentsReceived - before
    }
    assert.deepEqual([await segmentsFetchedByRestart(), routed()], [0, topics.slice(0, 2)])
    assert.ok(device.isConnected)

    const clean = client('clean', home, { cleanStart: true, expirySeconds: 0 })
    clean.connect()
    await world.clock.advance(200)
    await subscribe(clean, 'clean')
    assert.deepEqual(routed(), topics.slice(0, 3))
    clean.dropConnection(false)
    assert.deepEqual([await segmentsFetchedByRestart(), routed()], [1, topics.slice(0, 2)])
  })

  it('is discarded by a node that missed a later incarnation in which subscriptions changed', async () => {
    const [dead, a, b, c] = nodes
    const wanting = await subscriber(dead, 'early')
    kill(dead)
    await until(() => keptOn(a) > 0)
    a.setWatching(false) // it later reads the coordination store's current state, not the changes that it missed
    a.stop()
    await world.clock.advance(DEATH_MS)
    await restart(dead)
    await subscribe(wanting, 'late')
    for (const node of [dead, b, c]) kill(node)
    await world.clock.advance(DEATH_MS)
    a.continue(false)
    a.setWatching(true)
    await world.clock.advance(5000)
    assert.ok(at(a).parts.offlineNodes.unknown.includes(dead.nodeId))
    await publish(a, 'late')
    await restart(dead)
    await until(() => arrived(dead).length > 0)
    assert.deepEqual(arrived(dead), [payloadOf(`pub of ${a.nodeId}`, 1)])
  })

  it('is discarded by a node that was down while the same incarnation registered again and added a filter', async () => {
    const [dead, a, b, c] = nodes
    await subscriber(dead, 'early')
    const { incarnation } = at(dead).coordinator
    dead.stop()
    await until(() => keptOn(a) > 0)
    await world.clock.advance(1000)
    kill(a)
    dead.continue(false)
    await world.clock.advance(DEATH_MS)
    assert.equal(at(dead).coordinator.incarnation, incarnation)
    const late = client('late', dead)
    late.connect()
    await world.clock.advance(200)
    await subscribe(late, 'late')
    kill(dead)
    await world.clock.advance(DEATH_MS)
    for (const node of [b, c]) kill(node)
    await world.clock.advance(DEATH_MS)
    await restart(a)
    await publish(a, 'late')
    await restart(b)
    assert.ok(!at(a).parts.offlineNodes.unknown.includes(dead.nodeId), 'b has the current interest')
    await restart(dead)
    await world.clock.advance(5000)
    const received = history.deliveries.filter(({ clientId }) => clientId === 'late')
    assert.deepEqual(
      received.map(({ payload }) => payload),
      [payloadOf(`pub of ${a.nodeId}`, 1)],
    )
  })

  it('is deleted from disk when the node returns or is forgotten', async () => {
    const [dead, a, b] = nodes
    await subscriber(dead, 'wanted')
    kill(dead)
    await world.clock.advance(DEATH_MS)
    assert.ok(keptOn(a) > 0)
    await restart(dead)
    assert.equal(keptOn(a), 0)
    kill(dead)
    await world.clock.advance(DEATH_MS)
    assert.ok(keptOn(b) > 0)
    const retired = at(a).coordinator.knownNodes.retire(dead.nodeId)
    await world.clock.advance(2000)
    assert.equal(await retired, 'retired')
    assert.deepEqual([keptOn(a), keptOn(b)], [0, 0])
  })

  it('is fetched from a peer if it cannot be read from disk', async () => {
    const [dead, a, b] = nodes
    await subscriber(dead, 'wanted')
    kill(dead)
    await world.clock.advance(DEATH_MS)
    kill(a)
    for (const key of keysOn(a).slice(1, 2)) a.disk.entries.get(key)?.fill(0xff, 12, 40)
    await restart(a)
    assert.deepEqual(at(a).parts.offlineNodes.unknown, [])
    assert.deepEqual(at(a).interest.offline.stats, { restored: 0, taken: 1, given: 0, corrupt: 1 })
    assert.ok(b.broker !== undefined)
  })
})
