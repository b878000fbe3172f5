import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt from 'mqtt'
import type { ConnectorView } from '../../src/schemas/admin/connectors.ts'
import type { QueuesView } from '../../src/schemas/admin/queues.ts'
import { AnsweringServer } from '../support/answering-server.ts'
import { until } from '../support/connector-outage.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { releasedSoftware } from './released-software.ts'
import { BrokerProcess } from '../support/broker-process.ts'

/** The last release without connectors. */
const RELEASE = 'cd82b21270cb123dca1060973ab2d9b22b40e6d3'

describe('a connector in a cluster with a member that runs cd82b21, a release without connectors', function () {
  this.timeout(600_000)
  let directory: string
  let etcd: PrivateEtcd
  let server: AnsweringServer
  let isDestinationUp = true
  let publishedCount = 0
  const arrivals: { id: string; payload: string }[] = []
  const nodes: BrokerProcess[] = []

  async function start(id: 'old' | 'new'): Promise<BrokerProcess> {
    const flags = {
      ...{ 'node.id': id, 'mesh.host': '127.0.0.1', 'mesh.port': '0', 'coordination.store': 'etcd' },
      ...{ 'coordination.etcd.endpoints': etcd.url, 'coordination.leaseTtlMs': '10000' },
    }
    const options = id === 'old' ? { program: join(await releasedSoftware(RELEASE), 'bin/grapevine.js') } : {}
    const node = BrokerProcess.withFlags(join(directory, id), flags, options)
    nodes.push(node)
    return node.untilReady()
  }

  async function apply({ adminUrl }: BrokerProcess): Promise<string> {
    const body = JSON.stringify({ definition: { type: 'http', url: server.url, filters: ['t/#'] } })
    const request = { method: 'PUT', headers: { 'content-type': 'application/json' }, body }
    return (await fetch(`${adminUrl}/api/v1/connectors/lake`, request)).text()
  }

  /** Publishes the next 20 numbers. */
  async function publish({ mqttPort }: BrokerProcess): Promise<void> {
    const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${mqttPort}`, { protocolVersion: 5 })
    for (let i = 0; i < 20; i++) await client.publishAsync('t/a', String(publishedCount++), { qos: 1 })
    await client.endAsync()
  }

  const untilBacklog = (node: BrokerProcess, count: number, owner: string) =>
    until(`${owner} has a backlog of ${count}`, async () => {
      const [{ status } = { status: null }] = (await node.ask<QueuesView>('/api/v1/queues')).queues
      return status?.messages === count && status.nodeId === owner && status.isRouted
    })

  const untilReplicated = (...members: BrokerProcess[]) =>
    until('every node has an in-sync replica', async () => {
      const texts = await Promise.all(
        members.map(async one => (await fetch(`${one.adminUrl}/metrics`)).text()),
      )
      return texts.every(
        text => /^grapevine_store_copy_in_sync 1$/m.test(text) && /^grapevine_stand_ins 0$/m.test(text),
      )
    })

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-mixed-connectors-'))
    etcd = await startPrivateEtcd()
    server = await AnsweringServer.start(({ json }) => {
      if (isDestinationUp) arrivals.push(...(json as { messages: typeof arrivals }).messages)
      return { status: isDestinationUp ? 204 : 503 }
    })
  })

  after(async function () {
    await Promise.all(nodes.map(node => node.stop('SIGKILL')))
    await Promise.all([etcd.close(), server.stop()])
    await rm(directory, { recursive: true })
  })

  it('cannot be created while the old member is up; once created, loses no message when that member returns or takes over', async () => {
    let [current, old] = [await start('new'), await start('old')]
    await untilReplicated(current, old)
    assert.match(await apply(current), /CONNECTORS_UNSUPPORTED.*\(old\)/)
    await old.stop()
    await until('the connector is created', async () => (await apply(current)).includes('"created"'))

    old = await start('old')
    await untilBacklog(old, 0, 'new')
    await publish(old)
    await until('the first messages arrive', () => arrivals.length >= 20)
    isDestinationUp = false
    await publish(current)
    await publish(old)
    await untilBacklog(old, 40, 'new')

    await untilReplicated(current, old)
    await current.stop('SIGKILL')
    await rm(join(directory, 'new'), { recursive: true })
    await untilBacklog(old, 40, 'old')
    await publish(old)
    current = await start('new')
    await untilReplicated(current, old)
    await publish(current)
    await untilBacklog(current, 80, 'old')
    assert.equal((await current.ask<ConnectorView>('/api/v1/connectors/lake')).state, 'unavailable')

    isDestinationUp = true
    await old.stop()
    await untilBacklog(current, 0, 'new')
    const payloads = [...new Set(arrivals.map(({ payload }) => Number(payload)))]
    assert.deepEqual(payloads, [...new Array(publishedCount).keys()])
    assert.equal(new Set(arrivals.map(({ id }) => id)).size, publishedCount)
  })
})
