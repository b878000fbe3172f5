import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { readFile, writeFile } from 'node:fs/promises'
import { freePorts } from '../../../bench/peers/free-ports.ts'
import type { ConnectorView } from '../../../src/schemas/admin/connectors.ts'
import { api, login } from '../../directory/support.ts'
import { eventually, until } from '../../support/polling.ts'
import { workerCluster } from '../../support/worker-cluster.ts'
import { addNamespaces, publish, SECTIONS } from '../../tenants/support.ts'

describe('an HTTP sink with format: message, on three nodes with workers', function () {
  this.timeout(300_000)
  const cluster = workerCluster()
  let receiver: ChildProcess | undefined

  after(() => receiver?.kill())

  /** Starts adnanh/webhook with a hook that appends the id and two fields of each request to `file`. */
  async function startReceiver(port: number, file: string): Promise<void> {
    const hook = {
      id: 'alarm',
      'execute-command': '/bin/sh',
      // The response then waits for the command.
      'include-command-output-in-response': true,
      'pass-arguments-to-command': [
        ...['-c', 'echo "$@" >> "$0"', file].map(name => ({ source: 'string', name })),
        { source: 'header', name: 'Webhook-Id' },
        { source: 'payload', name: 'topic' },
        { source: 'payload', name: 'alarm.level' },
      ],
    }
    const hooks = cluster.path('hooks.json')
    await writeFile(hooks, JSON.stringify([hook]))
    receiver = spawn('webhook', ['-hooks', hooks, '-ip', '127.0.0.1', '-port', String(port)])
  }

  it("sends a tenant's backlog to webhook, with one request per message and in order", async () => {
    const nodes = await cluster.start(SECTIONS)
    const [a] = nodes
    const [port = 0] = await freePorts(1)
    await addNamespaces(a)
    const definition = {
      type: 'http',
      url: `http://127.0.0.1:${port}/hooks/alarm`,
      filters: ['$tenant/acme/alarms/#'],
      format: 'message',
      payload: { topic: '${topic}', alarm: '${json}' },
      partitions: 6,
    }
    await api(a, 'PUT', 'connectors/alarms', { definition })
    const connector = async () => (await api(a, 'GET', 'connectors/alarms')) as unknown as ConnectorView
    const test = () => api(a, 'POST', 'connectors/alarms/test', {})
    await until(async () => (await connector()).isRouted)
    assert.match(String((await test())['error']), /cannot be reached \(ECONNREFUSED\)/)

    const levels = Array.from({ length: 10 }, (_, level) => String(level))
    const expected: Record<string, string[]> = {}
    for (const [index, node] of [...nodes, ...nodes, ...nodes, ...nodes].entries()) {
      expected[`$tenant/acme/alarms/${index}`] = levels
      for (const user of ['acme:u', 'beta:u']) {
        const client = await login(node, user, { clientId: `device-${index}` })
        for (const level of levels) await publish(client, `alarms/${index}`, `{"level":${level}}`)
        await client.disconnect()
      }
    }
    await eventually(async () =>
      assert.partialDeepStrictEqual(await connector(), { state: 'failing', messages: 120 }),
    )

    const file = cluster.path('requests')
    await startReceiver(port, file)
    await until(async () => (await test())['ok'] === true)
    await eventually(async () => assert.partialDeepStrictEqual(await connector(), { messages: 0 }))
    const lines = (await readFile(file, 'utf8')).trimEnd().split('\n')
    // A partition that migrates may repeat a request, which then has the same id.
    const requests = new Map(lines.map(line => line.split(' ')).map(([id, ...fields]) => [id, fields]))
    const received: Record<string, string[]> = {}
    for (const [topic = '', level = ''] of requests.values()) (received[topic] ??= []).push(level)
    assert.deepEqual(received, expected)
  })
})
