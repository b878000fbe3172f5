import assert from 'node:assert/strict'
import { payloadOf } from '../../../sim/clients/history.ts'
import { pause } from '../../../core/backoff.ts'
import { ClusterWorld, READY_MS } from '../support/cluster-world.ts'

/** Longer than the lease and shorter than the restart grace period. */
const LOAD_MS = 5000
const PUBLISH_INTERVAL_MS = 100

describe('A restarting node that is still loading its sessions', function () {
  this.timeout(180_000)

  for (const ending of ['planned stop', 'crash']) {
    it(`after a ${ending}, queues every QoS 1 message from another node for its offline session, in order`, async () => {
      const world = await ClusterWorld.start(2)
      const home = world.node('node-0')
      const device = await world.subscribe('device', 'node-0', 'devices/7/#')
      device.disconnect()
      // The replica host of node-1 is node-2, so node-1 can acknowledge while node-0 is down.
      const publisher = await world.connect('backend', 'node-1')
      let acknowledgedDuringLoad = 0
      const acknowledged = (): number =>
        world.history.publishes.filter(({ acknowledgedMs }) => acknowledgedMs !== undefined).length
      world.onProcess = ({ mqtt }) => {
        const restore = mqtt.restore.bind(mqtt)
        mqtt.restore = async () => {
          const before = acknowledged()
          await pause(world.clock, LOAD_MS)
          acknowledgedDuringLoad = acknowledged() - before
          return restore()
        }
      }

      const publishing = world.clock.repeat(
        PUBLISH_INTERVAL_MS,
        () => void publisher.publish('devices/7/command', 1),
      )
      await world.clock.advance(500)
      if (ending === 'crash') home.crash('killed by the test')
      else home.restart('keep')
      await world.clock.advance(LOAD_MS + READY_MS)
      publishing.cancel()
      await world.clock.advance(1000)
      assert.ok(
        acknowledgedDuringLoad >= 20,
        `only ${acknowledgedDuringLoad} messages were acknowledged during loading`,
      )
      assert.deepEqual([home.name, home.isReady, world.holdersOf('device')], ['node-0', true, ['node-0']])
      assert.equal(acknowledged(), world.history.publishes.length)

      device.connect()
      await world.clock.advance(2000)
      // QoS 1 allows a duplicate of the message that was in transit when the node stopped.
      assert.deepEqual(
        [...new Set(world.receivedBy('device'))],
        world.history.publishes.map(({ sequence }) => payloadOf('backend', sequence)),
      )
      assert.deepEqual(world.uncaughtErrors, [])
    })
  }
})
