import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { BACKPRESSURE_TIMEOUT_MS } from '../../../src/mqtt/session/slow-subscribers.ts'
import type { MemoryClient } from '../support/memory-stream.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const kept = { clean: false, properties: { sessionExpiryInterval: 600 } }

function publish(client: MemoryClient, from: number, to: number): void {
  for (let messageId = from; messageId <= to; messageId++)
    client.send({
      cmd: 'publish',
      topic: 'a',
      payload: String(messageId),
      qos: 1,
      dup: false,
      retain: false,
      messageId,
    })
}

/** Acknowledges the messages received from index `from` on. Returns the total number received, including earlier ones. */
function acknowledge(client: MemoryClient, from: number): number {
  const received = client.of('publish')
  for (const { messageId } of received.slice(from)) client.send({ cmd: 'puback', messageId: messageId ?? 0 })
  return received.length
}

function acknowledged(client: MemoryClient): number {
  return client.of('puback').length
}

describe('a subscriber with a full queue', () => {
  let harness: MqttHarness
  let slow: MemoryClient
  let publisher: MemoryClient

  async function meet(subscriber: object): Promise<void> {
    harness = new MqttHarness({ inflightMax: 2, queueMessagesMax: 8 })
    slow = await harness.connect('slow', subscriber)
    await harness.subscribe(slow, 'a')
    publisher = await harness.connect('p')
  }

  for (const [name, subscriber] of [
    ['with a persistent session', kept],
    ['with a clean session', {}],
  ] as const)
    it(`slows its publishers down and loses nothing while it keeps reading, ${name}`, async () => {
      await meet(subscriber)
      publish(publisher, 1, 50)
      await harness.settle()
      assert.equal(acknowledged(publisher), 8)
      for (let seen = 0; seen < 50;) {
        seen = acknowledge(slow, seen)
        await harness.settle()
      }
      assert.deepEqual(
        slow.of('publish').map(({ payload }) => Number(payload)),
        Array.from({ length: 50 }, (_, i) => i + 1),
      )
      assert.equal(acknowledged(publisher), 50)
      assert.equal(harness.broker.stats.droppedQueueFull, 0)
    })

  /** Leaves one message unacknowledged for `ms`, and then overfills the queue. */
  async function fillAfter(ms: number): Promise<void> {
    await meet(kept)
    publish(publisher, 1, 1)
    await harness.clock.advance(ms)
    publish(publisher, 2, 15)
    await harness.settle()
  }

  it('pauses no publisher if it stopped acknowledging before the timeout', async () => {
    await fillAfter(BACKPRESSURE_TIMEOUT_MS + 1000)
    assert.deepEqual([acknowledged(publisher), harness.broker.slow.heldTotal], [15, 0])
  })

  it('pauses publishers only for the rest of the timeout after it stopped acknowledging', async () => {
    await fillAfter(BACKPRESSURE_TIMEOUT_MS - 3000)
    await harness.clock.advance(2900)
    assert.equal(acknowledged(publisher), 8)
    await harness.clock.advance(1100)
    assert.equal(acknowledged(publisher), 15)
  })

  it('keeps the whole timeout if it acknowledges again', async () => {
    await fillAfter(BACKPRESSURE_TIMEOUT_MS - 3000)
    slow.send({ cmd: 'puback', messageId: 1 })
    await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS - 100)
    assert.deepEqual([acknowledged(publisher), harness.broker.stats.droppedQueueFull], [8, 0])
  })

  it('keeps the whole timeout after a long time without messages', async () => {
    await meet(kept)
    await harness.clock.advance(3 * BACKPRESSURE_TIMEOUT_MS)
    publish(publisher, 1, 15)
    await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS - 100)
    assert.equal(acknowledged(publisher), 8)
  })

  it('does not delay the PINGRESP of a paused publisher', async () => {
    await fillAfter(0)
    publisher.send({ cmd: 'pingreq' })
    await harness.settle()
    assert.deepEqual([acknowledged(publisher), publisher.of('pingresp').length], [8, 1])
    await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS)
    assert.deepEqual([acknowledged(publisher), publisher.of('pingresp').length], [15, 1])
  })

  it('lets a paused publisher get PINGRESP behind a burst, up to a limit', async () => {
    await fillAfter(0)
    const payload = Buffer.alloc(limits.readAheadBytesMax / 2)
    for (const count of [8, 32]) {
      for (let i = 0; i < count; i++)
        publisher.send({ cmd: 'publish', topic: 'b', payload, qos: 0, dup: false, retain: false })
      publisher.send({ cmd: 'pingreq' })
      await harness.clock.advance(2500)
      assert.deepEqual([acknowledged(publisher), publisher.of('pingresp').length], [8, 1])
    }
    await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS)
    assert.deepEqual([acknowledged(publisher), publisher.of('pingresp').length], [15, 2])
  })

  it('lets a publisher resume whose Receive Maximum is mostly used by unreleased QoS 2 messages', async () => {
    harness = new MqttHarness({ inflightMax: 2, queueMessagesMax: 8, receiveMax: 12 })
    slow = await harness.connect('slow', kept)
    await harness.subscribe(slow, 'a')
    publisher = await harness.connect('p')
    for (let messageId = 1; messageId <= 12; messageId++)
      publisher.send({
        cmd: 'publish',
        topic: 'a',
        payload: '',
        qos: 2,
        dup: false,
        retain: false,
        messageId,
      })
    await harness.settle()
    assert.equal(publisher.of('pubrec').length, 8)
    for (let round = 0, seen = 0; round < 12; round++) {
      seen = acknowledge(slow, seen)
      await harness.settle()
    }
    assert.deepEqual([publisher.of('pubrec').length, slow.of('publish').length], [12, 12])
  })

  it('blocks publishers only until the backpressure timeout; its messages are then dropped and counted, with one warning', async () => {
    await meet(kept)
    publish(publisher, 1, 15)
    await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS - 100)
    assert.equal(acknowledged(publisher), 8)
    await harness.clock.advance(200)
    assert.equal(acknowledged(publisher), 15)
    assert.equal(harness.broker.stats.droppedQueueFull, 6)
    const [warning, ...others] = harness.warnings
    assert.deepEqual(others, [])
    assert.match(warning?.message ?? '', /too slow.*queues\.sessionBytesMax/)
    assert.equal(warning?.fields?.['clientId'], 'slow')
  })

  it('blocks publishers again after a backpressure timeout only once it has caught up', async () => {
    await meet(kept)
    publish(publisher, 1, 15)
    await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS)
    let seen = acknowledge(slow, 0) // acknowledges two of the nine queued messages
    await harness.settle()
    publish(publisher, 16, 20)
    await harness.settle()
    assert.equal(acknowledged(publisher), 20, 'nobody waits')
    while (seen < slow.of('publish').length) {
      seen = acknowledge(slow, seen)
      await harness.settle()
    }
    publish(publisher, 21, 35)
    await harness.settle()
    assert.equal(acknowledged(publisher), 28)
  })

  it('does not block publishers of other topics or at QoS 0', async () => {
    await meet(kept)
    publish(publisher, 1, 12)
    const other = await harness.connect('q')
    const reader = await harness.connect('r')
    await harness.subscribe(reader, 'b')
    other.send({
      cmd: 'publish',
      topic: 'b',
      payload: '1',
      qos: 1,
      dup: false,
      retain: false,
      messageId: 1,
    })
    other.send({ cmd: 'publish', topic: 'a', payload: '0', qos: 0, dup: false, retain: false })
    other.send({
      cmd: 'publish',
      topic: 'b',
      payload: '2',
      qos: 1,
      dup: false,
      retain: false,
      messageId: 2,
    })
    await harness.settle()
    assert.equal(acknowledged(other), 2)
    assert.equal(reader.of('publish').length, 2)
  })

  it('is not blocked as a publisher by its own queue, because its acknowledgements would wait behind its publishes', async () => {
    await meet(kept)
    publish(slow, 1, 12)
    await harness.settle()
    assert.equal(acknowledged(slow), 12)
    assert.equal(harness.broker.stats.droppedQueueFull, 0)
  })

  it('unblocks its publishers when it disconnects', async () => {
    await meet(kept)
    publish(publisher, 1, 12)
    await harness.settle()
    assert.equal(acknowledged(publisher), 8)
    slow.vanish()
    await harness.settle()
    assert.equal(acknowledged(publisher), 12)
    assert.equal(harness.broker.stats.droppedQueueFull, 3)
    assert.match(harness.warnings[0]?.message ?? '', /offline client is full/)
    assert.equal(harness.warnings.length, 1)
  })
})
