/** The connectors, ban and retained message of a cluster fixture (stored-cluster.ts). Fixtures have them from release 114a1152 on. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import type { BansView } from '../../src/schemas/admin/bans.ts'
import type { ConnectorView } from '../../src/schemas/admin/connectors.ts'
import { RawClient } from '../support/raw-client.ts'
import { eventually } from '../support/polling.ts'
import type { BrokerProcess } from '../support/broker-process.ts'
import { adminFetch } from '../support/admin-fetch.ts'

/** Neither connector ever dials its address, because its secret file does not exist. Both therefore keep their backlog. */
const definitions = {
  archive: {
    type: 'http',
    filters: ['events/#'],
    partitions: 2,
    url: 'http://127.0.0.1:1/',
    authorizationFile: 'missing',
  },
  uplink: {
    type: 'mqtt',
    urls: ['mqtt://127.0.0.1:1'],
    username: 'edge',
    passwordFile: 'missing',
    topics: [{ filter: 'events/#', remotePrefix: 'edge/' }],
  },
}
const events = ['event-0', 'event-1', 'event-2', 'event-3', 'event-4', 'event-5']
const PUBLISHER = 'event-publisher'
const RETAINED = { topic: 'config/site', payload: 'retained' }
const BAN = { by: 'client', value: 'banned' }

export const storedConnectors = Object.keys(definitions)

export async function writeConnectors(node: BrokerProcess): Promise<void> {
  for (const [name, definition] of Object.entries(definitions)) await apply(node, name, definition)
  await send(node, 'POST', '/api/v1/bans', BAN)
  const publisher = await RawClient.open(node.mqttPort, 5)
  await publisher.connect({ clientId: PUBLISHER })
  for (const event of events) await publisher.publishThrough(`events/${event}`, event, { qos: 1 })
  await publisher.publishThrough(RETAINED.topic, RETAINED.payload, { qos: 1, retain: true })
  await publisher.disconnect()
  await untilBacklogsAreWhole(node)
}

/** Asserts that everything from `writeConnectors` is there, and that the sink sends its backlog once it has a destination. */
export async function checkConnectors(node: BrokerProcess): Promise<void> {
  await untilBacklogsAreWhole(node)
  const { bans } = await node.ask<BansView>('/api/v1/bans')
  assert.deepEqual(
    bans.map(({ by, value }) => ({ by, value })),
    [BAN],
  )

  const reader = await RawClient.open(node.mqttPort, 5)
  await reader.connect({ clientId: 'retained-reader' })
  await reader.subscribe(RETAINED.topic)
  assert.equal(String((await reader.take('publish')).payload), RETAINED.payload)
  await reader.drop()

  const received = new Set<string>()
  const server = createServer((request, response) => {
    void json(request).then(body => {
      const { messages } = body as { messages: { payload: string; clientId: string }[] }
      for (const { payload, clientId } of messages) received.add(`${payload} from ${clientId}`)
      response.end()
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  try {
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
    await apply(node, 'archive', { ...definitions.archive, url, authorizationFile: undefined })
    const expected = new Set(events.map(event => `${event} from ${PUBLISHER}`))
    await eventually(() => assert.deepEqual(received, expected))
  } finally {
    server.close().closeAllConnections()
  }
}

function untilBacklogsAreWhole(node: BrokerProcess): Promise<void> {
  return eventually(async () => {
    for (const name of storedConnectors) {
      const { messages, lastError } = await node.ask<ConnectorView>(`/api/v1/connectors/${name}`)
      assert.equal(messages, events.length, name)
      // This error shows that the stored definition was read and its driver started.
      assert.match(lastError?.text ?? '', /missing/, name)
    }
  })
}

export function apply(node: BrokerProcess, name: string, definition: object): Promise<void> {
  return send(node, 'PUT', `/api/v1/connectors/${name}`, { definition })
}

async function send({ adminUrl }: BrokerProcess, method: string, path: string, body: object): Promise<void> {
  const headers = { 'content-type': 'application/json' }
  const response = await adminFetch(adminUrl + path, { method, headers, body: JSON.stringify(body) })
  assert.equal(response.status, 200, await response.text())
}
