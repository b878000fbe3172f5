import assert from 'node:assert/strict'
import { History, payloadOf } from '../../../sim/clients/history.ts'
import { SimClient } from '../../../sim/clients/sim-client.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { World } from '../../../sim/world/world.ts'

/** Time until every node serves and has an in-sync replica. */
const READY_MS = 6000
/** Time allowed from a node's failure until its clients have their sessions on another node. */
const BACK_MS = 5000

describe('A client of a replicated node', function () {
  this.timeout(30_000)
  let world: World
  let history: History
  let home: SimNode
  let replicaHost: SimNode
  let other: SimNode

  async function begin(inSyncReplicasMin: number): Promise<void> {
    const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    world = new World({
      seed: 1,
      nodes: 3,
      replicationFactor: 2,
      inSyncReplicasMin,
      latency,
      gossip,
      isDetailed: false,
    })
    history = new History()
    ;[home, replicaHost, other] = world.nodes as unknown as readonly [SimNode, SimNode, SimNode]
    for (const node of world.nodes) node.boot()
    await world.clock.advance(READY_MS)
    assert.equal(home.broker?.replica?.at, replicaHost.nodeId)
    assert.equal(home.broker.replica.behindSinceMs, undefined)
  }

  beforeEach(() => begin(1))
  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  async function connect(clientId: string, nodeId: string, willDelaySeconds?: number): Promise<SimClient> {
    const { clock, trace } = world
    const nodeIds = world.nodes.map(node => node.nodeId)
    const client = new SimClient(
      { clock, trace, history, nodeIds, dial: (at, listener) => world.node(at).dial(listener) },
      { clientId, version: 5, cleanStart: false, expirySeconds: 3600, willDelaySeconds },
      new SeededRandom(1),
    )
    client.connect(nodeId)
    await clock.advance(200)
    return client
  }

  function loseNode(node: SimNode): void {
    node.shouldRestart = false
    node.loseMachine()
  }

  const isResumed = (clientId: string): boolean => {
    const last = history.connections.findLast(connection => connection.clientId === clientId)
    return last?.reasonCode === 0 && last.sessionPresent
  }

  it('resumes its session on another node within five seconds of permanent node loss', async () => {
    const client = await connect('c', home.nodeId)
    loseNode(home)
    client.connect(other.nodeId)
    await world.clock.advance(BACK_MS)
    assert.ok(isResumed('c'))
  })

  it('keeps its session on its node if that node is only paused for eight seconds', async () => {
    const client = await connect('c', home.nodeId)
    home.stop()
    await world.clock.advance(8000)
    home.continue(false)
    await world.clock.advance(2000)
    client.dropConnection(false)
    client.connect(home.nodeId)
    await world.clock.advance(1000)
    assert.ok(isResumed('c'))
    assert.equal(world.starts.length, world.nodes.length)
  })

  for (const [title, fault, wills] of [
    ['has no will published when the node is paused for eight seconds', () => home.stop(), 0],
    ['has its will published within eight seconds when the node is lost', () => loseNode(home), 1],
  ] as const)
    it(title, async () => {
      const watcher = await connect('w', other.nodeId)
      watcher.subscribe({ filter: 'w/c', qos: 1, barrier: 'all' })
      await connect('c', home.nodeId, 0)
      await world.clock.advance(1000)
      fault()
      await world.clock.advance(8000)
      assert.equal(history.deliveries.length, wills)
      home.continue(false)
      await world.clock.advance(15_000)
      assert.equal(history.deliveries.length, wills)
    })

  it('receives every message published during the failover', async () => {
    const client = await connect('c', home.nodeId)
    client.subscribe({ filter: 't', qos: 1, barrier: 'all' })
    await world.clock.advance(500)
    client.disconnect()
    const publisher = await connect('p', other.nodeId)
    await world.clock.advance(200)
    loseNode(home)
    for (let passedMs = 0; passedMs < 2 * BACK_MS; passedMs += 50) {
      publisher.publish('t', 1)
      await world.clock.advance(50)
    }
    client.connect(other.nodeId)
    await world.clock.advance(2000)
    assert.ok(isResumed('c'))
    const got = history.deliveries.filter(({ clientId }) => clientId === 'c').map(({ payload }) => payload)
    assert.deepEqual(
      got,
      history.publishes.map(({ sequence }) => payloadOf('p', sequence)),
    )
  })

  it('receives a message with a one-minute expiry after a failover to a replica host whose clock is an hour ahead', async () => {
    world.jumpWallClock(replicaHost.nodeId, 3_600_000)
    await world.clock.advance(READY_MS)
    const client = await connect('c', home.nodeId)
    client.subscribe({ filter: 't', qos: 1, barrier: 'all' })
    await world.clock.advance(500)
    client.disconnect()
    const publisher = await connect('p', home.nodeId)
    publisher.publish('t', 1, { expirySeconds: 60 })
    await world.clock.advance(2000)
    loseNode(home)
    await world.clock.advance(2 * BACK_MS)
    client.connect(other.nodeId)
    await world.clock.advance(1000)
    assert.deepEqual(
      history.deliveries.map(({ payload }) => payload),
      [payloadOf('p', 1)],
    )
  })

  it('keeps its session if the node is lost after a reconnect that has not been replicated yet', async () => {
    const client = await connect('c', home.nodeId)
    client.disconnect()
    home.crash('killed by the test')
    await world.clock.advance(READY_MS)
    const recorded = (): number | undefined =>
      world.service.state.range('').find(({ key }) => key.endsWith('/c'))?.modRevision
    const before = recorded()
    world.conditions.block(home.nodeId, replicaHost.nodeId)
    client.connect(home.nodeId)
    await world.clock.advance(200)
    assert.notEqual(recorded(), before)
    loseNode(home)
    client.connect(other.nodeId)
    await world.clock.advance(BACK_MS)
    assert.ok(isResumed('c'))
  })

  describe('with sessions.inSyncReplicasMin 2', () => {
    let client: SimClient
    let publisher: SimClient

    beforeEach(async () => {
      await begin(2)
      client = await connect('c', home.nodeId)
      client.subscribe({ filter: 't', qos: 1, barrier: 'all' })
      await world.clock.advance(500)
      client.disconnect()
      publisher = await connect('p', home.nodeId)
    })

    it('gets no acknowledgement for a publish during an eight-second partition from the replica host, but gets it afterwards', async () => {
      world.conditions.block(home.nodeId, replicaHost.nodeId)
      publisher.publish('t', 1)
      await world.clock.advance(8000)
      assert.deepEqual([publisher.outstanding, home.broker?.replica?.isAwaited], [1, true])
      assert.match(
        home.broker?.readiness().find(({ name }) => name === 'copy')?.detail ?? '',
        /acknowledgements are blocked/,
      )
      world.conditions.unblock(home.nodeId, replicaHost.nodeId)
      await world.clock.advance(8000)
      assert.deepEqual([publisher.outstanding, home.broker?.replica], [0, { at: replicaHost.nodeId }])
    })

    it('resumes its session elsewhere when the node is lost while its replica is lagging', async () => {
      publisher.publish('t', 1)
      await world.clock.advance(200)
      world.conditions.block(home.nodeId, replicaHost.nodeId)
      publisher.publish('t', 1)
      await world.clock.advance(8000)
      loseNode(home)
      client.connect(other.nodeId)
      await world.clock.advance(2 * BACK_MS)
      assert.ok(isResumed('c'))
      assert.equal(history.deliveries[0]?.payload, payloadOf('p', 1))
    })

    it('gets acknowledgements again within seconds when the replica host is lost', async () => {
      loseNode(replicaHost)
      publisher.publish('t', 1)
      await world.clock.advance(BACK_MS)
      assert.deepEqual([publisher.outstanding, home.broker?.replica], [0, { at: other.nodeId }])
    })
  })
})
