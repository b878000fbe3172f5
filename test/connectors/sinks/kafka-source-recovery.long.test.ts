import assert from 'node:assert/strict'
import { mkdtemp, rm, stat, truncate } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as kafka from '@platformatic/kafka'
import type { KafkaServer } from '../../../bench/peers/kafka-server.ts'
import type { LogFields } from '../../../core/ports/logger.ts'
import { entriesOf } from '../../../src/connectors/sinks/kafka-batches.ts'
import { fetchFrom } from '../../../src/connectors/sinks/kafka-fetch.ts'
import { until } from '../../support/polling.ts'
import { silentLogger } from '../../support/silent-logger.ts'
import { ConnectorNode } from '../connector-node.ts'
import { startKafka } from './kafka-records.ts'
import { BrokerProcess } from '../../support/broker-process.ts'
import { adminFetch } from '../../support/admin-fetch.ts'

describe('Kafka source, as its topic changes or a record fails,', function () {
  this.timeout(600_000)
  let server: KafkaServer
  let node: ConnectorNode
  let admin: kafka.Admin
  let producer: kafka.Producer<string, string, string, string>
  /** Each test's own Kafka topic, which is also the name of its connector and its consumer group. */
  let topic: string
  let topicCount = 0
  let received: string[]
  let isHookStalled = true
  const warnings: LogFields[] = []

  const client = () => ({
    clientId: 'test',
    bootstrapBrokers: [server.addresses.plain],
    retries: 30,
    metadataMaxAge: 0,
  })
  const source = () => ({
    type: 'kafka-source',
    brokers: [server.addresses.plain],
    topics: [topic],
    groupId: topic,
    mqttTopic: topic,
  })
  const records = (values: string[], partition = 0) => ({
    messages: values.map(value => ({ topic, partition, value })),
  })
  const produce = (...values: string[]) => producer.send(records(values))
  const warned = (event: string) =>
    warnings.filter(fields => fields['event'] === event && fields['topic'] === topic)
  const untilReceived = (...values: string[]) =>
    node.until(topic, () => values.every(value => received.includes(value)))
  const untilCommitted = (offset: bigint) =>
    node.until(topic, async () => {
      const [group] = await admin.listConsumerGroupOffsets({ groups: [topic] })
      return group?.topics[0]?.partitions[0]?.committedOffset === offset
    })
  const stopSource = () =>
    adminFetch(`${node.node.adminUrl}/api/v1/connectors/${topic}`, { method: 'DELETE' })

  async function startSource(keys = {}): Promise<void> {
    await node.apply(topic, { ...source(), deadLetters: undefined, ...keys })
    await node.until(topic, ({ state }) => state === 'connected')
  }

  async function leaveGroup(): Promise<void> {
    await stopSource()
    await node.until(
      topic,
      async () => (await admin.describeGroups({ groups: [topic] })).get(topic)?.members.size === 0,
    )
  }

  before(async function () {
    server = await startKafka(this)
    const logger = {
      ...silentLogger,
      warn: (_text: string, fields = {}) => void warnings.push(fields),
      child: () => logger,
    }
    node = await ConnectorNode.start('plant', undefined, {
      logger,
      hooks: {
        publishFilters: ['hooked'],
        onPublish: ({ payload }) =>
          isHookStalled && String(payload) === 'stalls' ? new Promise(() => {}) : undefined,
      },
    })
    admin = new kafka.Admin(client())
    producer = new kafka.Producer({ ...client(), serializers: kafka.stringSerializers })
  })

  beforeEach(async () => {
    topic = `topic-${++topicCount}`
    const payloads: string[] = (received = [])
    for (const filter of [topic, 'hooked'])
      await node.node.subscribe(filter, ({ payload }) => void payloads.push(String(payload)))
    await server.createTopic(topic)
  })

  afterEach(stopSource)

  after(async () => {
    if ((server as KafkaServer | undefined) === undefined) return
    try {
      await Promise.all([node.stop(), producer.close(), admin.close()])
    } finally {
      await server.close()
    }
  })

  for (const members of [1, 2]) {
    it(`reads new partitions from their start, in a group of ${members}`, async () => {
      await startSource({ partitions: members })
      await produce('0')
      await untilCommitted(1n)
      await admin.createPartitions({ topics: [{ name: topic, count: 3, assignments: null }] })
      await node.until(
        topic,
        async () =>
          (await producer.metadata({ topics: [topic], forceUpdate: true })).topics.get(topic)
            ?.partitionsCount === 3,
      )
      for (const partition of [1, 2]) await producer.send(records([`${partition}`], partition))
      await untilReceived('1', '2')
      assert.deepEqual([...new Set(received)].sort(), ['0', '1', '2'])
    })
  }

  for (const when of ['at once', 'after the source has reported it missing']) {
    it(`reads a topic from its start that is created again ${when}`, async () => {
      await startSource()
      await produce('old 1', 'old 2')
      await untilCommitted(2n)
      await admin.deleteTopics({ topics: [topic] })
      if (when !== 'at once')
        await node.until(topic, ({ lastError }) => lastError?.text.includes(`topic ${topic}`) === true)
      await server.createTopic(topic)
      await produce('1', '2', '3')
      await untilReceived('3')
      assert.deepEqual(
        [received, warned('kafka.topic-recreated').length],
        [['old 1', 'old 2', '1', '2', '3'], 1],
      )
    })
  }

  it('reports the records that start: latest skips', async () => {
    await produce('1', '2')
    await startSource()
    await produce('3')
    await untilReceived('3')
    assert.deepEqual([received, warned('kafka.started-at-latest')[0]?.['count']], [['3'], 2])
  })

  it('reads from the oldest record, despite start: latest, once its offsets have expired', async () => {
    await startSource()
    await produce('1', '2')
    await untilCommitted(2n)
    // A definition that cannot connect takes the source out of its group, as a long outage would.
    await node.apply(topic, { ...source(), deadLetters: undefined, brokers: ['127.0.0.1:1'] })
    await node.until(
      topic,
      async () => (await admin.describeGroups({ groups: [topic] })).get(topic)?.members.size === 0,
    )
    await admin.deleteGroups({ groups: [topic] })
    await admin.deleteRecords({ topics: [{ name: topic, partitions: [{ partition: 0, offset: 2n }] }] })
    await produce('3')
    await startSource()
    await produce('4')
    await untilReceived('4')
    assert.deepEqual([received, warned('kafka.offsets-expired').length], [['1', '2', '3', '4'], 1])
    assert.partialDeepStrictEqual(await untilCommitted(4n), { importsDropped: 0 })
  })

  it('counts and logs the records that retention deleted before they were read', async () => {
    await startSource()
    await leaveGroup()
    await produce('1', '2', '3', '4', '5')
    await admin.deleteRecords({ topics: [{ name: topic, partitions: [{ partition: 0, offset: 3n }] }] })
    await startSource()
    await untilReceived('5')
    assert.partialDeepStrictEqual(await untilCommitted(5n), { importsDropped: 3 })
    assert.deepEqual([received, warned('kafka.records-lost').map(({ count }) => count)], [['4', '5'], [3]])
  })

  it('commits up to a record whose hook times out, names it, and continues once it succeeds', async () => {
    await startSource({ mqttTopic: 'hooked' })
    await produce('before', 'stalls', 'after')
    const { lastError } = await node.until(topic, ({ failures }) => failures >= 3)
    assert.deepEqual(received, ['before'])
    assert.match(lastError?.text ?? '', /partition 0, offset 1: the onPublish hook is too slow/)
    isHookStalled = false
    await untilReceived('after')
    assert.deepEqual(received, ['before', 'stalls', 'after'])
  })

  it('reads only committed transactions, with every version of Fetch', async () => {
    const writer = new kafka.Producer({
      ...client(),
      serializers: kafka.stringSerializers,
      idempotent: true,
      transactionalId: topic,
    })
    const pool = new kafka.ConnectionPool('test')
    try {
      for (const value of ['first', 'aborted', 'last']) {
        const transaction = await writer.beginTransaction()
        await transaction.send(records([value]))
        await (value === 'aborted' ? transaction.abort() : transaction.commit())
      }
      await startSource({ start: 'earliest' })
      await untilCommitted(6n)
      assert.deepEqual(received, ['first', 'last'])
      const { brokers, topics } = await admin.metadata({ topics: [topic] })
      const position = { topic, topicId: topics.get(topic)!.id, partition: 0, offset: 0n, leaderEpoch: -1 }
      for (let version = 4; version <= 13; version++) {
        const fetched = await fetchFrom(await pool.get(brokers.get(1)!), version, [position], () => -1)
        const values: string[] = []
        for await (const { record } of entriesOf(fetched.get(position)!, 0n, 1000))
          if (record !== undefined) values.push(String(record.value))
        assert.deepEqual(values, received, `version ${version}`)
      }
    } finally {
      await Promise.all([writer.close(), pool.close()])
    }
  })

  for (const codec of ['gzip', 'snappy', 'lz4', 'zstd']) {
    it(`reads a backlog that Kafka compressed with ${codec} within a small heap`, async () => {
      topic = codec
      await server.createTopic(topic, 1, { configs: [{ name: 'compression.type', value: codec }] })
      // The headers take a few bytes in Kafka, and over 400 MB if they are all decoded at once.
      const headers = Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`${at}`, '\0']))
      const messages = Array.from({ length: 2500 }, () => ({ topic, value: 'on', headers }))
      for (let batch = 0; batch < 6; batch++) await producer.send({ messages, compression: 'zstd' })
      const directory = await mkdtemp(join(tmpdir(), 'grapevine-kafka-backlog-'))
      const connectors = [{ ...source(), name: topic, start: 'earliest' }]
      const broker = await BrokerProcess.start(directory, { connectors }, ['--max-old-space-size=192'])
      try {
        const status = async () =>
          (await (await adminFetch(`${broker.adminUrl}/api/v1/connectors/${topic}`)).json()) as {
            imported?: number
          }
        await until(async () => ((await status()).imported ?? 0) >= 15_000)
        assert.partialDeepStrictEqual(await status(), { imported: 15_000, importsDropped: 0 })
      } finally {
        await broker.kill()
        await rm(directory, { recursive: true })
      }
    })
  }

  it('resumes where the log was truncated, although it has grown past the committed offset again', async () => {
    const segment = join(server.dataDirectory, `${topic}-0`, `${'0'.repeat(20)}.log`)
    await startSource()
    await produce('kept')
    const { size } = await stat(segment)
    await produce('cut 1', 'cut 2')
    await untilCommitted(3n)
    await leaveGroup()
    await server.process.kill()
    await truncate(segment, size)
    await server.process.start()
    await produce('1', '2', '3')
    await startSource()
    await untilReceived('3')
    assert.deepEqual(received, ['kept', 'cut 1', 'cut 2', '1', '2', '3'])
    assert.partialDeepStrictEqual(warned('kafka.log-truncated'), [{ offset: '3', resumedAt: '1' }])
  })

  it('reads from two brokers, and follows a partition whose leader is killed', async () => {
    // The first group creates Kafka's unreplicated offsets topic, which must be on the broker that survives.
    await startSource()
    await stopSource()
    const second = await server.addBroker()
    try {
      const mqttTopic = topic
      topic = 'replicated'
      await node.until(topic, async () => (await admin.metadata({ forceUpdate: true })).brokers.size === 2)
      const assignments = [
        { partition: 0, brokers: [2, 1] },
        { partition: 1, brokers: [1, 2] },
      ]
      await server.createTopic(topic, -1, { assignments })
      await startSource({ mqttTopic })
      for (const partition of [0, 1]) await producer.send(records([`before ${partition}`], partition))
      await untilReceived('before 0', 'before 1')
      await second.process.kill()
      await node.until(
        topic,
        async () =>
          (await producer.metadata({ topics: [topic], forceUpdate: true })).topics.get(topic)?.partitions[0]
            ?.leader === 1,
      )
      for (const partition of [0, 1]) await producer.send(records([`after ${partition}`], partition))
      await untilReceived('after 0', 'after 1')
      assert.equal(received.length, 4)
    } finally {
      await second.close()
    }
  })
})
