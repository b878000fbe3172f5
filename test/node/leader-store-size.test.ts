import assert from 'node:assert/strict'
import { ClusterWorld } from './support/cluster-world.ts'

describe('The size of the coordination store that the leader reports', function () {
  this.timeout(60_000)

  it('follows growth between two compactions', async () => {
    const world = await ClusterWorld.start(1, { nodes: 1 })
    const inUseBytes = (): number => world.node('node-0').broker!.control.census()!.store!.sizeInUseBytes
    await world.clock.advance(10_000)
    const before = inUseBytes()
    for (let index = 0; index < 5; index++) await world.subscribe(`device-${index}`, 'node-0', 'a')
    await world.clock.advance(40_000)
    assert.ok(inUseBytes() > before)
  })
})
