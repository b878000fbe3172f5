import assert from 'node:assert/strict'
import { sources } from '../../src/mqtt/publish-origin.ts'
import { Stage } from '../sim/support/queue-stage.ts'

describe('republishing a queue', function () {
  this.timeout(120_000)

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
