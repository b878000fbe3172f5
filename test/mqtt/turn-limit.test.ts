import assert from 'node:assert/strict'
import { generate, type Packet } from 'mqtt-packet'
import { RetainedReplay } from '../../src/mqtt/retained/retained-replay.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const COUNT = 1000

describe('A burst of packets on one connection', () => {
  const subscribe = (i: number): Packet => ({
    cmd: 'subscribe',
    messageId: i + 1,
    subscriptions: [{ topic: `t/${i}`, qos: 1 }],
  })
  const publish = (i: number): Packet => ({
    cmd: 'publish',
    topic: 'echo',
    payload: String(i + 1),
    qos: 0,
    dup: false,
    retain: false,
  })

  for (const [packetOf, response, handledMax] of [
    [subscribe, 'suback', 20],
    [publish, 'publish', 150],
  ] as const)
    it(`lets other clients be served before it gets its last ${response}`, async () => {
      const harness = new MqttHarness()
      const gateway = await harness.connect('gateway')
      await harness.subscribe(gateway, 'echo', 0)
      const subscribed = gateway.of(response).length
      const { clock, broker } = harness
      const before = broker.stats.packetsReceived
      const now = clock.now.bind(clock)
      // Every packet takes a millisecond.
      clock.now = () => now() + broker.stats.packetsReceived - before
      const packets = Array.from({ length: COUNT }, (_, i) => generate(packetOf(i), { protocolVersion: 5 }))
      gateway.sendBytes(Buffer.concat(packets))
      assert.ok(broker.stats.packetsReceived - before <= handledMax)
      await clock.advance(1000)
      const ids = gateway
        .of(response)
        .slice(subscribed)
        .map(packet => (packet.cmd === 'publish' ? Number(String(packet.payload)) : packet.messageId))
      assert.deepEqual(
        ids,
        Array.from({ length: COUNT }, (_, i) => i + 1),
      )
    })

  it('examines each retained replay only a few times', async () => {
    const harness = new MqttHarness()
    const gateway = await harness.connect('gateway')
    const close = Object.getOwnPropertyDescriptor(RetainedReplay.prototype, 'close')!
    let examinedCount = 0
    Object.defineProperty(RetainedReplay.prototype, 'close', {
      value(this: RetainedReplay): void {
        ;(close.value as () => void).call(this)
        Object.defineProperty(this, 'isClosed', { get: () => ++examinedCount > 0 })
      },
    })
    try {
      const subscriptions = Array.from({ length: COUNT }, (_, i) => ({ topic: `t/${i}`, qos: 1 as const }))
      gateway.send({ cmd: 'subscribe', messageId: 1, subscriptions })
      await harness.clock.advance(1000)
    } finally {
      Object.defineProperty(RetainedReplay.prototype, 'close', close)
    }
    assert.equal(gateway.of('suback').length, 1)
    assert.ok(examinedCount < 10 * COUNT, `examined ${examinedCount} replays`)
  })
})
