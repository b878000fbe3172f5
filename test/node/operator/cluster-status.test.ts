import assert from 'node:assert/strict'
import { World } from '../../../sim/world/world.ts'

function twoNodes(): World {
  const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
  const gossip = { lost: 0, doubled: 0, delayMs: 1 }
  return new World({ seed: 1, nodes: 2, latency, gossip, isDetailed: false })
}

describe('The cluster status', function () {
  this.timeout(30_000)

  it('omits the optional fields that are not set, as its exported type declares', async () => {
    const world = twoNodes()
    for (const node of world.nodes) node.boot()
    await world.clock.advance(6000)
    // With `exactOptionalPropertyTypes`, this does not compile if a field may be undefined.
    const members: readonly { zone?: string }[] = world.nodes[0]!.broker!.clusterStatus().members
    assert.deepEqual(
      members.map(member => 'zone' in member),
      [false, false],
    )
  })

  it('reports a resource shortage as the health of a member, until it ends', async () => {
    const world = twoNodes()
    const reported = (): unknown =>
      world.nodes[0]?.broker?.clusterStatus().members.map(({ health }) => health)
    for (const node of world.nodes) node.boot()
    await world.clock.advance(6000)
    assert.deepEqual(reported(), [null, null])
    for (const { nodeId } of world.nodes) world.capacityOf(nodeId).level = 'low'
    await world.clock.advance(6000)
    assert.deepEqual(reported(), ['the disk is nearly full', 'the disk is nearly full'])
    for (const { nodeId } of world.nodes) world.capacityOf(nodeId).level = 'ample'
    await world.clock.advance(6000)
    assert.deepEqual(reported(), [null, null])
  })
})
