import assert from 'node:assert/strict'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { decodeReplicaRecord, type ReplicaRecord } from '../../../coordination/records/replica-record.ts'
import { History, payloadOf } from '../../../sim/clients/history.ts'
import { SimClient } from '../../../sim/clients/sim-client.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { World } from '../../../sim/world/world.ts'

describe('A session on a promoted replica', function () {
  this.timeout(60_000)
  let world: World
  let history: History
  let home: SimNode
  let host: SimNode
  let others: SimNode[]
  let subscriber: SimClient
  let publisher: SimClient

  /** Loses `home` while all other nodes are draining, so that its session stays on the promoted replica. */
  beforeEach(async () => {
    const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    world = new World({ seed: 1, nodes: 4, replicationFactor: 2, latency, gossip, isDetailed: false })
    history = new History()
    ;[home, host, ...others] = world.nodes as [SimNode, SimNode, ...SimNode[]]
    for (const node of world.nodes) node.boot()
    await world.clock.advance(6000)
    subscriber = await connect('subscriber', home)
    subscriber.subscribe({ filter: 't', qos: 1, barrier: 'all' })
    publisher = await connect('publisher', others[1]!)
    await publish()
    subscriber.disconnect()
    await publish()
    // A node that announces `draining` is sent no sessions. A real drain would also disconnect the publisher.
    setState('draining')
    lose(home)
    await world.clock.advance(8000)
    assert.equal(record()?.promotedReplica, host.nodeId)
    await publish()
  })

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  async function connect(clientId: string, node: SimNode): Promise<SimClient> {
    const { clock, trace } = world
    const nodeIds = world.nodes.map(({ nodeId }) => nodeId)
    const client = new SimClient(
      { clock, trace, history, nodeIds, dial: (at, listener) => world.node(at).dial(listener) },
      { clientId, version: 5, cleanStart: false, expirySeconds: 3600, willDelaySeconds: undefined },
      new SeededRandom(1),
    )
    client.connect(node.nodeId)
    await clock.advance(200)
    return client
  }

  async function publish(): Promise<void> {
    await world.clock.advance(300)
    publisher.publish('t', 1)
    await world.clock.advance(300)
    assert.equal(publisher.outstanding, 0)
  }

  function setState(state: 'ready' | 'draining'): void {
    for (const node of [host, ...others]) node.broker?.coordinator.presence.describe({ state })
  }

  function lose(node: SimNode): void {
    node.shouldRestart = false
    node.loseMachine()
  }

  function record(): ReplicaRecord | undefined {
    const entry = world.service.state.get(coordinationKeys('sim').replicaRecord(home.nodeId))
    return entry && decodeReplicaRecord(entry)
  }

  async function assertNothingLost(): Promise<void> {
    setState('ready')
    subscriber.connect(others[1]!.nodeId)
    await world.clock.advance(25_000)
    assert.equal(history.connections.at(-1)?.sessionPresent, true)
    assert.deepEqual(
      history.deliveries.map(({ payload }) => payload),
      history.publishes.map(({ sequence }) => payloadOf('publisher', sequence)),
    )
    assert.ok(others[1]?.broker?.coordinator.knownNodes.retired.has(home.nodeId))
  }

  it('is replicated to another machine, and survives the loss of the node that runs the promoted replica', async () => {
    const secondHost = record()?.replicas[0]?.nodeId
    assert.ok(others.some(({ nodeId }) => nodeId === secondHost))
    lose(host)
    await assertNothingLost()
    assert.equal(record()?.promotedReplica, secondHost)
  })

  it('fails over to the second replica if the first one’s host crashes and restarts, because that host may have lost writes', async () => {
    const secondHost = record()?.replicas[0]?.nodeId
    host.crash('killed by the test')
    await assertNothingLost()
    assert.equal(record()?.promotedReplica, secondHost)
  })

  it('migrates to the failed node if that node rejoins, under a new member id but with its configured name', async () => {
    home.boot()
    await world.clock.advance(12_000)
    assert.equal(home.name, `${home.nodeId}.2`)
    const { nodeId, members, local } = home.broker!.clusterStatus()
    assert.deepEqual([nodeId, local.sessions], [home.nodeId, 1])
    assert.deepEqual(
      members.map(member => member.nodeId),
      world.nodes.map(node => node.nodeId),
    )
    assert.equal(await host.broker?.control.forgetNode(home.nodeId, true), 'member')
    await assertNothingLost()
  })

  it('stays on the restarted first replica host if the second replica host is down', async () => {
    const secondHost = world.node(record()?.replicas[0]?.nodeId ?? '')
    others = [secondHost, ...others.filter(node => node !== secondHost)]
    host.crash('killed by the test')
    secondHost.shouldRestart = false
    secondHost.crash('killed by the test')
    await world.clock.advance(40_000)
    assert.equal(record()?.promotedReplica, host.nodeId)
    secondHost.boot()
    await assertNothingLost()
  })
})
