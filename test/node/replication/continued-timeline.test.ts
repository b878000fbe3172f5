import assert from 'node:assert/strict'
import { ClusterWorld } from '../support/cluster-world.ts'

describe('A replica host that restarted after the replicated node failed', function () {
  this.timeout(60_000)

  it('expires no session because its clock was set forward before the failover', async () => {
    const world = await ClusterWorld.start(2)
    const device = await world.subscribe('device', 'node-0', 'commands')
    device.dropConnection(false)
    const backend = await world.connect('backend', 'node-1')
    backend.publish('commands', 1)
    await world.clock.advance(1000)
    for (const node of world.nodes) {
      node.shouldRestart = false
      node.crash('killed by the test')
    }
    await world.clock.advance(10_000)
    const hosts = ['node-1', 'node-2']
    for (const host of hosts) world.node(host).boot()
    await world.clock.advance(1000)
    for (const host of hosts) world.jumpWallClock(host, 86_400_000)
    await world.clock.advance(60_000)
    await world.connect('device', 'node-1')
    await world.clock.advance(5000)
    assert.deepEqual(world.receivedBy('device'), ['backend-1'])
  })
})
