import assert from 'node:assert/strict'
import type { IngressGap } from '../../../core/ports/storage/watermark-archive.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from '../../regressions/support.ts'

async function roamingDevice() {
  const world = await ClusterWorld.start(1)
  const device = await world.subscribe('device', 'node-0', 'commands')
  device.disconnect()
  const gapsOn = (nodeId: string): readonly IngressGap[] => {
    const session = brokerOf(world.node(nodeId)).mqtt.sessions.sessions.get('device') ?? assert.fail()
    return session.history.readWatermarks().gaps?.list() ?? []
  }
  const visit = async (nodeId: string): Promise<readonly IngressGap[]> => {
    device.connect(nodeId)
    await advanceUntil(world, () => device.isConnected && world.holdersOf('device').join() === nodeId)
    device.disconnect()
    await world.clock.advance(100)
    return gapsOn(nodeId)
  }
  return { world, device, visit }
}

describe('A session that roams', () => {
  it('keeps no gaps while no node fails', async () => {
    const { world, visit } = await roamingDevice()
    await world.subscribe('backend', 'node-0', 'readings')
    const sensor = await world.connect('sensor', 'node-1')
    for (let wake = 1; wake <= 6; wake++) {
      sensor.publish('readings', 2)
      await world.clock.advance(100)
      assert.deepEqual(await visit(`node-${wake % 3}`), [])
    }
  })

  it('keeps one gap for an incarnation that has ended, however far each node got with its messages', async () => {
    const { world, visit } = await roamingDevice()
    const incarnation = 10_000_000
    const message = { topic: 'other', payload: Buffer.from('x'), retain: false, publisher: '' }
    for (const [index, node] of world.nodes.entries()) {
      const id = { incarnation, number: 10 * (index + 1) }
      const publication = { ...message, id, qos: 2 as const, properties: undefined, expiresAtMs: undefined }
      brokerOf(node).localRouter.deliverOnce(publication, id, { nodeId: 'origin', incarnation })
    }
    await visit('node-1')
    assert.deepEqual(await visit('node-2'), [{ from: 'node-0', incarnation, above: 10, upTo: 30 }])
  })

  it('receives the retransmission of a message that a crashed node never forwarded, even if its new owner noticed the crash late', async () => {
    const { world, device } = await roamingDevice()
    const [crashing, newOwner] = [world.node('node-1'), world.node('node-2')]
    await world.subscribe('observer', 'node-2', 'commands')
    const publisher = await world.connect('publisher', 'node-1')
    world.conditions.block('node-1', 'node-0')
    publisher.publish('commands', 2)
    await advanceUntil(world, () => world.receivedBy('observer').length === 1)
    device.connect('node-2')
    await world.clock.advance(200)
    newOwner.setWatching(false)
    crashing.crash('killed by the test')
    world.conditions.unblock('node-1', 'node-0')
    await advanceUntil(world, () => world.holdersOf('device').join() === 'node-2')
    assert.deepEqual(world.receivedBy('device'), [])
    newOwner.setWatching(true)
    await advanceUntil(world, () => publisher.outstanding === 0)
    await world.clock.advance(200)
    assert.deepEqual(world.receivedBy('device'), world.receivedBy('observer'))
  })
})
