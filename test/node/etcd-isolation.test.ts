import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { advanceUntil, brokerOf } from '../regressions/support.ts'
import { ClusterWorld } from './support/cluster-world.ts'

describe('A node without etcd', () => {
  let world: ClusterWorld

  function cut(...nodeIds: string[]): void {
    for (const nodeId of nodeIds) world.conditions.block(nodeId, STORE)
  }

  function restore(...nodeIds: string[]): void {
    for (const nodeId of nodeIds) world.conditions.unblock(nodeId, STORE)
  }

  function unready(): string[] {
    return world.nodes.filter(({ isReady }) => !isReady).map(({ nodeId }) => nodeId)
  }

  async function assertAllStayReady(forMs: number): Promise<void> {
    for (let ms = 0; ms < forMs; ms += 250) {
      await world.clock.advance(250)
      assert.deepEqual(unready(), [])
    }
  }

  async function isolateFirstNode(): Promise<void> {
    cut('node-0')
    await advanceUntil(world, () => !world.node('node-0').isReady, 250)
    assert.equal(brokerOf(world.node('node-0')).coordinator.presence.isOnPeerLeases, true)
  }

  it('fails readiness while most machines have etcd, says why, and is ready again when access returns', async () => {
    world = await ClusterWorld.start(1)
    await isolateFirstNode()
    await world.clock.advance(15_000)
    assert.deepEqual(unready(), ['node-0'])
    const [finding] = brokerOf(world.node('node-0')).healthReport().findings
    assert.equal(finding?.kind, 'etcd-unreachable')
    assert.match(finding.detail, /although most machines can.*firewall/)
    restore('node-0')
    await world.clock.advance(8000)
    assert.deepEqual(unready(), [])
  })

  it('becomes ready again when the other machines lose etcd too', async () => {
    world = await ClusterWorld.start(1)
    await isolateFirstNode()
    cut('node-1', 'node-2')
    await world.clock.advance(6000)
    await assertAllStayReady(15_000)
  })

  for (const replicationFactor of [1, 2])
    it(`stays ready during a general outage that begins and ends at different times, with replication factor ${replicationFactor}`, async () => {
      world = await ClusterWorld.start(replicationFactor)
      cut('node-0')
      await assertAllStayReady(1500)
      cut('node-1', 'node-2')
      await assertAllStayReady(20_000)
      restore('node-1', 'node-2')
      await assertAllStayReady(3000)
      restore('node-0')
      await assertAllStayReady(10_000)
    })

  it('stays ready if the other of two machines has etcd', async () => {
    world = await ClusterWorld.start(1, { nodes: 2, workers: 2 })
    cut('node-0', 'node-0.w1')
    await assertAllStayReady(20_000)
  })

  it('counts machines, not workers', async () => {
    world = await ClusterWorld.start(1, { workers: 2 })
    cut('node-0', 'node-1')
    await assertAllStayReady(20_000)
    restore('node-1')
    await advanceUntil(world, () => unready().length > 1, 250)
    assert.deepEqual(unready(), ['node-0', 'node-0.w1'])
  })

  it('fails the readiness of its first worker, which answers for the node, if only a later worker lacks etcd', async () => {
    world = await ClusterWorld.start(1, { workers: 2 })
    cut('node-0.w1')
    await world.clock.advance(20_000)
    assert.deepEqual(unready(), ['node-0', 'node-0.w1'])
    restore('node-0.w1')
    await world.clock.advance(15_000)
    assert.deepEqual(unready(), [])
  })

  it('is ready again after all its workers have lost etcd, and stays ready if one loses it briefly', async () => {
    world = await ClusterWorld.start(1, { workers: 2 })
    cut('node-0', 'node-0.w1')
    await advanceUntil(world, () => unready().length === 2, 250)
    restore('node-0', 'node-0.w1')
    await advanceUntil(world, () => unready().length === 0, 250)
    cut('node-0.w1')
    await assertAllStayReady(2000)
    restore('node-0.w1')
    await assertAllStayReady(10_000)
  })

  it('stays ready during a general outage that ends later for some workers', async () => {
    world = await ClusterWorld.start(1, { workers: 2 })
    const nodeIds = world.nodes.map(({ nodeId }) => nodeId)
    cut(...nodeIds)
    await assertAllStayReady(15_000)
    restore(...nodeIds.filter(nodeId => nodeId !== 'node-0.w1'))
    await assertAllStayReady(3000)
    restore('node-0.w1')
    await assertAllStayReady(15_000)
  })

  it('stays ready if the other machines are suspended', async () => {
    world = await ClusterWorld.start(1)
    cut('node-0', 'node-1', 'node-2')
    world.conditions.block('node-1', 'node-2')
    await world.clock.advance(30_000)
    assert.deepEqual(unready(), ['node-1', 'node-2'])
  })

  for (const [replicationFactor, mode] of [
    [1, 'gossip'],
    [2, 'gossip'],
    [2, 'etcd'],
  ] as const)
    it(`keeps its connected devices, and lets the others resume on another node, with replication factor ${replicationFactor} in ${mode} mode`, async () => {
      world = await ClusterWorld.start(replicationFactor, { mode })
      const withWill = { willDelaySeconds: 0 }
      const clean = { ...withWill, cleanStart: true, expirySeconds: 0 }
      const connected = await world.subscribe('connected', 'node-0', 'cmd', withWill)
      const moving = await world.subscribe('moving', 'node-0', 'cmd', withWill)
      const movingClean = await world.connect('moving-clean', 'node-0', clean)
      const backend = await world.connect('backend', 'node-2')
      const publish = async (): Promise<void> => {
        connected.publish('cmd', 1)
        backend.publish('cmd', 1)
        await world.clock.advance(1000)
      }
      await isolateFirstNode()

      moving.dropConnection(false)
      movingClean.dropConnection(false)
      await world.clock.advance(200)
      await publish()
      moving.connect('node-1')
      movingClean.connect('node-1')
      await world.clock.advance(1000)
      assert.deepEqual([moving.isConnected, movingClean.isConnected], [true, true])
      await publish()
      assert.equal(world.receivedBy('moving').length, 4)
      moving.dropConnection(false)
      moving.connect('node-2')
      await world.subscribe('newcomer', 'node-1', 'cmd')
      await publish()
      assert.equal(world.receivedBy('moving').length, 6)
      assert.equal(world.receivedBy('newcomer').length, 2)

      restore('node-0')
      await advanceUntil(world, () => world.node('node-0').isReady, 250)
      await world.clock.advance(5000)
      await publish()
      assert.equal(world.receivedBy('connected').length, 8)
      assert.deepEqual(world.receivedBy('moving').toSorted(), world.receivedBy('connected').toSorted())
      assert.deepEqual(world.holdersOf('moving'), ['node-2'])
      const nodesOf = (clientId: string): string[] =>
        world.history.connections.filter(each => each.clientId === clientId).map(({ nodeId }) => nodeId)
      assert.deepEqual(nodesOf('connected'), ['node-0'])
      assert.deepEqual(nodesOf('moving'), ['node-0', 'node-1', 'node-2'])
    })
})
