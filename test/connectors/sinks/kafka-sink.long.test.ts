import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { KafkaServer } from '../../../bench/peers/kafka-server.ts'
import { Authority } from '../../support/authority.ts'
import { recordsOf, startKafka } from './kafka-records.ts'
import { awkward, message, sinkOpener } from './sink-harness.ts'

const PASSWORD = 'correct-horse'

describe('Kafka sink', function () {
  this.timeout(600_000)
  const open = sinkOpener()
  let server: KafkaServer
  let directory: string
  let files: Record<string, string>

  const connect = (topic: string, keys = {}, secrets = {}) =>
    open({ type: 'kafka', brokers: [server.addresses.plain], topic, ...keys }, { ...files, ...secrets })
  const withSasl = () => ({
    brokers: [server.addresses.sasl],
    username: 'sink',
    passwordFile: 'password',
    tls: { caFile: 'ca' },
  })

  before(async function () {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-kafka-sink-'))
    const authority = new Authority(directory, 'ca')
    const ca = await readFile(authority.caFile, 'utf8')
    const { cert, key } = authority.issue('/CN=sink')
    files = { ca, cert, key, password: PASSWORD }
    const security = { ca, password: PASSWORD, ...authority.issue('/CN=kafka', { names: 'IP:127.0.0.1' }) }
    server = await startKafka(this, { security })
    await server.createTopic('plain')
  })

  after(async () => {
    await (server as KafkaServer | undefined)?.close()
    await rm(directory, { recursive: true })
  })

  it('derives the topic and key, and rejects only the message whose topic is not listed', async () => {
    const keys = { topics: ['iot.cars', 'iot.vans'], key: '${clientId}' }
    await server.createTopic('iot.cars')
    await assert.rejects(connect('iot.${levels[1]}', keys), /no topic iot.vans/)
    await server.createTopic('iot.vans')
    const batch = ['cars', 'boats', 'vans', 'cars'].map((kind, at) =>
      message(`${at}`, { topic: `fleet/${kind}`, publisher: `device-${at}` }),
    )
    const error = 'cannot map a message: the Kafka topic iot.boats is not listed in topics'
    const sink = await connect('iot.${levels[1]}', keys)
    assert.deepEqual(await sink.send(batch), [
      'accepted',
      { outcome: 'reject', error },
      'accepted',
      'accepted',
    ])
    const keysOf = async (topic: string) => (await recordsOf(server, topic)).map(({ key }) => key)
    assert.deepEqual(await keysOf('iot.cars'), ['device-0', 'device-3'])
    assert.deepEqual(await keysOf('iot.vans'), ['device-2'])
  })

  it('preserves special characters and binary payloads, and prevents a user property from forging an mqtt.* header', async () => {
    await server.createTopic('fields')
    const empty = message('empty', { payload: Buffer.alloc(0), qos: 0 })
    assert.equal(await (await connect('fields')).send([awkward, empty]), 'accepted')
    const [timestamp, text] = [1_700_000_000_123n, Buffer.from(awkward.topic).toString('latin1')]
    assert.deepEqual(await recordsOf(server, 'fields'), [
      {
        key: awkward.topic,
        value: awkward.payload,
        timestamp,
        headers: [
          ['mqtt.id', 'awkward'],
          ['mqtt.qos', '2'],
          ['mqtt.retain', '1'],
          ['mqtt.client-id', 'NULL'],
          ['mqtt.content-type', text],
          ['mqtt.correlation-data', '\0\xff'],
          ['tag', text],
          ['tag', ''],
          ['mqtt.user.mqtt.client-id', 'forged'],
        ],
      },
      {
        key: 't',
        value: empty.payload,
        timestamp,
        headers: Object.entries({ 'mqtt.id': 'empty', 'mqtt.qos': '0' }),
      },
    ])
  })

  it('produces with gzip, snappy, lz4 and zstd compression', async () => {
    await server.createTopic('compressed')
    const all = ['gzip', 'snappy', 'lz4', 'zstd']
    for (const compression of all)
      await (await connect('compressed', { compression })).send([message(compression)])
    assert.deepEqual(
      (await recordsOf(server, 'compressed')).map(({ value }) => value.toString()),
      all,
    )
  })

  it('authenticates with each SASL mechanism over TLS, and with a client certificate', async () => {
    for (const keys of [
      ...['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512'].map(saslMechanism => ({ ...withSasl(), saslMechanism })),
      { brokers: [server.addresses.mtls], tls: { caFile: 'ca', certFile: 'cert', keyFile: 'key' } },
    ])
      assert.equal(await (await connect('plain', keys)).send([message('1')]), 'accepted')
  })

  it('reports the cause when it cannot open because of credentials, certificates or a missing topic', async () => {
    for (const saslMechanism of ['PLAIN', 'SCRAM-SHA-512'])
      await assert.rejects(
        connect('plain', { ...withSasl(), saslMechanism }, { password: 'hunter2' }),
        (error: Error) => {
          assert.match(error.message, /check username, passwordFile and saslMechanism$/)
          return !error.message.includes('hunter2')
        },
      )
    await assert.rejects(connect('plain', { ...withSasl(), tls: {} }), /certificate/)
    await assert.rejects(
      connect('plain', { tls: { certFile: 'cert', keyFile: 'password' } }),
      /cannot use tls.certFile/,
    )
    await assert.rejects(connect('absent'), { message: 'Kafka has no topic absent; create it' })
  })

  it('gives a record that is too old for the topic the current time, and keeps the original in a header', async () => {
    await server.createTopic('recent', 1, {
      configs: [{ name: 'message.timestamp.before.max.ms', value: '3600000' }],
    })
    const startMs = BigInt(Date.now())
    assert.equal(await (await connect('recent')).send([message('old')]), 'accepted')
    const [record] = await recordsOf(server, 'recent')
    assert.ok(record && record.timestamp >= startMs - 1000n)
    assert.equal(new Map(record.headers).get('mqtt.enqueued-ms'), '1700000000123')
  })

  it('rejects a message that is too large, and then sends the next', async () => {
    await server.createTopic('small')
    const sink = await connect('small')
    const result = await sink.send([message('large', { payload: Buffer.alloc(2_000_000) })])
    assert.partialDeepStrictEqual(result, [{ outcome: 'reject' }])
    assert.equal(await sink.send([message('next')]), 'accepted')
    assert.deepEqual(
      (await recordsOf(server, 'small')).map(({ value }) => value.toString()),
      ['next'],
    )
  })
})
