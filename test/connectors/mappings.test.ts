import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import type { IncomingHttpHeaders } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { PostgresServer } from '../../bench/peers/postgres-server.ts'
import { fromStoredConnector } from '../../core/queues/connector-queue.ts'
import { previewMapping } from '../../cli/commands/admin/connector-preview.ts'
import { connectorSchema } from '../../src/connectors/types/connector-types.ts'
import { Authority } from '../support/authority.ts'
import { ConnectorNode, numbered } from './connector-node.ts'
import { message, sinkOpener } from './sinks/sink-harness.ts'

const define = (keys: object) => connectorSchema.parse({ name: 'out', filters: ['#'], ...keys })
const kafka = { type: 'kafka', brokers: ['127.0.0.1:9092'], topic: 'iot' }
const postgres = { type: 'postgres', url: 'postgres://me@127.0.0.1/iot', table: 't' }
const http = { type: 'http', url: 'https://127.0.0.1/' }

describe('connector mappings', function () {
  this.timeout(120_000)
  const open = sinkOpener()
  let node: ConnectorNode
  let servers: [PostgresServer, PostgresServer]

  before(async () => {
    servers = await Promise.all([PostgresServer.start(), PostgresServer.start()])
    node = await ConnectorNode.start('plant')
  })

  after(async () => {
    await node.stop()
    await Promise.all(servers.map(server => server.close()))
  })

  it('are refused if they are invalid', () => {
    assert.throws(() => define({ ...kafka, topic: 'iot.${levels[1]}' }), /go together/)
    assert.throws(() => define({ ...kafka, where: 'user == "a"' }), /Unknown variable: user/)
    assert.throws(() => define({ ...postgres, columns: { 'a"b': '1' } }), /column names/)
    assert.throws(() => define({ ...http, headers: { a: 'b\r\nc: d' } }), /printable ASCII/)
    assert.throws(() => define({ ...http, headers: { 'Content-Length': '1' } }), /reserved/)
  })

  it('are read from the type under which releases up to 0.6.0 store them', () => {
    const definition = define({ ...kafka, key: 'k' })
    assert.deepEqual(fromStoredConnector({ ...definition, type: 'kafka+mapped' }), definition)
  })

  it('can be previewed', () => {
    const sink = define({ ...kafka, topic: 'iot.${levels[1]}', topics: ['iot.cars'], key: '${clientId}' })
    const preview = (topic: string) => previewMapping(sink, { topic, payload: 'p', clientId: 'c' })
    assert.deepEqual(preview('fleet/cars').record, { topic: 'iot.cars', key: 'c', payload: 'p' })
    assert.equal(preview('fleet/vans').reason, 'the Kafka topic iot.vans is not listed in topics')
  })

  it('fill typed PostgreSQL columns, and dead-letter only the unsuitable messages', async () => {
    const [server] = servers
    await server.query(
      'CREATE TABLE readings (id text PRIMARY KEY, time timestamptz, device text, celsius float8 NOT NULL, note text)',
    )
    await node.apply('readings', {
      type: 'postgres',
      filters: ['telemetry/#'],
      url: server.urlOf('admin'),
      table: 'readings',
      where: 'has(json.celsius)',
      columns: {
        id: '${id}',
        time: '${time}',
        device: '${levels[1]}',
        celsius: '${json.celsius}',
        note: '${json.?note}',
      },
    })
    const note = `'); DROP TABLE readings; --"\n\\`
    const bad = ['{"celsius":"hot"}', '{"celsius":null}', 'not JSON', '{"celsius":1,"note":"\\u0000"}']
    const payloads = ['{"celsius":1.5}', '{"skipped":1}', ...bad, JSON.stringify({ celsius: 2, note })]
    await node.publish(payloads.map(payload => ({ topic: 'telemetry/oven', payload })))
    const view = await node.until('readings', ({ messages, sent }) => sent >= 2 && messages === 0)
    assert.partialDeepStrictEqual(view, { sent: 2, rejected: bad.length, dropped: 0 })
    assert.deepEqual(await server.query('SELECT device, celsius, note FROM readings ORDER BY celsius'), [
      { device: 'oven', celsius: 1.5, note: null },
      { device: 'oven', celsius: 2, note },
    ])
  })

  it('deduplicate by the column that is mapped to id, even if the table is named like a built-in type', async () => {
    const [server] = servers
    await server.query('CREATE TABLE point (ref text PRIMARY KEY)')
    const sink = await open({
      type: 'postgres',
      url: server.urlOf('admin'),
      table: 'point',
      columns: { ref: '${id}' },
    })
    assert.equal(await sink.send([message('1')]), 'accepted')
    assert.equal(await sink.send([message('1'), message('2')]), 'accepted')
    assert.deepEqual(await server.query('SELECT ref FROM point ORDER BY ref'), [{ ref: '1' }, { ref: '2' }])
  })

  it('follow the PostgreSQL primary to another host without loss', async () => {
    for (const server of servers) await server.query('CREATE TABLE moved (body text)')
    const url = `postgres://admin@${servers.map(({ port }) => `127.0.0.1:${port}`).join()}/postgres`
    await node.apply('moved', {
      type: 'postgres',
      filters: ['moved/#'],
      url,
      table: 'moved',
      columns: { body: '${text}' },
    })
    const messages = numbered('moved', 20, 1)
    await node.publish(messages.slice(0, 10))
    await node.until('moved', ({ sent }) => sent === 10)
    await servers[0].query('ALTER SYSTEM SET default_transaction_read_only = on')
    await servers[0].query('SELECT pg_reload_conf()')
    const readOnly = "SELECT 1 WHERE current_setting('transaction_read_only') = 'on'"
    await node.until('moved', async () => (await servers[0].query(readOnly)).length > 0)
    await node.publish(messages.slice(10))
    await node.until('moved', ({ sent }) => sent === 20)
    const rows = messages.map(({ payload }) => ({ body: payload }))
    assert.deepEqual(await servers[0].query('SELECT body FROM moved'), rows.slice(0, 10))
    assert.deepEqual(await servers[1].query('SELECT body FROM moved'), rows.slice(10))
  })

  it('reshape the messages of a bridge, but not its deletions', async () => {
    const received: string[] = []
    await node.node.subscribe('far/#', ({ payload }) => void received.push(String(payload)))
    await node.apply('bridge', {
      type: 'mqtt',
      urls: [`mqtt://127.0.0.1:${node.mqttPort}`],
      topics: [{ filter: 'near/#', remotePrefix: 'far/' }],
      where: 'json.n > 1',
      payload: { doubled: '${json.n * 2.0}' },
    })
    await node.until('bridge', ({ state }) => state === 'connected')
    for (const payload of ['{"n":1}', '{"n":2}', ''])
      await node.node.publish({ topic: 'near/a', payload, qos: 1, retain: true })
    await node.until('bridge', () => received.includes(''))
    assert.deepEqual([...new Set(received)], ['{"doubled":4}', ''])
  })

  it('post line protocol with headers over mTLS, and reject a line break', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-mappings-'))
    const authority = new Authority(directory, 'ca')
    const ca = await readFile(authority.caFile, 'utf8')
    const requests: { headers: IncomingHttpHeaders; body: string }[] = []
    const tls = { ...authority.issue('/CN=influx', { names: 'IP:127.0.0.1' }), ca, requestCert: true }
    const server = createServer(tls, (request, response) => {
      void text(request).then(body => {
        requests.push({ headers: request.headers, body })
        response.writeHead(requests.length === 1 ? 204 : 400).end()
      })
    })
    try {
      await once(server.listen(0, '127.0.0.1'), 'listening')
      const { cert, key } = authority.issue('/CN=sink')
      const sink = await open(
        {
          type: 'http',
          url: `https://127.0.0.1:${(server.address() as AddressInfo).port}/`,
          format: 'lines',
          payload: 'oven,device=${lpTag(levels[1])} celsius=${double(json.celsius)} ${now}',
          headers: { 'X-Site': 'a' },
          headerFiles: { 'X-Key': 'token' },
          tls: { caFile: 'ca', certFile: 'cert', keyFile: 'key' },
        },
        { ca, cert, key, token: 'secret' },
      )
      const batch = ['t/a b', 't/a\nb', 't/c'].map(topic =>
        message(topic, { topic, payload: Buffer.from('{"celsius":1}') }),
      )
      const rejection = { outcome: 'reject', error: 'cannot map a message: the line contains a line break' }
      assert.deepEqual(await sink.send(batch), ['accepted', rejection, 'accepted'])
      assert.partialDeepStrictEqual(requests[0], {
        headers: { 'x-site': 'a', 'x-key': 'secret', 'content-type': 'text/plain; charset=utf-8' },
        body: 'oven,device=a\\ b celsius=1 1700000000123\noven,device=c celsius=1 1700000000123\n',
      })
      assert.partialDeepStrictEqual(await sink.send(batch.slice(2)), { outcome: 'suspect' })
    } finally {
      server.close()
      await rm(directory, { recursive: true })
    }
  })
})
