import assert from 'node:assert/strict'
import type { IConnectPacket } from 'mqtt-packet'
import { timeOfWallMs } from '../../core/hybrid-clock.ts'
import type { CompiledRules } from '../../core/ports/rules.ts'
import type { Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { wholeOf } from '../../core/retained/retained-entry.ts'
import { AcknowledgementQueue } from '../../src/mqtt/connection/acknowledgement-queue.ts'
import type { MqttOptions } from '../../src/mqtt/mqtt-options.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { sources } from '../../src/mqtt/publish-origin.ts'
import { refusals } from '../../src/mqtt/publish-refusals.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const LARGE = 'x'.repeat(200)

let harness: MqttHarness
let subscriber: MemoryClient

/** Retains 100 messages of 210 bytes each. */
async function startAtLimit(limit: Partial<MqttOptions>): Promise<void> {
  harness = new MqttHarness(limit)
  for (let index = 100; index < 200; index++)
    assert(harness.broker.retained.publish(brokerMessage(`filler/${index}`, LARGE, 1, true)))
  subscriber = await harness.connect('subscriber')
  await harness.subscribe(subscriber, 'new/#', 0)
}

async function retain(client: MemoryClient, topic: string, payload: string, qos: QoS = 1): Promise<void> {
  client.send({ cmd: 'publish', topic, payload, qos, messageId: 1, retain: true, dup: false })
  await harness.settle()
}

function retainedOf(topic: string): string | undefined {
  const message = harness.broker.retained.get(topic)
  return message && String(wholeOf(message)?.payload)
}

function assertNoEffect(): void {
  assert.deepEqual([harness.broker.retained.match('new/#'), subscriber.of('publish')], [[], []])
}

const retainedWill = (topic: string): Partial<IConnectPacket> => ({
  will: { topic, payload: Buffer.from('offline'), qos: 1, retain: true },
})

for (const limit of [{ retainedMessagesMax: 100 }, { retainedBytesMax: 21_000 }])
  describe(`a retained message on a new topic at ${Object.keys(limit).join()}`, () => {
    beforeEach(() => startAtLimit(limit))

    for (const [qos, response] of [
      [1, 'puback'],
      [2, 'pubrec'],
    ] as const) {
      it(`gets 0x97 Quota exceeded at QoS ${qos}, and is counted`, async () => {
        const client = await harness.connect('client')
        await retain(client, 'new/a', LARGE, qos)
        assert.deepEqual(
          [client.of(response)[0]?.reasonCode, harness.broker.stats.retainedRefused],
          [0x97, 1],
        )
        assertNoEffect()
      })

      it(`is not acknowledged in MQTT 3 at QoS ${qos}, and is stored once there is space`, async () => {
        const client = await harness.connect('client', {}, 4)
        await retain(client, 'new/a', LARGE, qos)
        assert.deepEqual([client.of(response), client.isClosed], [[], true])
        assertNoEffect()
        const again = await harness.connect('client', {}, 4)
        await retain(again, 'filler/100', '')
        await retain(again, 'new/a', LARGE, qos)
        assert.equal(retainedOf('new/a'), LARGE)
      })
    }

    for (const name of ['bridge', 'kafka', 'embedded', 'hook', 'admin', 'delayed', 'republish'] as const)
      it(`is refused if its source is ${name}`, async () => {
        const message = brokerMessage('new/a', LARGE, 1, true)
        const outcome = harness.broker.publications.publishAndWait(message, { source: sources[name] })
        await harness.settle()
        assert.equal(await outcome, refusals.retainedFull)
        assertNoEffect()
      })

    it('is refused if it comes from a linked cluster, unless its QoS is 0', async () => {
      const slots = new AcknowledgementQueue({ onSettled() {}, onBackpressureChanged() {} })
      const stamp = { time: timeOfWallMs(harness.clock.wallNow()), origin: 1 }
      const publish = (qos: QoS): unknown =>
        harness.broker.ingress.publishStamped(
          { source: sources.link },
          brokerMessage('new/a', LARGE, qos, true),
          stamp,
          false,
          slots.open(0, 0),
        )
      assert.deepEqual([publish(1), publish(0)], [refusals.retainedFull, undefined])
      await harness.settle()
      assert.deepEqual([retainedOf('new/a'), subscriber.of('publish').length], [undefined, 1])
    })

    it('refuses the message of which a rule would retain a copy', async () => {
      const run = (_origin: unknown, message: Publication) => ({
        message: { ...message, retain: false },
        copies: [{ ...message, topic: 'new/copy' }],
      })
      harness.broker.ingress.rules = { run } as unknown as CompiledRules
      const client = await harness.connect('client')
      await retain(client, 'new/a', LARGE)
      assert.equal(client.of('puback')[0]?.reasonCode, 0x97)
      assertNoEffect()
    })

    it('is delivered at QoS 0, and its MQTT 3 publisher stays connected', async () => {
      const client = await harness.connect('client', {}, 4)
      await retain(client, 'new/a', LARGE, 0)
      assert.deepEqual(
        [retainedOf('new/a'), subscriber.of('publish').length, client.isClosed],
        [undefined, 1, false],
      )
    })

    it('is stored if it is a will, up to a tenth beyond the limit', async () => {
      for (let index = 1000; index < 1200; index++) {
        const device = await harness.connect('device', retainedWill(`new/${index}`))
        device.vanish()
        await harness.settle()
      }
      const { count, byteCount } = harness.broker.retained
      assert.equal(retainedOf('new/1000'), 'offline')
      assert(
        'retainedMessagesMax' in limit ? count === 110 : byteCount < 23_150,
        `${count}, ${byteCount} bytes`,
      )
      assert.equal(subscriber.of('publish').length, 200)
    })
  })

describe('the retained copies of one admitted message', () => {
  it('are all stored, even if the first one reaches the limit', async () => {
    await startAtLimit({ retainedMessagesMax: 101 })
    const run = (_origin: unknown, message: Publication) => ({
      message,
      copies: [{ ...message, topic: 'new/copy' }],
    })
    harness.broker.ingress.rules = { run } as unknown as CompiledRules
    await retain(await harness.connect('client'), 'new/a', 'value')
    assert.deepEqual([retainedOf('new/a'), retainedOf('new/copy')], ['value', 'value'])
  })
})

describe('an MQTT 3 device that retains its status after each connect', () => {
  /** Returns the number of connects until the status is acknowledged. */
  async function connectsUntilServed(topic: string, connect: Partial<IConnectPacket> = {}): Promise<number> {
    for (let count = 1; count <= 5; count++) {
      const device = await harness.connect('device', connect, 4)
      await retain(device, topic, 'online')
      if (device.of('puback').length === 0) continue
      assert.deepEqual([retainedOf(topic), device.isClosed], ['online', false])
      return count
    }
    return Infinity
  }

  it('is served at both limits if its topic exists', async () => {
    await startAtLimit({ retainedMessagesMax: 100, retainedBytesMax: 21_000 })
    assert.equal(await connectsUntilServed('filler/100'), 1)
  })

  it('is served on a new topic although large messages have filled retained.bytesMax', async () => {
    await startAtLimit({ retainedBytesMax: 21_000 })
    assert.equal(await connectsUntilServed('new/status'), 1)
  })

  it('is disconnected only once at retained.messagesMax, because its will creates the topic', async () => {
    await startAtLimit({ retainedMessagesMax: 100 })
    assert.equal(await connectsUntilServed('new/status', retainedWill('new/status')), 2)
  })
})
