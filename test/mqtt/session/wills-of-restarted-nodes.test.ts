import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const DELAY_MS = 5000

const will = {
  topic: 'will/x',
  payload: Buffer.from('gone'),
  qos: 1 as const,
  retain: false,
  properties: { willDelayInterval: DELAY_MS / 1000 },
}

describe('The delayed will of a client that disconnected before its node crashed', () => {
  it('is published even if the session expired before the node started serving', async () => {
    const clock = new VirtualClock()
    const store = new MemoryStore({ clock })
    const before = new MqttHarness({}, store)
    const settle = async (): Promise<void> => {
      for (let i = 0; i < 3; i++) {
        await before.settle()
        await clock.advance(5)
      }
    }
    const properties = { sessionExpiryInterval: 1 }
    const client = await before.connect('x', { clean: false, properties, will })
    await settle()
    assert.equal(client.of('connack').length, 1)
    client.vanish()
    await settle()

    const next = new MqttHarness({}, store, false)
    await next.journal.load(stored => next.broker.sessions.restore(stored))
    assert.equal(next.broker.sessions.sessionCount, 1)
    await next.clock.advance(5000)
    assert.equal(next.broker.stats.willsPublished, 0)
    next.broker.serve('0.0.0')
    await next.clock.advance(2000)
    assert.equal(next.broker.stats.willsPublished, 1)
    assert.equal(next.broker.sessions.held.has('x'), false)
  })
})
