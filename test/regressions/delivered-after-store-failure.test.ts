import assert from 'node:assert/strict'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { MqttHarness } from '../mqtt/support/mqtt-harness.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A single node whose store has failed', () => {
  /** The store fails once the clock advances. */
  async function startWithFailingWrite() {
    const world = await ClusterWorld.start(1, { nodes: 1 })
    const node = world.node('node-0')
    await world.subscribe('watcher', 'node-0', 'light')
    const writer = await world.connect('writer', 'node-0')
    node.shouldRestart = false
    node.disk.isFull = true
    writer.publish('other', 0, { retain: true })
    return { world, node, broker: brokerOf(node), writer }
  }

  for (const qos of [0, 1] as const)
    it(`delivers no retained write at QoS ${qos}, which it could not store`, async () => {
      const { world, node, broker, writer } = await startWithFailingWrite()
      let isSent = false
      broker.onFailed(() => (isSent = writer.publish('light', qos, { retain: true })))
      await advanceUntil(world, () => !node.isRunning)
      await world.clock.advance(1000)
      assert.ok(isSent)
      assert.deepEqual(world.receivedBy('watcher'), [])
      assert.deepEqual(world.uncaughtErrors, [])
    })

  it('closes its connections at once, and accepts no new one', async () => {
    const { world, node, broker, writer } = await startWithFailingWrite()
    const { sessions, stats } = broker.mqtt
    await advanceUntil(world, () => broker.hasFailed, 1)
    assert.equal(sessions.connectionCount, 0)
    const { connectionsAccepted } = stats
    writer.connect('node-0')
    await advanceUntil(world, () => !node.isRunning)
    assert.equal(stats.connectionsAccepted, connectionsAccepted)
  })

  it('sends its clients only the reason code, with mqtt.onUnavailable: refuse', async () => {
    const harness = new MqttHarness()
    const watcher = await harness.connect('watcher')
    await harness.subscribe(watcher, 'light')
    harness.broker.publications.publish(brokerMessage('light', 'on', 0, true))
    harness.broker.sessions.abortConnections('the local store failed')
    await harness.settle()
    assert.deepEqual(watcher.of('publish'), [])
    assert.equal(watcher.of('disconnect')[0]?.reasonCode, 0x8b)
  })
})
