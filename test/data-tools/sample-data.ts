/** Sample sessions, queues, retained messages and bans, written and checked through MQTT and the admin API. */
import assert from 'node:assert/strict'
import { RawClient } from '../support/raw-client.ts'
import { eventually } from '../support/polling.ts'
import { adminFetch } from '../support/admin-fetch.ts'

export interface NodeAddress {
  readonly mqttPort: number
  readonly adminUrl: string
}

/** Enough sessions that each of two workers is likely to own some. */
export const SAMPLE_SESSIONS = 6
const JOBS = ['job-0', 'job-1', 'job-2', 'job-3']
/** Larger than `retained.inlineBytesMax`, so that only two members store the payload. */
const LARGE_PAYLOAD = 'x'.repeat(100_000)

const clientIdsOf = (name: string): string[] =>
  Array.from({ length: SAMPLE_SESSIONS }, (_, index) => `${name}-${index}`)

export async function adminRequest(
  { adminUrl }: NodeAddress,
  method: string,
  path: string,
  body?: object,
): Promise<unknown> {
  const json = body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
  const response = await adminFetch(`${adminUrl}/api/v1/${path}`, { method, ...json })
  const text = await response.text()
  assert(response.ok, text)
  return JSON.parse(text)
}

export async function tryResume({ mqttPort }: NodeAddress, clientId: string) {
  const client = await RawClient.open(mqttPort, 5)
  const properties = { sessionExpiryInterval: 0xffff_ffff }
  const { sessionPresent, reasonCode = 0 } = await client.connect({ clientId, clean: false, properties })
  return { client, sessionPresent, reasonCode }
}

/** Connects with Clean Start 0, retrying while the node refuses the client, as it does during a failover. */
export function resume(node: NodeAddress, clientId: string): ReturnType<typeof tryResume> {
  return eventually(async () => {
    const resumed = await tryResume(node, clientId)
    assert.equal(resumed.reasonCode, 0, clientId)
    return resumed
  })
}

/** Creates an offline persistent session that is subscribed to `to/<client id>`. */
export async function createSession(node: NodeAddress, clientId: string): Promise<void> {
  const { client } = await resume(node, clientId)
  await client.subscribe(`to/${clientId}`, { qos: 2 })
  await client.disconnect()
}

export async function publish(
  { mqttPort }: NodeAddress,
  messages: readonly (readonly [string, string])[],
  retain = false,
): Promise<void> {
  const client = await RawClient.open(mqttPort, 5)
  await client.connect({ clientId: '' })
  for (const [topic, payload] of messages) await client.publishThrough(topic, payload, { qos: 1, retain })
  await client.disconnect()
}

/** Resumes a session that must exist, and consumes its queue, which must hold exactly these payloads. */
export async function assertSession(
  node: NodeAddress,
  clientId: string,
  payloads: readonly string[],
): Promise<void> {
  const { client, sessionPresent } = await resume(node, clientId)
  assert.equal(sessionPresent, true, `the session of ${clientId}`)
  for (const expected of payloads) {
    const { payload, messageId = 0 } = await client.take('publish')
    assert.equal(String(payload), expected)
    client.send({ cmd: 'puback', messageId })
  }
  assert.deepEqual(await client.drainPayloads(), [])
  await client.disconnect()
}

/** Writes sessions with a message each, a queue with two partitions, retained messages and a ban, all named after `name`. */
export async function writeSample(node: NodeAddress, name: string): Promise<void> {
  const clientIds = clientIdsOf(name)
  for (const clientId of clientIds) await createSession(node, clientId)
  await adminRequest(node, 'PUT', `queues/${name}`, { filters: [`jobs/${name}/#`], partitions: 2 })
  await adminRequest(node, 'POST', 'bans', { by: 'client', value: `${name}-banned` })
  await publish(node, [
    ...clientIds.map(id => [`to/${id}`, `for ${id}`] as const),
    ...JOBS.map(job => [`jobs/${name}/${job}`, job] as const),
  ])
  await publish(
    node,
    [
      [`state/${name}/small`, 'on'],
      [`state/${name}/large`, LARGE_PAYLOAD],
    ],
    true,
  )
}

/** Checks and consumes what `writeSample` wrote. */
export async function assertSample(node: NodeAddress, name: string): Promise<void> {
  for (const clientId of clientIdsOf(name)) await assertSession(node, clientId, [`for ${clientId}`])
  await eventually(async () => assert.equal((await tryResume(node, `${name}-banned`)).reasonCode, 0x8a))
  const client = await RawClient.open(node.mqttPort, 5)
  await client.connect({ clientId: `${name}-consumer` })
  for (const [filter, payloads] of [
    [`state/${name}/#`, ['on', LARGE_PAYLOAD]],
    [`$queue/${name}`, JOBS],
  ] as const) {
    await client.subscribe(filter, { qos: 1 })
    // A set, because delivery is at least once while a partition migrates.
    const received = new Set<string>()
    while (received.size < payloads.length) {
      const { payload, messageId = 0 } = await client.take('publish')
      received.add(String(payload))
      client.send({ cmd: 'puback', messageId })
    }
    assert.deepEqual(received, new Set(payloads))
  }
  await client.disconnect()
}
