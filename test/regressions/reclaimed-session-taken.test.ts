import assert from 'node:assert/strict'
import { type Site, STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil } from './support.ts'

describe('A session that was reclaimed in a restored store', () => {
  it('is given up if another node takes it while its owner is cut off', async () => {
    const world = await ClusterWorld.start(1)
    world.backUpStore()
    // The token's revision must be above those that the restored store reaches.
    for (let i = 0; i < 100; i++) await world.connect(`filler-${i}`, 'node-2', { expirySeconds: 0 })
    const device = await world.connect('device', 'node-0')
    device.disconnect()
    await world.clock.advance(1000)
    world.replaceStore('backup')
    await world.clock.advance(15_000)

    const links = [STORE, 'node-1', 'node-2'].flatMap((other): [Site, Site][] => [
      ['node-0', other],
      [other, 'node-0'],
    ])
    for (const link of links) world.conditions.block(...link)
    await world.clock.advance(20_000)
    const returned = await world.connect('device', 'node-1', { cleanStart: true })
    await advanceUntil(world, () => returned.isConnected)
    for (const link of links) world.conditions.unblock(...link)
    await world.clock.advance(30_000)
    assert.deepEqual(world.holdersOf('device'), ['node-1'])
  })
})
