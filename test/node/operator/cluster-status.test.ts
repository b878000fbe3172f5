import assert from 'node:assert/strict'
import { World } from '../../../sim/world/world.ts'
import { unlimitedCapacity } from '../../../core/ports/capacity.ts'

describe('The cluster status', function () {
  this.timeout(30_000)
  // All simulated nodes share `unlimitedCapacity`, so each of them reports the shortage.
  const setShortage = (shortage: string | undefined): void =>
    void Object.assign(unlimitedCapacity, { shortage })

  afterEach(() => setShortage(undefined))

  it('reports a resource shortage as the health of a member, until it ends', async () => {
    const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    const world = new World({ seed: 1, nodes: 2, latency, gossip, isDetailed: false })
    const reported = (): unknown =>
      world.nodes[0]?.broker?.clusterStatus().members.map(({ health }) => health)
    for (const node of world.nodes) node.boot()
    await world.clock.advance(6000)
    assert.deepEqual(reported(), [null, null])
    setShortage('the disk is full')
    await world.clock.advance(6000)
    assert.deepEqual(reported(), ['the disk is full', 'the disk is full'])
    setShortage(undefined)
    await world.clock.advance(6000)
    assert.deepEqual(reported(), [null, null])
  })
})
