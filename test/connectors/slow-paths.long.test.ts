import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { Producer, stringSerializers } from '@platformatic/kafka'
import mqtt from 'mqtt'
import { createAuthority, issueCertificate } from '../../src/managed-etcd/certificate-authority.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { WebhookCaller } from '../../src/webhooks/webhook-caller.ts'
import type { Target } from '../contract/destination-contract.ts'
import { FaultProxy } from '../support/fault-proxy.ts'
import { Mosquitto } from '../support/mosquitto.ts'
import { ConnectorNode } from './connector-node.ts'
import { startHttpDestinations } from './sinks/http-destinations.ts'
import { startKafkaDestinations } from './sinks/kafka-destinations.ts'
import { startPostgresDestinations } from './sinks/postgres-destinations.ts'

const timeoutMs = 6000
const BYTES_PER_SECOND = 70_000
/** Takes more than twice the timeout, and fits into the kernel's send buffer. */
const LARGE = 'x'.repeat(900_000)

describe('a transfer that takes longer than the timeout', function () {
  this.timeout(600_000)
  let source: ConnectorNode
  let cleanups: (() => unknown)[]

  beforeEach(async () => {
    source = await ConnectorNode.start('source')
    cleanups = []
  })

  afterEach(async () => {
    await source.stop()
    for (const cleanup of cleanups.reverse()) await cleanup()
  })

  function closing<Closable extends { close(): unknown }>(closable: Closable): Closable {
    cleanups.push(() => closable.close())
    return closable
  }

  async function connect(keys: object): Promise<number> {
    await source.apply('slow', { ...keys, timeoutMs })
    return (await source.until('slow', ({ state }) => state === 'connected')).failures
  }

  async function assertUploads({ keys, proxy }: Pick<Target, 'keys' | 'proxy'>): Promise<void> {
    const failures = await connect(keys)
    proxy.bytesPerSecond.up = BYTES_PER_SECOND
    await source.publish([LARGE, 'small'].map(payload => ({ topic: 'slow/a', payload })))
    const view = await source.until('slow', view => view.sent === 2 || view.failures > failures)
    assert.deepEqual([view.sent, view.failures], [2, failures], view.lastError?.text)
  }

  async function mosquittoBehindProxy(direction: string) {
    const { port } = closing(await Mosquitto.start([]))
    const proxy = closing(await FaultProxy.start(port))
    const [urls, topics] = [[`mqtt://127.0.0.1:${proxy.port}`], [{ filter: 'slow/#', direction }]]
    return { port, proxy, keys: { type: 'mqtt', urls, topics } }
  }

  it('reaches a remote broker, although pings wait behind it', async () => {
    const { keys, proxy } = await mosquittoBehindProxy('out')
    await assertUploads({ keys: { ...keys, keepAlive: 4 }, proxy })
  })

  it('arrives from a remote broker, although it delays a PUBACK', async () => {
    const { keys, proxy, port } = await mosquittoBehindProxy('both')
    await connect(keys)
    proxy.bytesPerSecond.down = BYTES_PER_SECOND
    const remote = await mqtt.connectAsync(`mqtt://127.0.0.1:${port}`)
    await remote.publishAsync('slow/down', LARGE, { qos: 1 })
    await remote.endAsync()
    await source.publish([{ topic: 'slow/up', payload: 'small' }])
    const view = await source.until('slow', ({ sent, failures }) => sent + failures > 0)
    assert.equal(view.failures, 0, view.lastError?.text)
  })

  it('reaches an HTTP receiver', async () => {
    await assertUploads(await closing(await startHttpDestinations()).create('slow'))
  })

  it('reaches PostgreSQL', async () => {
    await assertUploads(await closing(await startPostgresDestinations()).create('slow'))
  })

  it('reaches Kafka, and arrives from it', async function () {
    const destinations = closing(await startKafkaDestinations(this))
    const { keys, proxy } = await destinations.create('slow')
    const { server } = destinations
    await server.createTopic('large', 1)
    await assertUploads({ keys: { ...keys, topic: 'large', compression: 'none' }, proxy })

    const options = { clientId: 'test', bootstrapBrokers: [server.addresses.plain] }
    const producer = closing(new Producer({ ...options, serializers: stringSerializers }))
    await server.createTopic('inbound', 1)
    await producer.send({ messages: [{ topic: 'inbound', key: 'in', value: LARGE }] })
    proxy.bytesPerSecond.down = BYTES_PER_SECOND
    const sizes: number[] = []
    await source.node.subscribe('in', ({ payload }) => void sizes.push(payload.length))
    const brokers = [`127.0.0.1:${proxy.port}`]
    const reading = {
      type: 'kafka-source',
      brokers,
      topics: ['inbound'],
      mqttTopic: '${key}',
      start: 'earliest',
    }
    await source.apply('in', { ...reading, timeoutMs, deadLetters: undefined })
    await source.until('in', () => sizes.length > 0)
    assert.deepEqual(sizes, [LARGE.length])
  })

  it("reaches a webhook's receiver over TLS", async () => {
    const authority = createAuthority('test', Date.now())
    const subject = { subject: 'server', hosts: ['127.0.0.1'], isClient: false }
    const server = createServer(issueCertificate(authority, subject, Date.now()), (request, response) =>
      request.resume().on('end', () => response.end()),
    )
    await once(closing(server).listen(0, '127.0.0.1'), 'listening')
    const proxy = closing(await FaultProxy.start((server.address() as AddressInfo).port))
    proxy.bytesPerSecond.up = BYTES_PER_SECOND
    const caller = closing(new WebhookCaller(`https://127.0.0.1:${proxy.port}/`, new SystemClock()))
    caller.trust(authority.cert)
    assert.equal((await caller.post(Buffer.from(LARGE), {})).status, 200)
  })
})
