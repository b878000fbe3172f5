import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { BACKPRESSURE_TIMEOUT_MS } from '../../src/mqtt/session/slow-subscribers.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { MqttHarness } from './support/mqtt-harness.ts'
import { wantRemotely } from '../support/remote-filters.ts'

const publish = (
  messageId: number,
  topic = 'a',
  qos: 1 | 2 = 1,
): Parameters<Awaited<ReturnType<MqttHarness['connect']>>['send']>[0] => ({
  cmd: 'publish',
  topic,
  payload: 'x',
  qos,
  dup: false,
  retain: false,
  messageId,
})

describe('the acknowledgement of a PUBLISH', () => {
  it('waits for every node with a matching subscriber', async () => {
    const harness = new MqttHarness()
    wantRemotely(harness.remote, 'node-1', ['a'])
    wantRemotely(harness.remote, 'node-2', ['a'])
    const client = await harness.connect('c')
    client.send(publish(1))
    await harness.settle()
    const [one, two] = harness.forwarder.forwarded
    one?.acceptance?.settle()
    await harness.settle()
    assert.equal(client.of('puback').length, 0)
    two?.acceptance?.settle()
    await harness.settle()
    assert.equal(client.of('puback')[0]?.messageId, 1)
  })

  it('waits until a retained message is committed, even if it has no subscriber', async () => {
    let disk: Promise<unknown> = Promise.resolve()
    const harness = new MqttHarness({}, new MemoryStore({ clock: { defer: task => void disk.then(task) } }))
    const client = await harness.connect('c')
    const stall = Promise.withResolvers()
    disk = stall.promise
    client.send({ cmd: 'publish', topic: 'a', payload: 'x', qos: 1, dup: false, retain: true, messageId: 1 })
    await harness.settle()
    assert.equal(client.of('puback').length, 0)
    stall.resolve(undefined)
    await harness.settle()
    assert.equal(client.of('puback').length, 1)
  })

  it('[MQTT-4.6.0-2] is sent in PUBLISH order, even if only the earlier message has to wait for another node', async () => {
    const harness = new MqttHarness()
    wantRemotely(harness.remote, 'node-1', ['slow'])
    const client = await harness.connect('c')
    client.send(publish(1, 'slow'))
    client.send(publish(2, 'nobody'))
    await harness.settle()
    assert.equal(client.of('puback').length, 0)
    harness.forwarder.forwarded[0]?.acceptance?.settle()
    await harness.settle()
    assert.deepEqual(
      client.of('puback').map(({ messageId }) => messageId),
      [1, 2],
    )
  })

  it('is withheld, and the QoS 1 message is not routed, while the node is suspended; QoS 0 is still delivered', async () => {
    const harness = new MqttHarness()
    const subscriber = await harness.connect('s')
    await harness.subscribe(subscriber, 'a', 1)
    const client = await harness.connect('c')
    harness.ownership.mayAct = false
    harness.broker.sessions.setSuspended(true)
    const other = await harness.connect('other')
    assert.equal(other.of('connack')[0]?.reasonCode, 0x88)
    client.send({ cmd: 'publish', topic: 'a', payload: 'zero', qos: 0, dup: false, retain: false })
    client.send(publish(1))
    await harness.settle()
    assert.deepEqual(
      subscriber.of('publish').map(({ payload }) => String(payload)),
      ['zero'],
    )
    assert.equal(client.of('puback').length, 0)
    harness.ownership.mayAct = true
    harness.broker.sessions.setSuspended(false)
    await harness.settle()
    assert.equal(subscriber.of('publish').length, 2)
    assert.equal(client.of('puback')[0]?.messageId, 1)
  })

  it('is delayed, not lost, if the node is suspended just before sending it', async () => {
    const harness = new MqttHarness()
    const client = await harness.connect('c')
    client.send(publish(1)) // routed; its PUBACK is due at the end of this event loop turn
    harness.ownership.mayAct = false
    await harness.settle()
    assert.equal(client.of('puback').length, 0)
    harness.ownership.mayAct = true
    harness.broker.sessions.setSuspended(false)
    await harness.settle()
    assert.equal(client.of('puback').length, 1)
  })

  it('is abandoned once the node has been suspended for suspendHoldMs: the publisher is disconnected with 0x89 Server busy', async () => {
    const harness = new MqttHarness({ suspendHoldMs: 5000 })
    const held = await harness.connect('held')
    const idle = await harness.connect('idle')
    harness.ownership.mayAct = false
    harness.broker.sessions.setSuspended(true)
    held.send(publish(1))
    await harness.clock.advance(6000)
    assert.equal(held.of('disconnect')[0]?.reasonCode, 0x89)
    assert.ok(!idle.isClosed)
  })

  it('is abandoned after suspendHoldMs even if the message arrives later in the suspension', async () => {
    const harness = new MqttHarness({ suspendHoldMs: 5000 })
    const late = await harness.connect('late')
    const last = await harness.connect('last')
    harness.ownership.mayAct = false
    harness.broker.sessions.setSuspended(true)
    await harness.clock.advance(6000)
    late.send(publish(1))
    await harness.clock.advance(4000)
    assert.ok(!late.isClosed)
    last.send(publish(1))
    await harness.clock.advance(3000)
    assert.equal(late.of('disconnect')[0]?.reasonCode, 0x89)
    harness.ownership.mayAct = true
    harness.broker.sessions.setSuspended(false)
    await harness.clock.advance(6000)
    assert.deepEqual([last.isClosed, last.of('puback').length], [false, 1])
  })

  it('[MQTT-3.3.4-7] may be outstanding for up to Receive Maximum QoS 2 messages; one more disconnects a v5 client with 0x93', async () => {
    const harness = new MqttHarness({ receiveMax: 2 })
    harness.remote.node('node-1') // a node with unknown interest is sent every message; this one never accepts any
    const client = await harness.connect('c')
    for (const messageId of [1, 2, 3]) client.send(publish(messageId, 'a', 2))
    await harness.settle()
    assert.equal(client.of('disconnect')[0]?.reasonCode, 0x93)
  })

  for (const [version, lastQos] of [
    [4, 1],
    [5, 1],
    [5, 2],
  ] as const) {
    it(`may be outstanding for up to Receive Maximum QoS 1 messages; a further one at QoS ${lastQos} waits (protocol level ${version})`, async () => {
      const harness = new MqttHarness({ receiveMax: 4 })
      wantRemotely(harness.remote, 'node-1', ['a'])
      const client = await harness.connect('c', {}, version)
      for (const messageId of [1, 2, 3, 4]) client.send(publish(messageId))
      client.send(publish(5, 'a', lastQos))
      await harness.settle()
      assert.ok(client.isPaused && !client.isClosed)
      assert.equal(harness.forwarder.forwarded.length, 4)
      for (const { acceptance } of harness.forwarder.forwarded.slice(0, 4)) acceptance?.settle()
      await harness.settle()
      assert.ok(!client.isPaused)
      assert.equal(harness.forwarder.forwarded.length, 5)
    })
  }

  it('is sent for a QoS 1 message while Receive Maximum QoS 2 messages await PUBREL', async () => {
    const harness = new MqttHarness({ receiveMax: 2 })
    const client = await harness.connect('c')
    for (const packet of [publish(1, 'a', 2), publish(2, 'a', 2), publish(3)]) client.send(packet)
    await harness.settle()
    assert.deepEqual([client.of('puback').length, client.isClosed], [1, false])
  })

  it('is not withheld from a 3.1.1 client that sends its PUBRELs only after many QoS 2 messages', async () => {
    const harness = new MqttHarness({ receiveMax: 4 })
    const client = await harness.connect('c', {}, 4)
    const ids = Array.from({ length: 20 }, (_, index) => index + 1)
    const message = { topic: 'a', payload: 'x', qos: 2, dup: false, retain: false } as const
    for (const messageId of ids) client.send({ cmd: 'publish', ...message, messageId })
    for (const messageId of ids) client.send({ cmd: 'pubrel', messageId })
    await harness.settle()
    assert.deepEqual(
      client.of('pubcomp').map(({ messageId }) => messageId),
      ids,
    )
  })

  it('does not delay PINGRESP for long while a full forward queue pauses the client', async () => {
    const harness = new MqttHarness()
    wantRemotely(harness.remote, 'node-1', ['a'])
    const client = await harness.connect('c')
    harness.forwarder.full.add('node-1')
    for (const id of [1, 2]) client.send(publish(id))
    client.send({ cmd: 'pingreq' })
    await harness.clock.advance(2000)
    assert.deepEqual([client.of('pingresp').length, harness.forwarder.forwarded.length], [1, 1])
  })

  it('is subject to backpressure: a full forward queue pauses a client that publishes to it at QoS 1, but not one that does so at QoS 0', async () => {
    const harness = new MqttHarness()
    wantRemotely(harness.remote, 'node-1', ['a'])
    wantRemotely(harness.remote, 'node-2', ['b'])
    const affected = await harness.connect('c')
    const other = await harness.connect('d')
    harness.forwarder.full.add('node-1')
    for (const id of [1, 2]) {
      affected.send(publish(id))
      other.send(publish(id, 'b'))
    }
    affected.send({ cmd: 'publish', topic: 'a', payload: 'x', qos: 0, dup: false, retain: false })
    other.send({ cmd: 'publish', topic: 'a', payload: 'x', qos: 0, dup: false, retain: false })
    await harness.settle()
    assert.deepEqual([affected.isPaused, other.isPaused], [true, false])
    const topics = (): string[] => harness.forwarder.forwarded.map(({ topic }) => topic)
    assert.deepEqual(topics(), ['a', 'b', 'b', 'a']) // the last 'a' is the QoS 0 message of `other`
    harness.broker.wake() // a wake-up while the queue for node-1 is still full
    await harness.settle()
    assert.ok(affected.isPaused)
    harness.forwarder.full.clear()
    harness.broker.wake()
    await harness.settle()
    assert.ok(!affected.isPaused)
    assert.deepEqual(topics(), ['a', 'b', 'b', 'a', 'a', 'a'])
  })
})

describe('a subscriber', () => {
  it('loses QoS 0 messages once its output buffer is full, without affecting other subscribers, and the drops are counted', async () => {
    const harness = new MqttHarness()
    const slow = await harness.connect('slow')
    const quick = await harness.connect('quick')
    await harness.subscribe(slow, 'a', 0)
    await harness.subscribe(quick, 'a', 0)
    const publisher = await harness.connect('p')
    slow.isStalled = true
    const payload = Buffer.alloc(512 * 1024)
    for (let i = 0; i < 30; i++) {
      publisher.send({ cmd: 'publish', topic: 'a', payload, qos: 0, dup: false, retain: false })
      await harness.settle()
    }
    assert.equal(quick.of('publish').length, 30)
    assert.ok(harness.broker.stats.droppedSlowConsumer >= 12)
  })

  it('receives a queued QoS 1 message when its congested stream drains while a PINGRESP is buffered', async () => {
    const harness = new MqttHarness()
    const slow = await harness.connect('slow')
    await harness.subscribe(slow, 'a', 1)
    const publisher = await harness.connect('p')
    slow.isStalled = true
    const payload = Buffer.alloc(512 * 1024)
    for (let sent = 0; sent <= limits.clientOutputBytesMax; sent += payload.length) {
      publisher.send({ cmd: 'publish', topic: 'a', payload, qos: 0, dup: false, retain: false })
      await harness.settle()
    }
    publisher.send(publish(1))
    await harness.settle()
    slow.send({ cmd: 'pingreq' })
    slow.drain()
    await harness.settle()
    assert.equal(slow.of('pingresp').length, 1)
    assert.deepEqual(
      slow.of('publish').map(({ qos }) => qos),
      [1],
    )
  })

  it('has at most inflightMax QoS 1 messages in flight and the rest in a bounded queue', async () => {
    const harness = new MqttHarness({ inflightMax: 2, queueMessagesMax: 5 })
    const slow = await harness.connect('slow')
    await harness.subscribe(slow, 'a', 1)
    const publisher = await harness.connect('p')
    for (let messageId = 1; messageId <= 8; messageId++) publisher.send(publish(messageId))
    await harness.settle()
    assert.equal(slow.of('publish').length, 2)
    await harness.clock.advance(BACKPRESSURE_TIMEOUT_MS)
    assert.equal(harness.broker.stats.droppedQueueFull, 2)
    for (const { messageId } of slow.of('publish')) slow.send({ cmd: 'puback', messageId: messageId ?? 0 })
    await harness.settle()
    assert.equal(slow.of('publish').length, 4)
  })

  it('[MQTT-3.1.2-24] is not sent a packet larger than its Maximum Packet Size', async () => {
    const harness = new MqttHarness()
    const small = await harness.connect('small', { properties: { maximumPacketSize: 50 } })
    await harness.subscribe(small, 'a', 1)
    const publisher = await harness.connect('p')
    publisher.send({ ...publish(1), payload: Buffer.alloc(100) } as ReturnType<typeof publish>)
    publisher.send(publish(2))
    await harness.settle()
    assert.equal(small.of('publish').length, 1)
    assert.equal(harness.broker.stats.droppedTooLarge, 1)
  })
})

describe('a will', () => {
  const will = { topic: 'gone', payload: Buffer.from('bye'), qos: 1 as const, retain: false }

  async function witness(harness: MqttHarness): Promise<Awaited<ReturnType<MqttHarness['connect']>>> {
    const client = await harness.connect('witness')
    await harness.subscribe(client, 'gone', 1)
    return client
  }

  it('[MQTT-3.1.2-8] is published when the connection is lost', async () => {
    const harness = new MqttHarness()
    const witnessed = await witness(harness)
    ;(await harness.connect('c', { will })).vanish()
    await harness.settle()
    assert.equal(String(witnessed.of('publish')[0]?.payload), 'bye')
  })

  it('[MQTT-3.14.4-3] is not published after a normal DISCONNECT', async () => {
    const harness = new MqttHarness()
    const witnessed = await witness(harness)
    ;(await harness.connect('c', { will })).send({ cmd: 'disconnect', reasonCode: 0 })
    await harness.settle()
    assert.equal(witnessed.of('publish').length, 0)
  })

  it('[MQTT-3.1.3-9] waits for its delay and is dropped when the client returns in time', async () => {
    const harness = new MqttHarness()
    const witnessed = await witness(harness)
    const terms = {
      clean: false,
      properties: { sessionExpiryInterval: 100 },
      will: { ...will, properties: { willDelayInterval: 10 } },
    }
    ;(await harness.connect('c', terms)).vanish()
    await harness.clock.advance(9000)
    const back = await harness.connect('c', terms)
    await harness.clock.advance(20_000)
    assert.equal(witnessed.of('publish').length, 0)
    back.vanish()
    await harness.clock.advance(11_000)
    assert.equal(witnessed.of('publish').length, 1)
  })
})
