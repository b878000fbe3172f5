import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import type { NodeAddress } from '../data-tools/sample-data.ts'
import { addUser, allow, api, change, login, PERSISTENT } from '../directory/support.ts'
import type { RawClient } from '../support/raw-client.ts'
import { until } from '../support/polling.ts'

export const SECTIONS = {
  // Subscriptions to other namespaces are granted, so that the tests can check that they deliver nothing.
  auth: { directory: true, tenants: true, refuseUnreadable: false },
  mqtt: { host: '127.0.0.1', port: 0, presenceEvents: true },
}

/** The prefixes of names in two tenants and in the root namespace. */
export const NAMESPACES = ['acme:', 'beta:', '']

/** Gives each namespace a user `u`: a superuser in `acme`, and elsewhere one with broad rules. */
export async function addNamespaces(node: NodeAddress): Promise<void> {
  for (const tenant of ['acme', 'beta']) await change(node, 'PUT', `tenants/${tenant}`, {})
  const acl = ['#', '$SYS/#', '$queue/#', '${clientid}/#'].map(topic => allow(topic))
  for (const prefix of NAMESPACES)
    await addUser(node, `${prefix}u`, prefix === 'acme:' ? { superuser: true } : { acl })
}

export async function addQueue(node: NodeAddress, name: string, options: object = {}): Promise<void> {
  assert.equal((await api(node, 'PUT', `queues/${name}`, options)).status, 201)
}

/** Publishes at QoS 1, and returns the reason code. */
export async function publish(
  client: RawClient,
  topic: string,
  payload: string,
  retain = false,
): Promise<number> {
  client.publish(topic, payload, { qos: 1, messageId: 1, retain })
  return (await client.take('puback')).reasonCode ?? 0
}

/** Acknowledges and returns the messages that arrive until `isComplete`, as `TOPIC=PAYLOAD`. */
export async function receive(
  client: RawClient,
  isComplete: (messages: string[]) => boolean,
): Promise<string[]> {
  const messages: string[] = []
  await until(async () => {
    for (const { topic, payload, qos, messageId = 0 } of (await client.drain()) as IPublishPacket[]) {
      messages.push(`${topic}=${String(payload)}`)
      if (qos === 1) client.send({ cmd: 'puback', messageId })
    }
    return isComplete(messages)
  })
  return messages
}

export async function assertReceives(client: RawClient, expected: readonly string[]): Promise<void> {
  const messages = await receive(client, ({ length }) => length >= expected.length)
  assert.deepEqual(messages.sort(), expected.toSorted())
}

/** The subscribers of the isolation test. Each has the same client id in all namespaces. */
const FILTERS = { all: '#', shared: '$share/g/t/#', queue: '$queue/q/#', outside: '$tenant/#' }

/** Leaves an offline session for each of `FILTERS` in each namespace. */
export async function subscribeEverywhere(node: NodeAddress): Promise<void> {
  await Promise.all(
    NAMESPACES.map(async prefix => {
      await addQueue(node, `${prefix}q`, { filters: ['t/#'] })
      for (const [clientId, filter] of Object.entries(FILTERS)) {
        const client = await login(node, `${prefix}u`, { clientId, ...PERSISTENT })
        assert.deepEqual((await client.subscribe(filter, { qos: 1 })).granted, [1])
        await client.disconnect()
      }
    }),
  )
}

/** Publishes the user's name on the same topics in each namespace. Returns the publishers, which have wills. */
export function publishEverywhere(node: NodeAddress): Promise<RawClient[]> {
  return Promise.all(
    NAMESPACES.map(async prefix => {
      const user = `${prefix}u`
      const client = await login(node, user, {
        clientId: 'source',
        will: { topic: 't/will', payload: user, qos: 1 },
      })
      await client.publishThrough('t/once', user, { qos: 2 })
      assert.equal(await publish(client, 't/kept', user, true), 0)
      assert.equal(await publish(client, '$queue/q/direct', user), 0)
      // Only the superuser of acme may use the first topic, which is then one of its own.
      assert.equal(await publish(client, '$tenant/beta/t/foreign', user), prefix === 'acme:' ? 0 : 0x87)
      assert.equal(await publish(client, '$queue/beta:q/foreign', user), prefix === '' ? 0x87 : 0x90)
      assert.equal(await publish(client, '$SYS/brokers/forged', user), 0x87)
      return client
    }),
  )
}

/** Checks that each namespace has received exactly its own messages and will from `publishEverywhere`. */
export async function assertIsolated(node: NodeAddress): Promise<void> {
  for (const prefix of NAMESPACES) {
    const user = `${prefix}u`
    const routed = ['t/once', 't/kept', 't/will'].map(topic => `${topic}=${user}`)
    const expected = {
      all: routed,
      shared: routed,
      queue: [...routed, `direct=${user}`].map(message => `$queue/q/${message}`),
      outside: prefix === 'acme:' ? [`$tenant/beta/t/foreign=${user}`] : [],
    }
    const reader = await login(node, user, { clientId: 'reader' })
    await reader.subscribe('$stream/q', { qos: 1 })
    await assertReceives(reader, [...routed, `direct=${user}`])
    for (const [clientId, messages] of Object.entries(expected))
      await assertReceives(await login(node, user, { clientId, ...PERSISTENT }), messages)
    const late = await login(node, user, { clientId: 'late' })
    assert.deepEqual((await late.subscribe('$queue/beta:q', { qos: 1 })).granted, [
      prefix === '' ? 0x87 : 0x8f,
    ])
    await late.subscribe('#')
    await assertReceives(late, [`t/kept=${user}`])
  }
}
