import assert from 'node:assert/strict'
import { generate } from 'mqtt-packet'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'

describe('A retained status that is delayed in an outbox', () => {
  let world: ClusterWorld
  let watcher: SimClient
  let device: SimClient

  beforeEach(async () => {
    world = await ClusterWorld.start(1, { nodes: 4 })
    watcher = await world.subscribe('watcher', 'node-0', 'status')
    world.conditions.block('node-1', 'node-0')
    device = await world.connect('device', 'node-1')
    device.publish('status', 1, { retain: true })
    await world.clock.advance(2000)
    device.disconnect()
  })

  const dial = (nodeId: string) => world.node(nodeId).dial({ onData() {}, onClose() {} }) ?? assert.fail()

  async function unblock(nodeId: string): Promise<void> {
    world.conditions.unblock(nodeId, 'node-0')
    await world.clock.advance(12_000)
  }

  for (const qos of [1, 2] as const)
    it(`is followed by a repeat of its client’s newer QoS ${qos} will`, async () => {
      const socket = dial('node-2')
      const will = { topic: 'status', retain: true, qos, payload: Buffer.from('offline') }
      socket.send(generate({ cmd: 'connect', clientId: 'device', keepalive: 0, will }))
      await world.clock.advance(2000)
      socket.reset()
      await world.clock.advance(2000)
      await unblock('node-1')
      assert.deepEqual(world.receivedBy('watcher'), ['offline', 'device-1', 'offline'])
    })

  it('stays in order with its session’s later messages if anti-entropy has overtaken them all', async () => {
    world.conditions.block('node-2', 'node-0')
    device.connect('node-2')
    await world.clock.advance(2000)
    device.publish('status', 1, { retain: true })
    device.publish('status', 1, { retain: true })
    await world.clock.advance(20_000)
    const stampOn = (nodeId: string) => world.node(nodeId).broker?.mqtt.retained.entryOf('status')?.stamp
    assert.deepEqual(stampOn('node-0'), stampOn('node-2') ?? assert.fail())
    await unblock('node-1')
    await unblock('node-2')
    assert.deepEqual(world.receivedBy('watcher'), ['device-1', 'device-2', 'device-3'])
  })

  it('causes no repeat of its client’s newer QoS 2 message to a QoS 2 subscription', async () => {
    watcher.subscribe({ filter: '+', qos: 2, barrier: 'local' })
    const socket = dial('node-2')
    const status = { topic: 'status', retain: true, qos: 2, payload: 'newer' } as const
    socket.send(generate({ cmd: 'connect', clientId: 'device', keepalive: 0 }))
    socket.send(generate({ cmd: 'publish', ...status, messageId: 1, dup: false }))
    await world.clock.advance(2000)
    await unblock('node-1')
    assert.deepEqual(world.receivedBy('watcher'), ['newer', 'device-1'])
  })
})
