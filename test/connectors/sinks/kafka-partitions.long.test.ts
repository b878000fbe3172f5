import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import type { KafkaServer } from '../../../bench/peers/kafka-server.ts'
import { partitionHash } from '../../../src/connectors/sinks/kafka-partitioner.ts'
import { assertArrived, ConnectorNode, numbered } from '../connector-node.ts'
import { recordsOf, startKafka } from './kafka-records.ts'

describe('Kafka sink with two brokers', function () {
  this.timeout(600_000)
  let first: KafkaServer
  let second: KafkaServer
  let source: ConnectorNode

  const payloadsOf = async (topic: string) =>
    (await recordsOf(first, topic)).map(({ value }) => value.toString())
  const connect = async (name: string, brokers: string[]) => {
    await source.apply(name, { type: 'kafka', filters: [`${name}/#`], brokers, topic: name })
    await source.until(name, ({ state }) => state === 'connected')
  }

  before(async function () {
    first = await startKafka(this)
    second = await first.addBroker()
    source = await ConnectorNode.start('source')
  })

  after(async () => {
    await (source as ConnectorNode | undefined)?.stop()
    for (const server of [second, first] as (KafkaServer | undefined)[]) await server?.close()
  })

  it('uses the second bootstrap broker if the first never answers', async () => {
    const sockets: Socket[] = []
    const silent = createServer(socket => sockets.push(socket.on('error', () => undefined))).listen(
      0,
      '127.0.0.1',
    )
    await once(silent, 'listening')
    try {
      await first.createTopic('bootstrap')
      await connect('bootstrap', [
        `127.0.0.1:${(silent.address() as AddressInfo).port}`,
        first.addresses.plain,
      ])
      await source.publish(numbered('bootstrap', 1, 1))
      assert.equal((await source.until('bootstrap', ({ sent }) => sent === 1)).failures, 0)
    } finally {
      for (const socket of sockets) socket.destroy()
      silent.close()
    }
  })

  it('writes the healthy partition while the other has no leader, and follows a change of leader, without duplicates', async () => {
    const assign = (...replicas: number[][]) => ({
      assignments: replicas.map((brokers, partition) => ({ partition, brokers })),
    })
    await first.createTopic('offline', -1, assign([1], [2]))
    await first.createTopic('moved', -1, assign([1, 2], [2, 1]))
    const [offline, moved] = [numbered('offline', 30_000, 10), numbered('moved', 5000, 10)]
    for (const name of ['offline', 'moved'])
      await connect(name, [second.addresses.plain, first.addresses.plain])
    await source.publish([...offline.slice(0, 100), ...moved.slice(0, 100)])
    for (const name of ['offline', 'moved']) await source.until(name, ({ sent }) => sent === 100)

    await second.process.kill()
    await source.publish([...offline.slice(100), ...moved.slice(100)])
    await source.until('moved', ({ messages }) => messages === 0)
    const blocked = offline.slice(100).filter(({ topic }) => partitionHash(Buffer.from(topic)) % 2 === 1)
    assert.ok(blocked.length > 8192 && blocked.length < 25_000)
    const view = await source.until(
      'offline',
      ({ messages, lastError }) =>
        messages === blocked.length && /partition 1.*LEADER_NOT_AVAILABLE/.test(lastError?.text ?? ''),
    )
    assert.deepEqual([view.state, view.rejected], ['failing', 0])
    // A sink that starts now must not be stopped by the partition either.
    await source.apply('late', {
      type: 'kafka',
      filters: ['late/#'],
      brokers: [first.addresses.plain],
      topic: 'offline',
    })
    await source.until('late', ({ state }) => state === 'connected')

    await second.process.start()
    await source.until('offline', ({ messages }) => messages === 0)
    assert.equal(assertArrived(offline, await payloadsOf('offline')), 0)
    assert.equal(assertArrived(moved, await payloadsOf('moved')), 0)
  })
})
