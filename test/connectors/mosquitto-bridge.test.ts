import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { copyFile, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt, { type IPublishPacket, type MqttClient } from 'mqtt'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { configSchema, type NodeConfigInput } from '../../src/config/schema.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { convertText } from '../config/mosquitto/conversion.ts'
import { Authority } from '../support/authority.ts'
import { Mosquitto } from '../support/mosquitto.ts'
import { RawClient } from '../support/raw-client.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { polling } from '../support/polling.ts'

interface Observer {
  readonly client: MqttClient
  readonly packets: IPublishPacket[]
  /** Returns the received messages, each formatted as `topic=payload`. */
  received(): string[]
}

describe('a bridge to Mosquitto', function () {
  this.timeout(60_000)

  let directory: string
  let cleanups: (() => Promise<unknown>)[]

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-bridge-'))
    cleanups = [() => rm(directory, { recursive: true, force: true })]
  })

  afterEach(async () => {
    for (const cleanup of cleanups.reverse()) await cleanup()
  })

  async function startMosquitto(lines: readonly string[] = []): Promise<Mosquitto> {
    const broker = await Mosquitto.start(lines)
    cleanups.push(() => broker.close())
    return broker
  }

  async function startNode(connectors: unknown) {
    const config = configSchema.parse({
      node: { id: 'plant', dataDir: join(directory, 'data'), secretsDir: directory },
      mqtt: { host: '127.0.0.1', port: 0 },
      mesh: { host: '127.0.0.1', port: 0 },
      admin: { port: 0 },
      auth: { anonymous: true },
      connectors: connectors as NodeConfigInput['connectors'],
    })
    const node = await createNode(config, { logger: silentLogger })
    cleanups.push(() => node.stop())
    await node.whenReady()
    const untilConnector = (name: string, pattern: RegExp): Promise<void> =>
      until(async () =>
        pattern.test(await (await fetch(`${node.adminUrl}/api/v1/connectors/${name}`)).text()),
      )
    return { node, untilConnector }
  }

  async function observe(address: string, filter: string): Promise<Observer> {
    const client = await mqtt.connectAsync(`mqtt://${address}`, { protocolVersion: 5, reconnectPeriod: 0 })
    cleanups.push(() => client.endAsync(true))
    const packets: IPublishPacket[] = []
    client.on('message', (_topic, _payload, packet) => packets.push(packet))
    await client.subscribeAsync(filter, { qos: 1, rap: true })
    return {
      client,
      packets,
      received: () => packets.map(({ topic, payload }) => `${topic}=${String(payload)}`),
    }
  }

  for (const version of ['mqttv50', 'mqttv311'])
    it(`maps topics in both directions without echoes when converted from a mosquitto.conf with ${version}`, async () => {
      const { port } = await startMosquitto()
      const conf = `connection up\naddress 127.0.0.1:${port}\nbridge_protocol_version ${version}\ntopic # both 1 site/ plant7/`
      const { node, untilConnector } = await startNode((await convertText(conf)).values.get('connectors'))
      const [local, remote] = [await observe(node.mqttAddress, '#'), await observe(`127.0.0.1:${port}`, '#')]
      await untilConnector('up', /"state":"connected"/)
      const binary = Buffer.from([0, 0xff, 0x22, 0xc3])
      const properties = { userProperties: { unit: 'K' }, messageExpiryInterval: 600 }
      await local.client.publishAsync('site/a', binary, { qos: 1, retain: true, properties })
      await until(() => remote.packets.length > 0)
      await remote.client.publishAsync('plant7/b', '1', { qos: 2, retain: true })
      await until(() => local.packets.length > 1)
      // Any echo would arrive before this end marker.
      await local.client.publishAsync('site/end', '', { qos: 1 })
      await until(() => remote.received().includes('plant7/end='))

      const summary = ({ packets }: Observer) => packets.map(({ topic, retain }) => `${topic} ${retain}`)
      await until(() => local.received().includes('site/end='))
      assert.deepEqual(summary(local), ['site/a true', 'site/b true', 'site/end false'])
      assert.deepEqual(summary(remote), ['plant7/a true', 'plant7/b true', 'plant7/end false'])
      const [first] = remote.packets
      assert.deepEqual(first?.payload, binary)
      assert.equal(first.properties?.userProperties?.['unit'], version === 'mqttv50' ? 'K' : undefined)
      assert.equal((first.properties?.messageExpiryInterval ?? 0) > 500, version === 'mqttv50')
    })

  it('uses mTLS and a password, and keeps its backlog until the password is right', async () => {
    const authority = new Authority(directory, 'ca')
    const [server, own] = [
      authority.issue('/CN=server', { names: 'DNS:broker.test' }),
      authority.issue('/CN=plant'),
    ]
    await copyFile(authority.caFile, join(directory, 'ca.pem'))
    await writeFile(join(directory, 'cert.pem'), own.cert)
    await writeFile(join(directory, 'key.pem'), own.key)
    await writeFile(join(directory, 'password'), 'wrong\n')
    execFileSync('mosquitto_passwd', ['-c', '-b', join(directory, 'users'), 'plant', 'right'])
    const [tlsPort = 0] = await freePorts(1)
    const { port } = await startMosquitto([
      `password_file ${join(directory, 'users')}`,
      `listener ${tlsPort} 127.0.0.1`,
      'require_certificate true',
      `cafile ${authority.caFile}`,
      `certfile ${server.certFile}`,
      `keyfile ${server.keyFile}`,
    ])
    const tls = { caFile: 'ca.pem', certFile: 'cert.pem', keyFile: 'key.pem' }
    const bridge = {
      type: 'mqtt',
      urls: [`mqtts://127.0.0.1:${tlsPort}`],
      topics: [{ filter: '#' }],
      username: 'plant',
      passwordFile: 'password',
    }
    const { node, untilConnector } = await startNode([
      { ...bridge, name: 'up', tls: { ...tls, serverName: 'broker.test' } },
      { ...bridge, name: 'misnamed', tls: { ...tls, serverName: 'other.test' } },
    ])
    const remote = await observe(`127.0.0.1:${port}`, '#')
    await untilConnector('misnamed', /does not match certificate/)
    await untilConnector('up', /refused the connection with 0x87 Not authorized/)
    await node.publish({ topic: 'a', payload: '1', qos: 1 })
    await writeFile(join(directory, 'password'), 'right\n')
    await until(() => remote.received().includes('a=1'))
  })

  it('says in a failed test that the test has its own client id', async () => {
    const [port = 0] = await freePorts(1)
    const settings = [`listener ${port} 127.0.0.1`, 'allow_anonymous true', 'clientid_prefixes mqttjs']
    await startMosquitto(settings)
    const { node } = await startNode([])
    const definition = {
      type: 'mqtt',
      urls: [`mqtt://127.0.0.1:${port}`],
      clientId: 'plant',
      topics: [{ filter: 'a' }],
    }
    const response = await fetch(`${node.adminUrl}/api/v1/connectors/up/test`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ definition }),
    })
    assert.match(await response.text(), /the test uses the client id plant-test/)
  })

  it('restores the values that Mosquitto has lost, and those that it has rolled back', async () => {
    const broker = await startMosquitto()
    const topics = [{ filter: 'state/#', direction: 'both' }]
    const { node } = await startNode([
      { name: 'up', type: 'mqtt', urls: [`mqtt://127.0.0.1:${broker.port}`], topics },
    ])
    const untilRemote = async (...expected: string[]): Promise<void> => {
      const remote = await observe(`127.0.0.1:${broker.port}`, '#')
      remote.client.on('error', () => undefined) // Mosquitto is killed later.
      await until(() => expected.every(text => remote.received().includes(text)))
    }
    await node.publish({ topic: 'state/a', payload: 'old', qos: 1, retain: true })
    await untilRemote('state/a=old')
    await broker.stop() // saves the snapshot
    await broker.restart()
    for (const topic of ['state/a', 'state/b'])
      await node.publish({ topic, payload: 'new', qos: 1, retain: true })
    await untilRemote('state/a=new', 'state/b=new')
    const local = await observe(node.mqttAddress, 'state/#')
    await broker.kill()
    await broker.restart()
    await untilRemote('state/a=new', 'state/b=new')
    assert.ok(!local.received().includes('state/a=old'))
  })

  for (const [protocolVersion, change] of [
    ['5', 'updated'],
    ['3.1.1', 'deleted and created again'],
  ])
    it(`unsubscribes from a removed topic and keeps its session when it is ${change} (MQTT ${protocolVersion})`, async () => {
      const broker = await startMosquitto(['log_dest topic', 'log_type unsubscribe'])
      const address = `127.0.0.1:${broker.port}`
      const bridge = (...filters: string[]) => ({
        name: 'up',
        type: 'mqtt',
        urls: [`mqtt://${address}`],
        protocolVersion,
        topics: filters.map(filter => ({ filter, direction: 'in', remotePrefix: 'site/' })),
      })
      const { node, untilConnector } = await startNode([bridge('kept', 'restored', 'removed/#')])
      const url = `${node.adminUrl}/api/v1/connectors/up`
      const apply = async (definition: object): Promise<void> => {
        const headers = { 'content-type': 'application/json' }
        const response = await fetch(url, { method: 'PUT', headers, body: JSON.stringify({ definition }) })
        assert.ok(response.ok, await response.text())
      }
      await untilConnector('up', /"state":"connected"/)
      const local = await observe(node.mqttAddress, '#')
      const remote = await observe(address, '$SYS/broker/log/M/unsubscribe')

      if (change !== 'updated') assert.ok((await fetch(url, { method: 'DELETE' })).ok)
      // The definition that removes the topics never connects, so the next one must still know of them.
      await apply({ ...bridge('kept'), username: 'plant', passwordFile: 'missing' })
      await remote.client.publishAsync('site/kept', 'buffered', { qos: 1 })
      await apply(bridge('kept', 'restored'))
      await until(() => remote.received().some(line => line.endsWith(' site/removed/#')))

      for (const topic of ['site/removed/a', 'site/restored'])
        await remote.client.publishAsync(topic, 'new', { qos: 1 })
      await until(() => local.received().includes('restored=new'))
      assert.deepEqual(local.received(), ['kept=buffered', 'restored=new'])
      assert.match(await (await fetch(url)).text(), /"importsDropped":0/)
    })

  it('receives the messages that Mosquitto buffered while the cluster was down', async () => {
    const { port } = await startMosquitto()
    const topics = [{ filter: 'in/#', direction: 'in' }]
    const first = await startNode([{ name: 'up', type: 'mqtt', urls: [`mqtt://127.0.0.1:${port}`], topics }])
    await first.untilConnector('up', /"state":"connected"/)
    // The subscriber's session is persistent, because the bridge may import the message before the subscriber reconnects.
    const resume = async (address: string): Promise<RawClient> => {
      const client = await RawClient.open(Number(address.split(':').at(-1)), 4)
      cleanups.push(() => client.drop())
      await client.connect({ clientId: 'local', clean: false })
      return client
    }
    await (await resume(first.node.mqttAddress)).subscribe('in/#', { qos: 1 })
    await first.node.stop()
    const remote = await observe(`127.0.0.1:${port}`, 'none')
    await remote.client.publishAsync('in/a', 'buffered', { qos: 1 })
    const { node } = await startNode([])
    const { topic, payload } = await (await resume(node.mqttAddress)).expect('publish')
    assert.deepEqual([topic, String(payload)], ['in/a', 'buffered'])
  })
})

const { until } = polling({ timeoutMs: 50_000, intervalMs: 20 })
