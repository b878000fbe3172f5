import assert from 'node:assert/strict'
import { MqttHarness } from './support/mqtt-harness.ts'

const ROOT = '$SYS/broker/'

/** Returns the values that a new subscriber receives under `$SYS/broker`. */
async function found(harness: MqttHarness): Promise<Map<string, string>> {
  const observer = await harness.connect('observer', {}, 4)
  await harness.subscribe(observer, `${ROOT}#`, 0)
  return new Map(
    observer.of('publish').map(({ topic, payload }) => [topic.slice(ROOT.length), payload.toString()]),
  )
}

describe('$SYS/broker', () => {
  it('reports client, message and subscription counts under Mosquitto’s topic names', async () => {
    const harness = new MqttHarness({ sysIntervalMs: 1000 })
    const away = await harness.connect('persistent', { clean: false }, 4)
    await harness.subscribe(away, 'q')
    away.send({ cmd: 'disconnect' })
    const reader = await harness.connect('reader', {}, 4)
    await harness.subscribe(reader, 'a')
    await harness.subscribe(reader, '$share/g/b')
    const writer = await harness.connect('writer', {}, 4)
    const publish = async (topic: string, payload: string, qos: 0 | 1, retain = false): Promise<void> => {
      const message = { cmd: 'publish', topic, payload, qos, retain, dup: false } as const
      writer.send(qos === 0 ? message : { ...message, messageId: 7 })
      await harness.settle()
    }
    for (let i = 0; i < 5; i++) await publish('a', 'ten bytes.', 0)
    for (let i = 0; i < 2; i++) await publish('q', 'waits', 1)
    await publish('r', 'kept', 1, true)
    writer.send({ cmd: 'pingreq' })
    await harness.clock.advance(2000)

    const values = await found(harness)
    const expected = {
      'clients/connected': 2,
      'clients/active': 2,
      'clients/disconnected': 1,
      'clients/inactive': 1,
      'clients/total': 3,
      'clients/maximum': 2,
      // In: 3 CONNECT, 3 SUBSCRIBE, DISCONNECT, 8 PUBLISH, PINGREQ. Out: 5 PUBLISH and 10 responses.
      'messages/received': 16,
      'messages/sent': 15,
      'publish/messages/received': 8,
      'publish/messages/sent': 5,
      'publish/messages/dropped': 0,
      'publish/bytes/received': 64,
      'publish/bytes/sent': 50,
      'subscriptions/count': 2,
      'shared_subscriptions/count': 1,
    }
    for (const [name, value] of Object.entries(expected)) assert.equal(values.get(name), String(value), name)
    assert.match(values.get('uptime') ?? '', /^\d+ seconds$/)
    // The stored messages are the retained ones (the $SYS topics and 'r') plus the two queued on 'q'.
    const retained = Number(values.get('retained messages/count'))
    assert.equal(Number(values.get('messages/stored')), retained + 2)
    assert.equal(values.get('store/messages/count'), values.get('messages/stored'))
  })

  it('averages loads over 1, 5 and 15 minutes', async () => {
    const harness = new MqttHarness({ sysIntervalMs: 10_000 })
    const writer = await harness.connect('writer', {}, 4)
    for (let i = 0; i < 6 * 60; i++) {
      for (let n = 0; n < 10; n++) {
        writer.send({ cmd: 'publish', topic: 'a', payload: 'x', qos: 0, retain: false, dup: false })
      }
      await harness.clock.advance(10_000)
    }
    const busy = await found(harness)
    for (const span of ['1min', '5min', '15min']) {
      const perMinute = Number(busy.get(`load/publish/received/${span}`))
      assert.ok(perMinute > 58 && perMinute < 61, `${span}: ${perMinute}`)
    }
    await harness.clock.advance(5 * 60_000)
    const later = await harness.connect('later', {}, 4)
    await harness.subscribe(later, `${ROOT}load/publish/received/+`, 0)
    const rates = later.of('publish').map(({ payload }) => Number(payload.toString()))
    // After five idle minutes the averages decay by e⁻⁵, e⁻¹ and e^(-1/3).
    assert.deepEqual(rates.toSorted((a, b) => a - b).map(Math.round), [0, 22, 42])
  })
})
