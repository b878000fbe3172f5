import assert from 'node:assert/strict'
import { DelayWorld } from '../connectors/delay/delay-world.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { defaults } from '../sim/support/queue-stage.ts'

const MQTT3 = { protocolVersion: 4, clientId: 'device', clean: false } as const
/** The queue holds two of these. */
const PAYLOAD = 'x'.repeat(700)

describe('An MQTT 3 client that publishes to a queue', function () {
  this.timeout(60_000)

  /** Starts two nodes with the full queue `jobs`. */
  async function start() {
    const queues = [{ ...defaults, name: 'jobs', filters: [], maxBytes: 2000, ordered: true }]
    const cluster = new DelayWorld(await ClusterWorld.start(1, { nodes: 2, queues }))
    const filler = await cluster.connect(cluster.world.node('node-0'))
    for (const name of ['a', 'b', 'c']) filler.publish(`$queue/jobs/${name}`, PAYLOAD)
    await cluster.pass(0.1)
    assert.deepEqual(filler.codes, [0, 0, 0x97])
    return cluster
  }

  for (const qos of [1, 2] as const)
    it(`is disconnected unacknowledged on any node at QoS ${qos} while it is full, and can repeat the message`, async () => {
      const cluster = await start()
      const { nodes } = cluster.world
      const attempt = async (index: number) => {
        const device = await cluster.connect(nodes[index] ?? assert.fail(), MQTT3)
        device.publish('$queue/jobs/c', PAYLOAD, { qos, messageId: 7 })
        device.publish('later')
        await cluster.pass(0.5)
        return [device.codes.length, device.isClosed]
      }
      for (const index of [0, 1]) assert.deepEqual(await attempt(index), [0, true])
      const consumer = await cluster.subscribe(cluster.world.node('node-0'), '$queue/jobs')
      assert.deepEqual(await attempt(1), [2, false])
      assert.deepEqual(
        consumer.topics.map(topic => topic.at(-1)),
        ['a', 'b', 'c'],
      )
    })

  it('is disconnected unacknowledged if the queue does not exist, until the broker gives the topic up', async () => {
    const cluster = await start()
    const counts: number[] = []
    for (let attempt = 0; attempt < 5; attempt++) {
      const device = await cluster.connect(cluster.world.node('node-0'), MQTT3)
      device.publish('$queue/missing/a')
      await cluster.pass(8)
      counts.push(device.codes.length)
    }
    assert.deepEqual(counts, [0, 0, 0, 0, 1])
  })

  it('can still acknowledge its deliveries after a refusal, so that it drains its own full queue', async () => {
    const cluster = await start()
    const worker = await cluster.connect(cluster.world.node('node-0'), MQTT3)
    worker.pause()
    worker.send({ cmd: 'subscribe', messageId: 9, subscriptions: [{ topic: '$queue/jobs', qos: 1 }] })
    await cluster.pass(0.5)
    worker.publish('$queue/jobs/c', PAYLOAD)
    await cluster.pass(1)
    worker.resume()
    await cluster.pass(6)
    assert.deepEqual([worker.messages.length, worker.codes, worker.isClosed], [2, [1], true])
  })
})
