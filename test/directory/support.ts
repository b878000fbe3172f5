import assert from 'node:assert/strict'
import type { IConnectPacket } from 'mqtt-packet'
import type { NodeAddress } from '../data-tools/sample-data.ts'
import { RawClient } from '../support/raw-client.ts'
import { adminFetch } from '../support/admin-fetch.ts'

export const PASSWORD = 'correct horse'
export const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3600 } }

export interface Response {
  readonly status: number
  readonly pending?: string[]
  readonly error?: { readonly code: string; readonly message: string }
  readonly [field: string]: unknown
}

export async function api(
  { adminUrl }: NodeAddress,
  method: string,
  path: string,
  body?: object,
): Promise<Response> {
  const response = await adminFetch(`${adminUrl}/api/v1/${path}`, {
    method,
    ...(body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
  })
  return { ...((await response.json()) as object), status: response.status }
}

/** Makes a change, and waits until all members have confirmed it. An empty batch repeats the confirmation on a slow machine. */
export async function change(
  node: NodeAddress,
  method: string,
  path: string,
  body?: object,
): Promise<Response> {
  const response = await api(node, method, path, body)
  assert.equal(response.status, 200, response.error?.message)
  if (response.pending?.length) await change(node, 'POST', 'users', { users: [] })
  return response
}

export async function addUser(node: NodeAddress, name: string, fields: object = {}): Promise<void> {
  await change(node, 'PUT', `users/${encodeURIComponent(name)}`, { password: PASSWORD, ...fields })
}

export function allow(topic: string, action = 'all'): object {
  return { permission: 'allow', action, topic }
}

/** Sends CONNECT, by default with `PASSWORD` and the user name as the client id. An empty name means anonymous. */
export async function attempt(
  { mqttPort }: NodeAddress,
  username: string,
  options: Partial<IConnectPacket> = {},
) {
  const client = await RawClient.open(mqttPort, 5)
  const credentials = username === '' ? {} : { username, password: Buffer.from(PASSWORD) }
  const { reasonCode, sessionPresent } = await client
    .connect({
      clientId: username,
      keepalive: 0,
      ...credentials,
      ...options,
    })
    .catch((error: unknown) => {
      if (!client.isClosed) throw error
      return { reasonCode: 'closed' as const, sessionPresent: undefined }
    })
  return { client, reasonCode, sessionPresent }
}

export async function login(...request: Parameters<typeof attempt>): Promise<RawClient> {
  const { client, reasonCode } = await attempt(...request)
  assert.equal(reasonCode, 0)
  return client
}

/** Returns the reason code of the CONNACK, or `closed` if there is none, and disconnects. */
export async function loginCode(
  ...request: Parameters<typeof attempt>
): Promise<number | 'closed' | undefined> {
  const { client, reasonCode } = await attempt(...request)
  if (reasonCode === 0) await client.disconnect()
  return reasonCode
}

/** Leaves an offline session that subscribes to `filter` at QoS 1. */
export async function leaveSession(node: NodeAddress, username: string, filter: string): Promise<void> {
  const client = await login(node, username, PERSISTENT)
  await client.subscribe(filter, { qos: 1 })
  await client.disconnect()
}

export async function mayPublish(client: RawClient, topic: string): Promise<boolean> {
  client.publish(topic, topic, { qos: 1, messageId: 1 })
  return ((await client.take('puback')).reasonCode ?? 0) < 0x80
}

export async function assertRevoked(client: RawClient): Promise<void> {
  assert.equal((await client.take('disconnect')).reasonCode, 0x87)
}

export async function localCounts(node: NodeAddress): Promise<{ sessions: number; queued: number }> {
  return ((await api(node, 'GET', 'status'))['cluster'] as { local: { sessions: number; queued: number } })
    .local
}
