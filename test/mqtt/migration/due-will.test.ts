import assert from 'node:assert/strict'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

describe('a session that migrates from a restarted node or promoted replica before that serves', () => {
  for (const [willDelayInterval, published] of [
    [0, 1],
    [600, 0],
  ] as const) {
    it(`[MQTT-3.1.2-8] ${published === 1 ? 'has its due will published once' : 'keeps a will whose delay has not passed'}`, async () => {
      const clock = new VirtualClock()
      const entries = new Map<string, Uint8Array>()
      const crashed = new MqttHarness({}, new MemoryStore({ clock, entries }))
      await crashed.connect('c', {
        clean: false,
        properties: { sessionExpiryInterval: 3600 },
        will: { topic: 'w', payload: Buffer.from('gone'), qos: 1, properties: { willDelayInterval } },
      })
      await clock.advance(10)

      const restored = await restoredFrom(new MemoryStore({ clock, entries }), clock)
      const { broker } = restored
      const { token } = broker.sessions.held.get('c') ?? assert.fail('the session was not restored')
      assert.equal(
        broker.sessions.departures.freeze('c', token, 'other', () => undefined),
        'frozen',
      )
      await restored.settle()
      assert.equal(broker.stats.willsPublished, published)
      broker.serve('0.0.0')
      await clock.advance(10)
      await restored.settle()
      assert.equal(broker.stats.willsPublished, published)
      assert.equal(broker.sessions.held.get('c')?.will === undefined, published === 1)
    })
  }
})

async function restoredFrom(store: MemoryStore, clock: VirtualClock): Promise<MqttHarness> {
  const harness = new MqttHarness({}, store, false)
  await Promise.all([harness.restore(), clock.advance(10)])
  return harness
}
