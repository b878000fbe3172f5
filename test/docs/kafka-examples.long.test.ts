import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Producer, stringSerializers } from '@platformatic/kafka'
import mqtt from 'mqtt'
import type { KafkaServer } from '../../bench/peers/kafka-server.ts'
import { loadConnectors } from '../../src/config/load-config.ts'
import { assertArrived, ConnectorNode, numbered } from '../connectors/connector-node.ts'
import { recordsOf, startKafka } from '../connectors/sinks/kafka-records.ts'
import { Authority } from '../support/authority.ts'
import { EXAMPLES } from './page-examples.ts'

const BURST = 2000
const PASSWORD = 'correct-horse'

describe('The Kafka example of the manual', function () {
  this.timeout(600_000)
  let directory: string
  let server: KafkaServer
  let ca: string
  let node: ConnectorNode

  /** Creates the example's connector, with the test server's address and user name. */
  async function start(title: string): Promise<void> {
    const { connector } = EXAMPLES.find(example => example.title === title) ?? {}
    assert.ok(connector)
    const local =
      'username' in connector
        ? { brokers: [server.addresses.sasl], username: 'sink' }
        : { brokers: [server.addresses.plain] }
    const file = join(directory, 'connectors.yaml')
    await writeFile(file, JSON.stringify({ connectors: [{ ...connector, ...local }] }))
    const [definition] = await loadConnectors(file)
    await node.apply(connector.name, { deadLetters: undefined, ...definition })
    await node.until(connector.name, ({ state }) => state === 'connected')
  }

  before(async function () {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-kafka-examples-'))
    const authority = new Authority(directory, 'ca')
    ca = await readFile(authority.caFile, 'utf8')
    const security = { ca, password: PASSWORD, ...authority.issue('/CN=kafka', { names: 'IP:127.0.0.1' }) }
    server = await startKafka(this, { security })
    for (const topic of ['telemetry', 'iot.cars', 'iot.vans', 'orders']) await server.createTopic(topic, 3)
  })

  beforeEach(async () => {
    node = await ConnectorNode.start('plant')
    await node.writeSecret('kafka.password', PASSWORD)
    await node.writeSecret('kafka-ca.crt', ca)
  })

  afterEach(() => node.stop())

  after(async () => {
    await (server as KafkaServer | undefined)?.close()
    await rm(directory, { recursive: true })
  })

  for (const [index, title] of ['Connectors: lake', 'Kafka: lake'].entries()) {
    it(`"${title}" stores every message of a burst once`, async () => {
      await start(title)
      const messages = numbered(`telemetry/${index}`, BURST, 10)
      await node.publish(messages)
      await node.until('lake', ({ sent }) => sent >= BURST)
      const records = (await recordsOf(server, 'telemetry')).filter(({ key }) =>
        key.startsWith(`telemetry/${index}`),
      )
      assert.equal(
        assertArrived(
          messages,
          records.map(({ value }) => String(value)),
        ),
        0,
      )
    })
  }

  it('"Mappings: fleet" stores a burst in the topic of its kind, keyed by device', async () => {
    await start('Mappings: fleet')
    for (const [index, kind] of ['cars', 'vans'].entries()) {
      const device = await mqtt.connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, { clientId: `${kind}-1` })
      const messages = numbered(`fleet/${kind}`, BURST, 10)
      await Promise.all(messages.map(({ topic, payload }) => device.publishAsync(topic, payload, { qos: 1 })))
      await device.endAsync()
      await node.until('fleet', ({ sent }) => sent >= (index + 1) * BURST)
      const records = await recordsOf(server, `iot.${kind}`)
      assert.equal(
        assertArrived(
          messages,
          records.map(({ value }) => String(value)),
        ),
        0,
      )
      assert.deepEqual(new Set(records.map(({ key }) => key)), new Set([`${kind}-1`]))
    }
  })

  it('"Kafka source: orders" publishes every record of a burst once', async () => {
    const received: string[] = []
    await node.node.subscribe('orders/door/+', ({ payload }) => void received.push(String(payload)))
    await start('Kafka source: orders')
    const producer = new Producer({
      clientId: 'test',
      bootstrapBrokers: [server.addresses.plain],
      serializers: stringSerializers,
    })
    const messages = numbered('door', BURST, 10)
    await producer
      .send({ messages: messages.map(({ topic: key, payload: value }) => ({ topic: 'orders', key, value })) })
      .finally(() => producer.close())
    await node.until('orders', () => received.length >= BURST)
    assert.equal(assertArrived(messages, received), 0)
  })
})
