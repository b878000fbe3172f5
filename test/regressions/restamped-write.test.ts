import assert from 'node:assert/strict'
import { MqttHarness } from '../mqtt/support/mqtt-harness.ts'
import { payloadsOf, publish, receiveAll } from '../mqtt/support/subscriber.ts'

describe('A retained QoS 0 write that anti-entropy brings after a clock correction', () => {
  for (const [title, payload, expected] of [
    ['is not delivered again if a peer has only restamped it by less', 'on', ['on']],
    ['is delivered if it differs from the restamped one', 'off', ['on', 'off']],
  ] as const)
    it(title, async () => {
      const harness = new MqttHarness()
      const { retained } = harness.broker
      Object.assign(harness.forwarder, { whenFlushed: (onProgress: (offline: []) => void) => onProgress([]) })
      const device = await harness.connect('device')
      const reader = await harness.connect('reader')
      await harness.subscribe(reader, 'light')
      await harness.clock.advance(5000)
      harness.clock.jumpWallClock(26_000)
      await publish(harness, device, 'light', 'on', { qos: 0, retain: true })
      await harness.clock.advance(3000)
      harness.clock.jumpWallClock(-26_000)
      retained.clockConfirmed()
      await harness.clock.advance(100)

      const own = retained.entryOf('light') ?? assert.fail()
      const stamp = { ...own.stamp, time: own.stamp.time + 1000 }
      assert.ok(retained.applyUnrouted({ ...own, payload: Buffer.from(payload), stamp }))
      await harness.clock.advance(5000)
      assert.deepEqual(payloadsOf(await receiveAll(harness, reader)), expected)
    })
})
