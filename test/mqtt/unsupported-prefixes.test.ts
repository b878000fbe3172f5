import assert from 'node:assert/strict'
import { unsupportedFeatureOf } from '../../src/mqtt/unsupported-prefixes.ts'
import { fullTopic } from '../../core/directory/tenant-names.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

describe('A topic prefix that requests an unsupported feature, with mqtt.onUnsupportedPrefix: accept', () => {
  const warningsOf = ({ warnings }: MqttHarness) =>
    warnings.map(({ fields }) => [
      fields?.['event'],
      fields?.['clientId'],
      fields?.['topic'] ?? fields?.['filter'],
    ])

  for (const qos of [0, 1] as const)
    it(`is logged once a minute for $delayed at QoS ${qos}, and the messages keep their topic`, async () => {
      const harness = new MqttHarness({ onUnsupportedPrefix: 'accept' })
      const client = await harness.connect('c', { keepalive: 0 })
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '$delayed/#', qos: 0 }] })
      const topics = ['$delayed/5/a', '$delayed/5/b', '$delayed/5/c']
      for (const topic of topics) {
        client.send({ cmd: 'publish', topic, payload: 'x', qos, dup: false, retain: false, messageId: 2 })
        await harness.clock.advance(25_000)
      }
      assert.deepEqual(
        client.of('publish').map(({ topic }) => topic),
        topics,
      )
      assert.deepEqual(warningsOf(harness), [
        ['client.delayed-publish-unsupported', 'c', '$delayed/5/a'],
        ['client.delayed-publish-unsupported', 'c', '$delayed/5/c'],
      ])
    })

  it('is logged for $exclusive, and the subscription is granted', async () => {
    const harness = new MqttHarness({ onUnsupportedPrefix: 'accept' })
    const client = await harness.connect('c')
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '$exclusive/a', qos: 1 }] })
    await harness.settle()
    assert.deepEqual(client.of('suback')[0]?.granted, [1])
    assert.deepEqual(warningsOf(harness), [
      ['client.exclusive-subscription-unsupported', 'c', '$exclusive/a'],
    ])
  })

  it('is recognized in a tenant, and only as the whole first level', () => {
    const topics = ['$delayed/5/a', '$exclusive/a', '$delayedJobs/a', 'a/$delayed/5']
    for (const names of [topics, topics.map(topic => fullTopic('acme', topic))])
      assert.deepEqual(names.map(unsupportedFeatureOf), ['delayed', 'exclusive', undefined, undefined])
  })
})
