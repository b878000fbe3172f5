import assert from 'node:assert/strict'
import type { ISubscribePacket } from 'mqtt-packet'
import { MqttHarness } from './support/mqtt-harness.ts'

function subscribe(topic: string, barrier: string | undefined, qos: 0 | 1 = 1): ISubscribePacket {
  return {
    cmd: 'subscribe',
    messageId: 7,
    subscriptions: [{ topic, qos, nl: false, rap: false, rh: 0 }],
    properties: barrier === undefined ? {} : { userProperties: { 'suback-barrier': barrier } },
  }
}

describe('the SUBACK barrier', () => {
  let harness: MqttHarness

  beforeEach(() => {
    harness = new MqttHarness()
    harness.barrier.isHeld = true
  })

  const isSubscribed = (clientId: string, filter: string): boolean =>
    harness.local.match(filter).some(({ subscriber }) => subscriber.clientId === clientId)

  it('at level `settled` has a 200 ms timeout, after which the subscription is still granted', async () => {
    const client = await harness.connect('c')
    client.send(subscribe('a', 'settled'))
    await harness.settle()
    assert.equal(client.of('suback').length, 0)
    assert.deepEqual(
      harness.barrier.asked.map(({ level, timeoutMs }) => [level, timeoutMs]),
      [['settled', 200]],
    )
    harness.barrier.asked[0]?.settle(false)
    await harness.settle()
    assert.deepEqual(client.of('suback')[0]?.granted, [1])
    assert(isSubscribed('c', 'a'))
    assert.equal(harness.broker.stats.subacksUnsettled, 1)
  })

  it('at level `local` does not wait for other nodes', async () => {
    const client = await harness.connect('c')
    client.send(subscribe('a', undefined))
    await harness.settle()
    assert.deepEqual(client.of('suback')[0]?.granted, [1])
    assert.equal(harness.barrier.asked.length, 0)
  })

  for (const level of ['quorum', 'all']) {
    it(`at level ${level} delays SUBACK until that level is reached, while the subscription already works locally`, async () => {
      const client = await harness.connect('c')
      client.send(subscribe('a', level))
      await harness.settle()
      assert.equal(client.of('suback').length, 0)
      assert(isSubscribed('c', 'a'))
      assert.equal(harness.barrier.asked[0]?.level, level)
      harness.barrier.asked[0]?.settle(true)
      await harness.settle()
      assert.deepEqual(client.of('suback')[0]?.granted, [1])
    })
  }

  it('at level `all` returns 0x80 Unspecified error and removes the subscription on timeout', async () => {
    const client = await harness.connect('c')
    client.send(subscribe('a', 'all'))
    await harness.settle()
    harness.barrier.asked[0]?.settle(false)
    await harness.settle()
    assert.deepEqual(client.of('suback')[0]?.granted, [0x80])
    assert(!isSubscribed('c', 'a'))
  })

  it('at level `all` restores, on timeout, the subscription that the SUBSCRIBE replaced', async () => {
    const client = await harness.connect('c')
    client.send(subscribe('a', undefined, 0))
    await harness.settle()
    client.send(subscribe('a', 'all', 1))
    await harness.settle()
    harness.barrier.asked[0]?.settle(false)
    await harness.settle()
    assert.deepEqual(
      harness.local.match('a').map(({ qos }) => qos),
      [0],
    )
  })

  it('does not undo a later SUBSCRIBE when an earlier one times out', async () => {
    const client = await harness.connect('c')
    client.send(subscribe('a', 'all', 0))
    await harness.settle()
    client.send({ ...subscribe('a', undefined, 1), messageId: 8 })
    await harness.settle()
    harness.barrier.asked[0]?.settle(false)
    await harness.settle()
    assert.deepEqual(
      harness.local.match('a').map(({ qos }) => qos),
      [1],
    )
  })

  it('refuses an unknown level with 0x83 Implementation specific error and subscribes nothing', async () => {
    const client = await harness.connect('c')
    for (const level of ['everybody', '', 'toString', '__proto__']) client.send(subscribe('a', level))
    await harness.settle()
    assert.deepEqual(
      client.of('suback').map(({ granted }) => granted),
      [[0x83], [0x83], [0x83], [0x83]],
    )
    assert(!isSubscribed('c', 'a'))
  })

  it('uses the configured default level for a 3.1.1 client', async () => {
    harness = new MqttHarness({ subackBarrier: 'quorum' })
    harness.barrier.isHeld = true
    const client = await harness.connect('c', {}, 4)
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'a', qos: 1 }] })
    await harness.settle()
    assert.equal(client.of('suback').length, 0)
    harness.barrier.asked[0]?.settle(true)
    await harness.settle()
    assert.deepEqual(client.of('suback')[0]?.granted, [1])
  })
})
