import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A node that drains and stops while it still holds peer leases', () => {
  let world: ClusterWorld

  const coordinator = () => brokerOf(world.node('node-1')).coordinator

  beforeEach(async () => {
    world = await ClusterWorld.start(1)
    const drained = world.node('node-0')
    const { presence } = brokerOf(drained).coordinator
    world.conditions.block('node-0', STORE)
    await advanceUntil(world, () => presence.isOnPeerLeases)
    world.conditions.unblock('node-0', STORE)
    await advanceUntil(world, () => !presence.isOnPeerLeases)
    drained.shouldRestart = false
    drained.restart('drain')
    await advanceUntil(world, () => coordinator().knownNodes.retired.has('node-0'))
    await world.clock.advance(100)
  })

  it('is no longer a member, so nothing more is stored for it', () => {
    assert.deepEqual(
      coordinator().members.map(({ nodeId }) => nodeId),
      ['node-1', 'node-2'],
    )
  })

  it('is not awaited after a full shutdown during which the store was emptied', async () => {
    const peers = [world.node('node-1'), world.node('node-2')]
    for (const node of peers) node.crash('killed by the test')
    world.replaceStore('empty')
    await advanceUntil(world, () => peers.every(node => node.isReady))
    await world.clock.advance(20_000)
    const client = await world.connect('new', 'node-1')
    assert.deepEqual([coordinator().absentNodes, client.isConnected], [[], true])
  })
})
