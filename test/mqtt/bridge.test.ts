import assert from 'node:assert/strict'
import type { IConnectPacket } from 'mqtt-packet'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { MqttHarness } from './support/mqtt-harness.ts'
import type { MemoryClient } from './support/memory-stream.ts'

/** Mosquitto bridges set bit 0x80 of the protocol level by default. mqtt-packet's type declarations lack the option. */
const asBridge = { bridgeMode: true } as Partial<IConnectPacket>

function payloads(client: MemoryClient): string[] {
  return client
    .of('publish')
    .map(({ payload, retain }) => `${payload.toString()}${retain ? ' retained' : ''}`)
}

describe('a client that sets the bridge bit in the CONNECT protocol level', () => {
  let harness: MqttHarness
  beforeEach(() => {
    harness = new MqttHarness()
  })

  for (const version of [3, 4] as const) {
    it(`gets RETAIN as published and none of its own messages, at any QoS, with protocol level 0x8${version}`, async () => {
      const bridge = await harness.connect('bridge', asBridge, version)
      assert.equal(bridge.of('connack')[0]?.returnCode, 0)
      const other = await harness.connect('other')
      const plain = await harness.connect('plain', {}, version)
      for (const client of [bridge, plain]) await harness.subscribe(client, '#', 2)
      for (const publisher of [bridge, other]) {
        for (const qos of [0, 1, 2] as const) {
          const payload = `${publisher === bridge ? 'own' : 'foreign'} ${qos}`
          publisher.send({
            cmd: 'publish',
            topic: 'a',
            payload,
            qos,
            retain: qos > 0,
            dup: false,
            ...(qos > 0 && { messageId: 10 + qos }),
          })
          await harness.settle()
        }
      }
      assert.deepEqual(payloads(bridge), ['foreign 0', 'foreign 1 retained', 'foreign 2 retained'])
      assert.deepEqual(payloads(plain), ['own 0', 'own 1', 'own 2', 'foreign 0', 'foreign 1', 'foreign 2'])
    })
  }

  it('is an ordinary member of shared subscriptions, and gets its own messages there', async () => {
    const bridge = await harness.connect('bridge', asBridge, 4)
    await harness.subscribe(bridge, '$share/g/a')
    bridge.send({ cmd: 'publish', topic: 'a', payload: 'own', qos: 0, retain: false, dup: false })
    await harness.settle()
    assert.deepEqual(payloads(bridge), ['own'])
  })

  it('keeps No Local and Retain As Published on its stored subscriptions across a node restart', async () => {
    const clock = new VirtualClock()
    const store = new MemoryStore({ clock })
    const lasting = { ...asBridge, clean: false }
    const before = new MqttHarness({}, store)
    const step = async (harness: MqttHarness): Promise<void> => {
      await clock.advance(5)
      await harness.settle()
    }
    const client = await before.connect('bridge', lasting, 4)
    await step(before)
    await before.subscribe(client, 'a')
    await step(before)

    const after = new MqttHarness({}, store)
    await after.journal.load(stored => after.broker.sessions.restore(stored))
    after.ownership.answer = () => {
      const token = { epoch: 1, revision: 1 }
      return { status: 'claimed', token, resumableToken: token, isTransferred: false }
    }
    const back = await after.connect('bridge', lasting, 4)
    await step(after)
    assert.equal(back.of('connack')[0]?.sessionPresent, true)
    back.send({ cmd: 'publish', topic: 'a', payload: 'own', qos: 0, retain: false, dup: false })
    const other = await after.connect('other')
    other.send({ cmd: 'publish', topic: 'a', payload: 'foreign', qos: 0, retain: true, dup: false })
    await step(after)
    assert.deepEqual(payloads(back), ['foreign retained'])
  })

  it('[MQTT-3.1.2-2] is refused in MQTT 5, which has subscription options instead', () => {
    const client = harness.open(4)
    client.sendBytes(Buffer.from([0x10, 14, 0, 4, 0x4d, 0x51, 0x54, 0x54, 0x85, 2, 0, 0, 0, 0, 1, 0x61]))
    assert.equal(client.of('connack')[0]?.returnCode, 1)
  })
})

describe('client publishing under $SYS', () => {
  const state = '$SYS/broker/connection/gate/state'
  const refused = [
    '$SYS',
    '$SYS/broker/version',
    '$SYS/broker/connection/state',
    '$SYS/broker/connection/a/b/state',
    `${state}/x`,
  ]

  it('is allowed for bridge connection state, by message or by will', async () => {
    const harness = new MqttHarness()
    const watcher = await harness.connect('watcher')
    await harness.subscribe(watcher, '$SYS/broker/connection/+/state')
    const everything = await harness.connect('everything')
    await harness.subscribe(everything, '#')
    const will = { topic: state, payload: Buffer.from('0'), qos: 1, retain: true } as const
    const bridge = await harness.connect('bridge', { will }, 4)
    bridge.send({
      cmd: 'publish',
      topic: state,
      payload: '1',
      qos: 1,
      retain: true,
      dup: false,
      messageId: 1,
    })
    await harness.settle()
    const late = await harness.connect('late')
    await harness.subscribe(late, state)
    assert.deepEqual(payloads(late), ['1 retained'])
    bridge.vanish()
    await harness.settle()
    assert.deepEqual(payloads(watcher), ['1', '0'])
    assert.deepEqual(payloads(everything), [])
  })

  for (const topic of refused) {
    it(`[MQTT-3.3.5-2 v3.1.1] is refused for ${topic}`, async () => {
      const harness = new MqttHarness()
      const watcher = await harness.connect('watcher')
      await harness.subscribe(watcher, '$SYS/#')
      const message = { cmd: 'publish', topic, payload: 'lie', qos: 1, retain: true, dup: false } as const
      for (const version of [4, 5] as const) {
        const client = await harness.connect(`v${version}`, {}, version)
        client.send({ ...message, messageId: 1 })
        await harness.settle()
        assert.equal(client.of('puback')[0]?.reasonCode, version === 5 ? 0x87 : undefined)
        const will = { topic, payload: Buffer.from('lie'), qos: 0, retain: false } as const
        const { returnCode, reasonCode } =
          (await harness.connect('w', { will }, version)).of('connack')[0] ?? {}
        assert.equal(returnCode ?? reasonCode, version === 5 ? 0x87 : 5)
      }
      assert.deepEqual(payloads(watcher), [])
    })
  }
})
