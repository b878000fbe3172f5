import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Producer, stringSerializers } from '@platformatic/kafka'
import mqtt from 'mqtt'
import type { KafkaServer } from '../../../bench/peers/kafka-server.ts'
import type { ReceivedMessage } from '../../../src/grapevine.ts'
import { assertArrived, ConnectorNode, numbered } from '../connector-node.ts'
import { startKafka } from './kafka-records.ts'
import { polling } from '../../support/polling.ts'
import { BrokerProcess } from '../../support/broker-process.ts'
import { adminFetch } from '../../support/admin-fetch.ts'

const { until } = polling({ intervalMs: 20 })

describe('Kafka source', function () {
  this.timeout(600_000)
  let server: KafkaServer
  let node: ConnectorNode
  let producer: Producer<string, string, string, string>

  const source = (topic: string) => ({
    type: 'kafka-source',
    brokers: [server.addresses.plain],
    topics: [topic],
    mqttTopic: '${key}',
    deadLetters: undefined,
  })
  const produce = (topic: string, messages: ReturnType<typeof numbered>) =>
    producer.send({ messages: messages.map(({ topic: key, payload: value }) => ({ topic, key, value })) })
  const collect = async (filter: string): Promise<ReceivedMessage[]> => {
    const received: ReceivedMessage[] = []
    await node.node.subscribe(filter, message => void received.push(message))
    return received
  }

  before(async function () {
    server = await startKafka(this)
    node = await ConnectorNode.start('plant')
    producer = new Producer({
      clientId: 'test',
      bootstrapBrokers: [server.addresses.plain],
      serializers: stringSerializers,
      retries: 30,
    })
  })

  after(async () => {
    if ((server as KafkaServer | undefined) === undefined) return
    await Promise.all([node.stop(), producer.close()])
    await server.close()
  })

  it('reports a missing topic, maps headers, and skips and counts unmappable records', async () => {
    const received = await collect('cmd/#')
    await node.apply('cmd', { ...source('cmd'), start: 'earliest' })
    await node.until('cmd', ({ lastError }) => /topic cmd/.test(lastError?.text ?? ''))
    await server.createTopic('cmd')
    const records = [
      {},
      { key: 'cmd/#' },
      { key: '$SYS/a' },
      { key: 'cmd/a', headers: { trace: '7', binary: '\0' } },
    ]
    await producer.send({ messages: records.map(record => ({ topic: 'cmd', value: 'open', ...record })) })
    await until(() => received.length > 0)
    const { 'grapevine-imported': _, ...properties } = received[0]?.properties.userProperties ?? {}
    assert.deepEqual([received[0]?.topic, properties], ['cmd/a', { trace: '7' }])
    assert.partialDeepStrictEqual(await node.until('cmd', () => true), { importsDropped: 3 })
  })

  it('does not loop with a sink on the same Kafka topic', async () => {
    await server.createTopic('loop')
    const received = await collect('loop/#')
    await node.apply('loop-out', {
      type: 'kafka',
      brokers: [server.addresses.plain],
      topic: 'loop',
      filters: ['loop/#'],
    })
    await node.apply('loop-in', { ...source('loop'), start: 'earliest' })
    for (const payload of ['1', '2']) {
      await node.publish([{ topic: 'loop/a', payload }])
      await until(() => received.filter(message => String(message.payload) === payload).length >= 2)
    }
    assert.equal(await server.countRecords('loop'), 2)
  })

  it('does not loop with a sink on the same Kafka topic behind a bridge', async () => {
    await server.createTopic('ring')
    const received = await collect('near/#')
    await node.apply('ring-bridge', {
      type: 'mqtt',
      urls: [`mqtt://127.0.0.1:${node.mqttPort}`],
      topics: [{ filter: 'near/#', remotePrefix: 'far/' }],
    })
    await node.apply('ring-out', {
      type: 'kafka',
      brokers: [server.addresses.plain],
      topic: 'ring',
      filters: ['far/#'],
    })
    await node.apply('ring-in', { ...source('ring'), mqttTopic: 'near/a', start: 'earliest' })
    for (const payload of ['1', '2']) {
      await produce('ring', [{ topic: 'key', payload }])
      await until(() => received.filter(message => String(message.payload) === payload).length >= 2)
    }
    assert.equal(await server.countRecords('ring'), 4)
  })

  it('loses no record and keeps the order when its owner is killed, even before the first record', async () => {
    await server.createTopic('orders', 4)
    await produce('orders', [{ topic: 'orders/0', payload: 'before the start' }])
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-kafka-source-'))
    const start = () =>
      BrokerProcess.start(directory, { connectors: [{ ...source('orders'), name: 'orders', partitions: 2 }] })
    let broker = await start()
    const arrived: string[] = []
    const connect = () =>
      mqtt
        .connect(`mqtt://127.0.0.1:${broker.mqttPort}`, {
          clientId: 'device',
          clean: false,
          reconnectPeriod: 0,
        })
        .on('message', (_topic, payload) => arrived.push(String(payload)))
        .on('error', () => {})
    try {
      await connect().subscribeAsync('orders/#', { qos: 1 })
      await until(
        async () =>
          (
            (await (await adminFetch(`${broker.adminUrl}/api/v1/connectors/orders`)).json()) as {
              state?: string
            }
          ).state === 'connected',
      )
      await broker.kill()
      const messages = numbered('orders', 10_000, 16)
      await produce('orders', messages)
      for (const count of [1, messages.length]) {
        broker = await start()
        connect()
        await until(() => new Set(arrived).size >= count)
        await broker.kill()
      }
      assertArrived(messages, arrived)
    } finally {
      await broker.kill()
      await rm(directory, { recursive: true })
    }
  })
})
