import assert from 'node:assert/strict'
import { timeOfWallMs } from '../../core/hybrid-clock.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

describe('a late retained message after the clock has stepped back', () => {
  it('does not follow a live message on its topic, but is delivered on other topics', async () => {
    const harness = new MqttHarness()
    const { clock } = harness
    const { retained, publications } = harness.broker
    const watcher = await harness.connect('watcher')
    const beforeSubscribeMs = clock.wallNow() - 1000
    await harness.subscribe(watcher, 'status/#')
    await clock.advance(5000)
    publications.publish(brokerMessage('status/a', 'offline', 1, true))
    await harness.settle()

    // The excess is measured from the latest stamp, so one that is further ahead moves the live message to before the subscription.
    retained.hybridClock.restore(timeOfWallMs(clock.wallNow() + 10_000))
    const stepMs = 116_000
    const wallNow = clock.wallNow.bind(clock)
    clock.wallNow = () => wallNow() - stepMs
    retained.clockConfirmed()
    await harness.settle()

    const { origin } = retained.entryOf('status/a')?.stamp ?? assert.fail()
    const stamp = { origin, time: timeOfWallMs(beforeSubscribeMs - stepMs) }
    for (const topic of ['status/a', 'status/b'])
      assert.ok(retained.applyUnrouted({ ...brokerMessage(topic, 'online', 1, true), stamp }))
    await harness.settle()
    assert.deepEqual(
      watcher.of('publish').map(({ topic, payload }) => `${topic}=${String(payload)}`),
      ['status/a=offline', 'status/b=online'],
    )
  })
})

describe('a dropped tombstone after the clock has stepped back', () => {
  it('does not outrank later messages', async () => {
    const harness = new MqttHarness()
    const { clock } = harness
    const { retained, publications } = harness.broker
    publications.publish(brokerMessage('t', 'old', 1, true))
    publications.publish(brokerMessage('t', '', 1, true))
    const { origin, time } = retained.entryOf('t')?.stamp ?? assert.fail()
    const message = { ...brokerMessage('t', 'new', 1, true), stamp: { origin, time: time - 1 } }
    retained.sweep(Infinity)
    await harness.settle()
    assert.ok(retained.tombstones.wasDeleted(message))

    const wallNow = clock.wallNow.bind(clock)
    clock.wallNow = () => wallNow() - 116_000
    retained.clockConfirmed()
    assert.equal(retained.tombstones.droppedOf('t'), undefined)
  })
})
