import assert from 'node:assert/strict'
import type { ISubscription } from 'mqtt-packet'
import { MqttHarness } from '../support/mqtt-harness.ts'

describe('A persistent session that subscribes again', () => {
  it('writes to its journal only if the options have changed', async () => {
    const harness = new MqttHarness()
    const client = await harness.connect('c', { clean: false, properties: { sessionExpiryInterval: 1000 } })
    const writesOf = async (options: Partial<ISubscription>, properties = {}): Promise<number> => {
      const before = harness.journal.appended
      const subscriptions = [{ topic: 'a/+', qos: 1 as const, ...options }]
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions, properties })
      await harness.settle()
      return harness.journal.appended - before
    }
    const variants = [
      [{ qos: 2 }],
      [{ nl: true }],
      [{ rap: true }],
      [{}, { subscriptionIdentifier: 5 }],
    ] as const
    for (const [options, properties] of variants) {
      assert.equal(await writesOf({}), 1)
      assert.equal(await writesOf(options, properties), 1)
      assert.equal(await writesOf(options, properties), 0)
    }
    assert.equal(client.of('suback').length, 3 * variants.length)
  })
})
