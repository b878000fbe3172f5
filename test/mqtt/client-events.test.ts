import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { BACKPRESSURE_TIMEOUT_MS } from '../../src/mqtt/session/slow-subscribers.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const kept = { clean: false, properties: { sessionExpiryInterval: 600 } }

describe('client events', () => {
  /** Returns one client's event kinds with their distinguishing details. */
  const historyOf = (harness: MqttHarness, clientId: string): string[] =>
    harness.events
      .filter(event => event.clientId === clientId)
      .map(event =>
        [event.kind, 'cause' in event ? event.cause : 'why' in event ? event.why : ''].join(' ').trim(),
      )

  const publish = (client: MemoryClient, count: number, payload = 'x'): void => {
    for (let messageId = 1; messageId <= count; messageId++)
      client.send({ cmd: 'publish', topic: 'a', payload, qos: 1, dup: false, retain: false, messageId })
  }

  it('report a disconnect, connection loss or takeover, and what happened to the session', async () => {
    const harness = new MqttHarness()
    const first = await harness.connect('a', kept)
    const second = await harness.connect('a', kept)
    assert.equal(first.isClosed, true)
    second.vanish()
    await harness.clock.advance(601_000)
    const third = await harness.connect('a', {
      will: { topic: 'w', payload: Buffer.from('x'), qos: 0, retain: false },
    })
    third.send({ cmd: 'disconnect' })
    assert.deepEqual(historyOf(harness, 'a'), [
      'connected',
      'taken-over taken-over',
      'connected',
      'disconnected lost',
      'session-ended expired',
      'connected',
      'disconnected left',
      'session-ended connection',
    ])
  })

  it('report once that messages are being dropped, and their number when the client catches up', async () => {
    const harness = new MqttHarness({ inflightMax: 2, queueMessagesMax: 8 })
    const slow = await harness.connect('slow', kept)
    await harness.subscribe(slow, 'a')
    publish(await harness.connect('p'), 15)
    await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS + 100)
    assert.deepEqual(historyOf(harness, 'slow'), ['connected', 'subscribed', 'dropping'])
    for (let seen = 0; seen < slow.of('publish').length; seen++) {
      slow.send({ cmd: 'puback', messageId: slow.of('publish')[seen]?.messageId ?? 0 })
      await harness.settle()
    }
    const last = harness.events.at(-1)
    assert.equal(last?.kind, 'dropped')
    assert.match(
      'detail' in last ? last.detail : '',
      new RegExp(`^${harness.broker.stats.droppedQueueFull} messages`),
    )
  })

  it('report that QoS 0 messages to a slow client are being dropped, and their number when it disconnects', async () => {
    const harness = new MqttHarness()
    const slow = await harness.connect('slow')
    await harness.subscribe(slow, 'a', 0)
    const publisher = await harness.connect('p')
    slow.isStalled = true
    const payload = 'x'.repeat(1_000_000)
    for (let sent = 0; sent < limits.clientOutputBytesMax * 2; sent += payload.length) {
      publisher.send({ cmd: 'publish', topic: 'a', payload, qos: 0, dup: false, retain: false })
      await harness.settle()
    }
    assert.equal(
      harness.broker.sessions.held.get('slow')?.droppedDeliveries,
      harness.broker.stats.droppedSlowConsumer,
    )
    slow.vanish()
    assert.deepEqual(historyOf(harness, 'slow'), [
      'connected',
      'subscribed',
      'dropping',
      'disconnected lost',
      'session-ended connection',
    ])
    const dropped = harness.events.flatMap(event => (event.kind === 'disconnected' ? event.dropped : []))
    assert.ok(harness.broker.stats.droppedSlowConsumer > 0)
    assert.deepEqual(dropped, [harness.broker.stats.droppedSlowConsumer])
  })
})
