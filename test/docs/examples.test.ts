/** Runs the examples as the pages have them. Only the addresses of servers are replaced. */
import assert from 'node:assert/strict'
import { createHmac } from 'node:crypto'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { createServer } from 'node:https'
import { connect, type AddressInfo, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { text } from 'node:stream/consumers'
import { createServer as createTlsServer } from 'node:tls'
import mqtt, { type IPublishPacket } from 'mqtt'
import { parse } from 'yaml'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { PostgresServer } from '../../bench/peers/postgres-server.ts'
import { configSchema } from '../../src/config/schema.ts'
import { runCli } from '../cli/run-cli.ts'
import { assertArrived, ConnectorNode, numbered } from '../connectors/connector-node.ts'
import { Authority, type Issued } from '../support/authority.ts'
import { InfluxServer } from '../support/influx-server.ts'
import { Mosquitto } from '../support/mosquitto.ts'
import { EXAMPLES, KAFKA_EXAMPLES, type Example } from './page-examples.ts'
import { adminFetch } from '../support/admin-fetch.ts'

const BURST = 200
const TEMPERATURES = [...Array(BURST).keys()]
const READINGS = TEMPERATURES.map(celsius => ({
  topic: 'telemetry/oven',
  payload: JSON.stringify({ celsius }),
}))
/** Stands for the public CA of a hosted service. */
const TRUST = { caFile: 'ca.crt' }

describe('the examples of rules, expressions and connectors', function () {
  this.timeout(240_000)
  const tested: string[] = []
  const cleanups: (() => unknown)[] = []
  let directory: string
  let authority: Authority
  let certificate: Issued
  let postgres: PostgresServer
  let node: ConnectorNode

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-examples-'))
    authority = new Authority(directory, 'ca')
    certificate = authority.issue('/CN=server', { names: 'IP:127.0.0.1' })
    postgres = await PostgresServer.start(certificate)
  })
  beforeEach(async () => (node = await startNode('plant')))
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
  })
  after(async () => {
    await postgres.close()
    await rm(directory, { recursive: true })
  })

  function example(titles: string[], run: (...examples: Example[]) => Promise<void>): void {
    tested.push(...titles)
    const find = (title: string) =>
      EXAMPLES.find(one => one.title === title) ?? assert.fail(`no example ${title}`)
    it(titles.join(', '), () => run(...titles.map(find)))
  }

  async function startNode(cluster: string, acl?: string): Promise<ConnectorNode> {
    const started = await ConnectorNode.start(cluster, acl)
    cleanups.push(() => started.stop())
    for (const file of ['ca.crt', 'db-ca.crt'])
      await started.writeSecret(file, await readFile(authority.caFile, 'utf8'))
    return started
  }

  async function listen(server: Server): Promise<string> {
    await once(server.listen(0, '127.0.0.1'), 'listening')
    cleanups.push(() => server.close())
    return `127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  /** Starts an HTTPS server, and returns the example's URL with that server's address. `handle` returns the status. */
  async function serve(
    { connector }: Example,
    handle: (request: IncomingMessage, body: string) => Promise<number>,
  ): Promise<string> {
    const server = createServer(certificate, (request, response) => {
      void text(request).then(async body => response.writeHead(await handle(request, body)).end())
    })
    return Object.assign(new URL(String(connector!['url'])), { host: await listen(server) }).href
  }

  /** Connects a client. `next` waits for that many messages within `filter`. */
  async function clientOf(port: number, clientId: string, filter?: string) {
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${port}`, { clientId, protocolVersion: 5 })
    cleanups.push(() => client.endAsync(true))
    const packets: IPublishPacket[] = []
    client.on('message', (_topic, _payload, packet) => packets.push(packet))
    if (filter !== undefined) await client.subscribeAsync(filter, { qos: 1 })
    return {
      publish: (
        messages: readonly { topic: string; payload: string }[],
        options: mqtt.IClientPublishOptions = {},
      ) =>
        Promise.all(
          messages.map(({ topic, payload }) => client.publishAsync(topic, payload, { qos: 1, ...options })),
        ),
      async next(count: number): Promise<string[]> {
        while (packets.length < count) await new Promise(resolve => client.once('message', resolve))
        return packets.splice(0, count).map(({ payload }) => String(payload))
      },
    }
  }

  async function apply({ connector }: Example, changes: object): Promise<void> {
    await node.apply(connector!.name, { ...connector, ...changes })
    const view = await node.until(
      connector!.name,
      ({ state }) => state === 'connected' || state === 'failing',
    )
    assert.equal(view.lastError, null)
  }

  async function sendBurst({ connector }: Example, options?: mqtt.IClientPublishOptions): Promise<void> {
    await (await clientOf(node.mqttPort, 'oven-7')).publish(READINGS, options)
    const view = await node.until(
      connector!.name,
      ({ sent, rejected, failures }) => sent + rejected >= BURST || failures > 0,
    )
    assert.partialDeepStrictEqual(view, { sent: BURST, lastError: null })
  }

  async function applyRules(rules: object[]): Promise<void> {
    const body = JSON.stringify({
      rules: rules.map((rule, at) => ({ name: `r${at}`, filters: ['in/#'], ...rule })),
    })
    const headers = { 'content-type': 'application/json' }
    const response = await adminFetch(`${node.node.adminUrl}/api/v1/rules`, { method: 'PUT', headers, body })
    assert.ok(response.ok, await response.text())
  }

  /** Asserts that each message of a burst gives the results of all templates. */
  async function assertRendered(payload: string, templates: unknown[], results: unknown[]): Promise<void> {
    await applyRules(templates.map(template => ({ republish: { topic: 'out', payload: template } })))
    const reader = await clientOf(node.mqttPort, 'reader', 'out')
    await node.publish(READINGS.map(() => ({ topic: 'in/7', payload })))
    assert.deepEqual(
      await reader.next(BURST * results.length),
      READINGS.flatMap(() => results),
    )
  }

  it('all have a test', () => {
    assert.deepEqual(EXAMPLES.map(({ title }) => title).sort(), [...tested, ...KAFKA_EXAMPLES].sort())
  })

  example(['Sparkplug birth certificates: yaml'], async ({ text }) => {
    node = await startNode('edge', 'pattern readwrite #\npattern read $sparkplug/certificates/#')
    await applyRules((parse(text) as { rules: object[] }).rules)
    await node.publish([{ topic: 'spBv1.0/plant/NBIRTH/edge', payload: 'birth' }])
    const host = await clientOf(node.mqttPort, 'host', '$sparkplug/certificates/#')
    assert.deepEqual(await host.next(1), ['birth'])
  })

  example(['Rules: yaml', 'Rules: shell'], async (rules, commands) => {
    const file = join(directory, 'rules.yaml')
    await writeFile(file, rules.text)
    for (const line of commands.text.split('\n')) {
      const words = line
        .replaceAll("'", '')
        .split(' ')
        .slice(1)
        .map(word => (word === 'rules.yaml' ? file : word))
      const { code, stdout, stderr } = await runCli([...words, '--admin', node.node.adminUrl])
      assert.equal(code, 0, stderr)
      assert.match(stdout, /copied to alerts\/7|^revision 1/)
    }
    const telemetry = await clientOf(node.mqttPort, 'reader', 'telemetry/7')
    const alerts = await clientOf(node.mqttPort, 'pager', 'alerts/7')
    const oven = await clientOf(node.mqttPort, 'oven')
    await assert.rejects(oven.publish([{ topic: 'telemetry/7', payload: '{}' }]), { code: 0x99 })
    await assert.rejects(oven.publish([{ topic: 'cmd/7', payload: 'on' }], { retain: true }), { code: 0x87 })
    await oven.publish(
      [{ payload: '{"celsius":-300}' }, ...READINGS].map(({ payload }) => ({ topic: 'old/7/temp', payload })),
    )
    assertArrived(READINGS, await telemetry.next(BURST))
    const hot = TEMPERATURES.slice(81).map(celsius => JSON.stringify({ device: 'oven', celsius }))
    assert.deepEqual(await alerts.next(hot.length), hot)
  })

  example(['Expressions and templates: text'], async conditions => {
    await applyRules(
      conditions.text
        .split('\n')
        .map((where, at) => ({ where, republish: { topic: 'out', payload: `${at}` } })),
    )
    const client = await clientOf(node.mqttPort, 'oven', 'out')
    for (const topic of ['in/fridge', 'in/oven7'])
      await client.publish(READINGS.map(({ payload }) => ({ topic, payload })))
    await client.publish([{ topic: 'in/a', payload: '{"alarm":1}' }])
    await client.publish([{ topic: 'in/a', payload: '{}' }], {
      properties: { userProperties: { priority: 'high' } },
    })
    const expected = [...TEMPERATURES.slice(81).map(() => '0'), '1', '1']
    assert.deepEqual(await client.next(expected.length), expected)
  })

  for (const title of ['Numbers: text', 'Times: text'])
    example([title], async ({ text, introduction }) => {
      const lines = text.split('\n').map(line => line.split(/ +→ /))
      await assertRendered(
        introduction.split('`')[1]!,
        lines.map(([template]) => template),
        lines.map(([, result]) => result),
      )
    })

  example(['Templates: text'], async ({ text }) => {
    const [definition = '', ...results] = text.split('\n')
    await assertRendered('{"celsius":180}', [(parse(definition) as { payload: object }).payload], results)
  })

  example(['Mappings: readings'], async sink => {
    await postgres.query(
      'CREATE TABLE readings (id text PRIMARY KEY, time timestamptz, device text, celsius float8)',
    )
    await apply(sink, { url: postgres.urlOf('admin') })
    await node.publish([{ topic: 'telemetry/oven', payload: '{}' }])
    await sendBurst(sink)
    const rows = await postgres.query('SELECT device, celsius FROM readings ORDER BY celsius')
    assert.deepEqual(
      rows,
      TEMPERATURES.map(celsius => ({ device: 'oven', celsius })),
    )
  })

  example(['Mappings: influx'], async sink => {
    const influx = await InfluxServer.start()
    cleanups.push(() => influx.close())
    // Debian's InfluxDB has only the 1.x API, which takes the same body.
    const url = await serve(sink, async (request, body) => {
      const { pathname, searchParams } = new URL(request.url!, influx.url)
      if (pathname !== '/api/v2/write' || request.headers.authorization !== 'Token secret') return 401
      const query = `db=${searchParams.get('bucket')!}&precision=${searchParams.get('precision')!.replace('us', 'u')}`
      return (await fetch(`${influx.url}/write?${query}`, { method: 'POST', body })).status
    })
    await node.writeSecret('influx.token', 'Token secret')
    await apply(sink, { url, tls: TRUST })
    await sendBurst(sink)
    const points = await influx.query("SELECT celsius FROM oven WHERE device = 'oven' AND time > now() - 1d")
    assert.deepEqual(
      points.map(([, celsius]) => Number(celsius)),
      TEMPERATURES,
    )
  })

  example(['PostgreSQL: history', 'PostgreSQL: sql'], async (sink, sql) => {
    const [setup = '', select = ''] = sql.text.split('\n\n')
    await postgres.query(`CREATE USER grapevine PASSWORD 'secret'; ${setup}`)
    await node.writeSecret('postgres.password', 'secret')
    await apply(sink, { url: postgres.urlOf('grapevine') })
    await sendBurst(sink)
    assert.deepEqual(
      (await postgres.query(select)).map(row => Number(Object.values(row)[1])),
      TEMPERATURES,
    )
  })

  example(['One request per message: alarms'], async sink => {
    const bodies: string[] = []
    const url = await serve(sink, async (_, body) => {
      bodies.push(body)
      return 204
    })
    await apply(sink, { url, tls: TRUST })
    const test = await runCli(['connectors', 'test', 'alarms', '--admin', node.node.adminUrl])
    assert.equal(test.code, 0, test.stderr)
    await (await clientOf(node.mqttPort, 'oven-7')).publish([{ topic: 'alarms/7', payload: '{"level":2}' }])
    await node.until('alarms', ({ sent }) => sent === 1)
    assert.deepEqual(bodies, ['{"device":"oven-7","topic":"alarms/7","alarm":{"level":2}}'])
  })

  example(['HTTP: ingest', 'HTTP: json'], async (sink, request) => {
    type Envelope = { messages: { id: string; atMs: number; payload: string }[] }
    const stored: Envelope[] = []
    const url = await serve(sink, async ({ headers }, body) => {
      const signed = [headers['webhook-id'], headers['webhook-timestamp'], body].join('.')
      const signature = `v1,${createHmac('sha256', 'ingest.key').update(signed).digest('base64')}`
      const expected = {
        'webhook-signature': signature,
        authorization: 'ingest.token',
        'x-api-key': 'ingest.api-key',
        'x-site': 'plant-1',
      }
      if (Object.entries(expected).some(([name, value]) => headers[name] !== value)) return 401
      const envelope = JSON.parse(body) as Envelope
      stored.push(...envelope.messages.map(message => ({ ...envelope, messages: [message] })))
      return 204
    })
    for (const file of ['ingest.key', 'ingest.token', 'ingest.api-key']) await node.writeSecret(file, file)
    await apply(sink, { url })
    await sendBurst(sink, { properties: { contentType: 'application/json', userProperties: { line: '2' } } })
    assert.equal(
      assertArrived(
        READINGS,
        stored.map(({ messages }) => messages[0]!.payload),
      ),
      0,
    )
    const documented = JSON.parse(request.text) as Envelope
    const { id, atMs } = stored[180]!.messages[0]!
    assert.deepEqual(stored[180], { ...documented, messages: [{ ...documented.messages[0], id, atMs }] })
  })

  example(['MQTT bridges: aws'], async bridge => {
    const [port = 0] = await freePorts(1)
    const remote = await Mosquitto.start([
      'max_inflight_messages 0',
      `listener ${port} 127.0.0.1`,
      `cafile ${authority.caFile}`,
      `certfile ${certificate.certFile}`,
      `keyfile ${certificate.keyFile}`,
      'require_certificate true',
    ])
    cleanups.push(() => remote.close())
    const { cert, key } = authority.issue('/CN=plant-7')
    await node.writeSecret('aws.crt', cert)
    await node.writeSecret('aws.key', key)
    const cloud = await clientOf(remote.port, 'cloud', 'plant7/telemetry/oven')
    const device = await clientOf(node.mqttPort, 'device', 'commands/#')
    await apply(bridge, {
      urls: [`mqtts://127.0.0.1:${port}`],
      tls: { ...(bridge.connector!['tls'] as object), ...TRUST },
    })
    await sendBurst(bridge)
    assertArrived(READINGS, await cloud.next(BURST))
    const commands = numbered('commands', BURST, 4)
    await cloud.publish(commands)
    assertArrived(commands, await device.next(BURST))
  })

  example(['Cluster links: us'], async ({ text }) => {
    const reverse = text.replace(/\b(eu|us)\b/g, name => (name === 'eu' ? 'us' : 'eu'))
    const regions = await Promise.all(
      [text, reverse].map(async yaml => {
        const config = configSchema.parse(parse(yaml))
        const { cluster } = config.node
        const broker = await startNode(cluster)
        const balancer = createTlsServer(certificate, socket =>
          pipeline(socket, connect(broker.mqttPort, '127.0.0.1'), socket, () => {}),
        )
        const reader = await clientOf(broker.mqttPort, 'reader', `fleet/${cluster}/#`)
        return { broker, reader, link: config.connectors[0]!, url: `mqtts://${await listen(balancer)}` }
      }),
    )
    for (const [at, { broker, link }] of regions.entries()) {
      await broker.writeSecret(`${link.name}.password`, 'secret')
      await broker.apply(link.name, { ...link, urls: [regions[1 - at]!.url], tls: TRUST })
    }
    for (const [at, { broker, link }] of regions.entries()) {
      await broker.until(link.name, ({ state }) => state === 'connected')
      const messages = numbered(`fleet/${link.name}`, BURST, 16)
      await broker.publish(messages)
      assertArrived(messages, await regions[1 - at]!.reader.next(BURST))
    }
  })
})
