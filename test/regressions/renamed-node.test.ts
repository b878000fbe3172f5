import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A renamed node, after a backup from before its failover was restored during a full shutdown', () => {
  let world: ClusterWorld

  before(async () => {
    world = await ClusterWorld.start(2)
    const node = world.node('node-0')
    const offline = await world.subscribe('offline', 'node-0', 'news')
    offline.disconnect()
    world.backUpStore()

    // Full peers adopt no sessions, so the failover is still running when the node returns.
    const peers = ['node-1', 'node-2'].map(nodeId => world.capacityOf(nodeId))
    for (const capacity of peers) capacity.level = 'low'
    node.shouldRestart = false
    node.crash('killed by the test')
    await advanceUntil(world, () => world.permanentEnds.length > 0)
    node.shouldRestart = true
    node.boot()
    await advanceUntil(world, () => node.isReady)
    assert.equal(node.name, 'node-0.2')
    for (const capacity of peers) capacity.level = 'ample'
    await advanceUntil(world, () => brokerOf(node).coordinator.knownNodes.retired.has('node-0'))
    await world.clock.advance(1000)

    for (const each of world.nodes) each.crash('killed by the test')
    world.replaceStore('backup')
    await world.clock.advance(20_000)
  })

  it('keeps its new id, so that its peers stop waiting for it and accept new sessions', async () => {
    const client = await world.connect('new', 'node-1')
    assert.deepEqual([client.isConnected, world.node('node-0').name], [true, 'node-0.2'])
  })

  it('retires its former id, so that no node spools messages for it', () => {
    assert.deepEqual(
      world.nodes.flatMap(node => brokerOf(node).coordinator.absentNodes),
      [],
    )
  })
})
