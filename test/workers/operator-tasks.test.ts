import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type {
  RemovedView,
  SessionDetailsView,
  SessionPageView,
  SubscribersView,
} from '../../src/schemas/admin/sessions.ts'
import type { LogLevelView } from '../../src/schemas/admin/node-settings.ts'
import { runCli } from '../cli/run-cli.ts'
import { until } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { BrokerProcess } from '../support/broker-process.ts'

describe('operator tasks on a node with workers', function () {
  this.timeout(180_000)
  const clientIds = Array.from({ length: 30 }, (_, index) => `c${index}`)
  let directory: string
  let config: string
  let node: BrokerProcess

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-tasks-'))
    config = join(directory, 'node.yaml')
    await writeFile(config, '')
    node = await BrokerProcess.withFlags(join(directory, 'data'), {
      'node.workers': '2',
      'sessions.autoSubscribe': '[{"filter": "own/${clientid}"}]',
      config,
    }).untilReady()
  })
  after(async () => {
    await node.stop()
    await rm(directory, { recursive: true })
  })

  const cli = async (...args: string[]) => (await runCli([...args, '--admin', node.adminUrl])).stdout
  const post = (path: string, body: object) =>
    fetch(`${node.adminUrl}/api/v1/${path}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    })
  const connectAll = () =>
    Promise.all(
      clientIds.map(async clientId => {
        const client = await RawClient.open(node.mqttPort, 5)
        await client.connect({ clientId })
        await client.subscribe('all')
        return client
      }),
    )

  it('lists, shows and deletes the sessions of both workers', async () => {
    const clients = await connectAll()
    assert.equal((await node.ask<SubscribersView>('/api/v1/subscribers?topic=all')).subscribers.length, 30)
    assert.equal((await node.ask<SessionPageView>('/api/v1/sessions?all=true')).sessions.length, 30)
    assert.equal((await fetch(`${node.adminUrl}/api/v1/sessions?address=x`)).status, 400)
    const owners = new Set<string>()
    for (const clientId of clientIds) {
      const path = `/api/v1/session?clientId=${clientId}`
      assert.equal((await node.ask<SessionDetailsView>(path)).connection?.protocol, '5.0')
      const response = await fetch(node.adminUrl + path, { method: 'DELETE' })
      owners.add(((await response.json()) as RemovedView).nodeId)
    }
    assert.deepEqual(owners, new Set(['edge', 'edge.w1']))
    await Promise.all(clients.map(client => client.closed()))
  })

  it('subscribes the sessions of both workers, automatically and on request', async () => {
    const owners = new Set<string>()
    for (const [index, client] of (await connectAll()).entries()) {
      const response = await post('session/subscriptions', {
        clientId: `c${index}`,
        filter: `added/c${index}`,
      })
      owners.add(((await response.json()) as { nodeId: string }).nodeId)
      for (const topic of [`own/c${index}`, `added/c${index}`]) {
        await post('publish', { topic, payload: 'x' })
        assert.equal((await client.expect('publish')).topic, topic)
      }
    }
    assert.deepEqual(owners, new Set(['edge', 'edge.w1']))
  })

  it('changes the log level of both workers for a time, and keeps the audit log on', async () => {
    await post('log-level', { level: 'error' })
    await node.until(() => /admin\.audit.*log-level/.test(node.stderr))
    assert.match(await cli('log-level', 'debug', '--for', '10m', '--all'), /^edge +debug +until /)
    await connectAll()
    await node.until(() => node.stderr.match(/"client\.connected"/g)?.length === 30)
    await post('log-level', { level: 'warn', seconds: 1 })
    await until(async () => (await node.ask<LogLevelView>('/api/v1/log-level')).level === 'error')
  })

  it('applies reloaded limits to connected clients, and nothing from an invalid file', async () => {
    const clients = await connectAll()
    const secondPublishCodes = async () =>
      new Set(
        await Promise.all(
          clients.map(async client => {
            for (const messageId of [1, 2]) client.publish('x', 'y'.repeat(500), { qos: 1, messageId })
            await client.take('puback')
            return (await client.take('puback')).reasonCode
          }),
        ),
      )
    await writeFile(
      config,
      'limits: {publishBytesPerSecond: 1, publishExcess: refuse}\nlog: {level: warn}\nsessions: {inflightMax: 5}',
    )
    assert.match(
      await cli('reload'),
      /applied limits\.publishBytesPerSecond, limits\.publishExcess, log\.level\nedge needs a restart for sessions\.inflightMax\n$/,
    )
    await writeFile(config, 'limits: {publishBytesPerSecond: -1}')
    assert.equal((await post('reload', {})).status, 409)
    assert.deepEqual(await secondPublishCodes(), new Set([0x97]))
    assert.equal((await node.ask<LogLevelView>('/api/v1/log-level')).level, 'warn')

    await writeFile(config, 'limits: {addressConnectionsMax: 1}')
    assert.equal((await post('reload', {})).status, 200)
    assert.ok(!(await secondPublishCodes()).has(0x97))
    await assert.rejects(async () => (await RawClient.open(node.mqttPort, 5)).connect({ clientId: 'late' }))
  })
})
