import assert from 'node:assert/strict'
import { sources } from '../../src/mqtt/publish-origin.ts'
import { Stage } from '../sim/support/queue-stage.ts'

describe('republishing a queue', function () {
  this.timeout(120_000)

  for (const partitions of [1, 3])
    it(`removes the messages that match its own filter, from ${partitions} partition(s)`, async () => {
      const stage = await new Stage(1).boot()
      await stage.declare({ name: 'own', filters: ['topic'], partitions })
      await stage.declare({ name: 'other', filters: ['topic'] })
      const node = stage.ownerOf('other')
      await stage.publish(node, 'own', 6)
      const [count] = await Promise.all([node.broker!.features.queues.republish('own', 6), stage.pass(20)])
      const all = stage.world.nodes.flatMap(({ broker }) => broker?.features.queues.here() ?? [])
      const filled = all.filter(({ messages }) => messages > 0).map(({ name, messages }) => [name, messages])
      assert.deepEqual([count, filled], [6, [['other', 6]]])
    })

  it('gives other queues each message once if it is interrupted and repeated', async () => {
    const stage = await new Stage(1).boot()
    await stage.declare({ name: 'parked' })
    await stage.declare({ name: 'work', filters: ['topic'] })
    const node = stage.otherThan(stage.ownerOf('work'))
    await stage.publish(node, 'parked', 3)
    const { features, mqtt } = node.broker!
    const { queues } = features
    const republish = async () => (await Promise.all([queues.republish('parked', 3), stage.pass(20)]))[0]

    // The messages are published, but their confirmations never arrive.
    const publish = mqtt.publications.publishAndWait.bind(mqtt.publications)
    mqtt.publications.publishAndWait = (message, origin) =>
      publish(message, origin).then(refusal =>
        origin.source === sources.republish ? new Promise(() => {}) : refusal,
      )
    assert.equal(await republish(), 0)
    assert.equal(stage.statusOf('work')?.messages, 3)

    mqtt.publications.publishAndWait = publish
    assert.equal(await republish(), 3)
    assert.deepEqual(
      ['parked', 'work'].map(name => stage.statusOf(name)?.messages),
      [0, 3],
    )
  })
})
