import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt, { type MqttClient } from 'mqtt'
import { freePorts } from '../../bench/peers/free-ports.ts'
import type { ConnectorsView, ConnectorView } from '../../src/schemas/admin/connectors.ts'
import { AnsweringServer } from '../support/answering-server.ts'
import { until } from '../support/connector-outage.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { processTree, untilGone } from '../support/process-tree.ts'

/** Enough clients that each worker has some. */
const clientIds = Array.from({ length: 16 }, (_, index) => `c${index}`)

describe('connectors on nodes with two workers', function () {
  this.timeout(600_000)
  let directory: string
  let server: AnsweringServer
  let eu: BrokerProcess
  let us: BrokerProcess
  let ports: Record<'eu' | 'us', number>
  let isSinkUp = false
  const stored = new Set<string>()
  const clients: MqttClient[] = []

  function start(cluster: 'eu' | 'us'): BrokerProcess {
    const other = cluster === 'eu' ? 'us' : 'eu'
    const urls = [`mqtt://127.0.0.1:${ports[other]}`]
    const link = { name: other, type: 'link', urls, filters: ['fleet/#'], partitions: 2 }
    const connectors: object[] = [{ ...link, username: cluster, acceptUser: other }]
    if (cluster === 'eu')
      connectors.push(
        { name: 'lake', type: 'http', url: server.url, filters: ['lake/#'], partitions: 4 },
        { name: 'bridge', type: 'mqtt', urls, topics: [{ filter: 'plant/#', direction: 'both' }] },
      )
    return BrokerProcess.withFlags(join(directory, cluster), {
      'node.cluster': cluster,
      'node.workers': '2',
      'mqtt.port': String(ports[cluster]),
      connectors: JSON.stringify(connectors),
      ...strictBarrierFlags,
    })
  }

  async function connect(node: BrokerProcess, clientId: string): Promise<MqttClient> {
    const options = { clientId, protocolVersion: 5, reconnectPeriod: 0 } as const
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, options)
    clients.push(client.on('error', () => undefined))
    return client
  }

  const untilConnector = (node: BrokerProcess, name: string, holds: (view: ConnectorView) => boolean) =>
    until(`${name} is ${String(holds)}`, async () => {
      const { connectors } = await node.ask<ConnectorsView>('/api/v1/connectors')
      return connectors.some(view => view.name === name && view.isRouted && holds(view))
    })

  /**
   * For each of `clientIds`, connects a subscriber on node `to` and a publisher on node `from`, with their own topic under `prefix`.
   * Publishes until every subscriber has a message.
   */
  async function assertCrosses(prefix: string, from: BrokerProcess, to: BrokerProcess): Promise<void> {
    const reached = new Set<string>()
    const publishers = new Map<string, MqttClient>()
    for (const id of clientIds) {
      const topic = `${prefix}/${id}`
      const subscriber = await connect(to, `to ${topic}`)
      await subscriber.on('message', () => reached.add(topic)).subscribeAsync(topic, { qos: 1 })
      publishers.set(topic, await connect(from, `from ${topic}`))
    }
    await until(`${prefix} reaches every subscriber`, async () => {
      for (const [topic, publisher] of publishers)
        if (!reached.has(topic)) await publisher.publishAsync(topic, 'x', { qos: 1 })
      return reached.size === clientIds.length
    })
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-connector-workers-'))
    server = await AnsweringServer.start(({ json }) => {
      const { messages } = json as { messages: { topic: string; clientId: string }[] }
      for (const { topic, clientId } of isSinkUp ? messages : []) stored.add(`${topic} by ${clientId}`)
      return { status: isSinkUp ? 204 : 503 }
    })
    const [first = 0, second = 0] = await freePorts(2)
    ports = { eu: first, us: second }
    ;[eu, us] = [start('eu'), start('us')]
    await Promise.all([eu.untilReady(), us.untilReady()])
  })

  after(async () => {
    await Promise.all(clients.map(client => client.endAsync(true)))
    await Promise.all([eu.stop(), us.stop(), server.stop()])
    await rm(directory, { recursive: true })
  })

  it('link the clients of all workers, in both directions', async () => {
    await assertCrosses('fleet/west', eu, us)
    await assertCrosses('fleet/east', us, eu)
  })

  it('apply an admin resync request to both partitions of a link, although different workers own them', async () => {
    await untilConnector(eu, 'us', ({ partitions }) => new Set(partitions.map(one => one.nodeId)).size === 2)
    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{}' }
    const response = await fetch(`${eu.adminUrl}/api/v1/connectors/us/resync`, request)
    assert.match(await response.text(), /"partitions":2/)
  })

  it('bridge the clients of all workers, in both directions', async () => {
    await assertCrosses('plant/west', eu, us)
    await assertCrosses('plant/east', us, eu)
    await untilConnector(eu, 'bridge', ({ imported }) => imported >= clientIds.length)
  })

  it('keep the backlog of a sink through a crash, and report all its partitions', async () => {
    await untilConnector(
      eu,
      'lake',
      ({ partitions }) => new Set(partitions.map(one => one.nodeId)).size === 2,
    )
    for (const id of clientIds) await (await connect(eu, id)).publishAsync(`lake/${id}`, 'x', { qos: 1 })
    await untilConnector(
      eu,
      'lake',
      ({ messages, state }) => messages === clientIds.length && state === 'failing',
    )
    const metrics = await (await fetch(`${eu.adminUrl}/metrics`)).text()
    assert.equal(metrics.match(/^grapevine_connector_up\{.*connector="lake".* 0$/gm)?.length, 4)

    const pids = processTree(eu.pid)
    await eu.stop('SIGKILL')
    await untilGone(pids)
    isSinkUp = true
    eu = await start('eu').untilReady()
    await untilConnector(eu, 'lake', ({ messages, state }) => messages === 0 && state === 'connected')
    assert.deepEqual(stored, new Set(clientIds.map(id => `lake/${id} by ${id}`)))
  })
})
