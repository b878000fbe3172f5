import assert from 'node:assert/strict'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import type { QoS } from '../../core/qos.ts'
import { MqttHarness } from '../mqtt/support/mqtt-harness.ts'
import { payloadsOf, PERSISTENT, receiveAll } from '../mqtt/support/subscriber.ts'

function entryOf(text: string, qos: QoS, time: number): RetainedEntry {
  const message = { topic: 'light', payload: Buffer.from(text), qos, retain: true, publisher: '' }
  return { ...message, properties: undefined, expiresAtMs: undefined, stamp: { time, origin: 1 } }
}

describe('A retained QoS 0 write that anti-entropy brings while its subscriber is offline', () => {
  for (const [title, forwards, expected] of [
    ['is delivered once if its forward follows an older write', ['older', 'stored'], ['older', 'stored']],
    ['is repeated after an older write if its forward is lost', ['older'], ['older', 'stored']],
    ['is not delivered if no forward arrives', [], []],
  ] as const)
    it(title, async () => {
      const harness = new MqttHarness()
      const { retained, sessions } = harness.broker
      Object.assign(harness.forwarder, { whenFlushed: (onProgress: (offline: []) => void) => onProgress([]) })
      const first = await harness.connect('reader', PERSISTENT)
      await harness.subscribe(first, 'light')
      first.vanish()
      await harness.clock.advance(5000)
      const writes = {
        older: entryOf('older', 1, retained.hybridClock.next()),
        stored: entryOf('stored', 0, retained.hybridClock.next()),
      }
      assert.ok(retained.applyUnrouted(writes.stored))

      const reader = await harness.connect('reader', PERSISTENT)
      const session = sessions.held.get('reader') ?? assert.fail()
      for (const name of forwards) {
        session.deliver(writes[name], session.subscriptions.get('light') ?? assert.fail())
        await harness.clock.advance(30)
      }
      await harness.clock.advance(5000)
      assert.deepEqual(payloadsOf(await receiveAll(harness, reader)), expected)
    })
})
