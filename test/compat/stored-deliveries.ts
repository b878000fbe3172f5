/** The shared payloads, wide in-flight window and delayed message of a cluster fixture (stored-cluster.ts), from release f71a6dc8 on. */
import assert from 'node:assert/strict'
import type { ConnectorView } from '../../src/schemas/admin/connectors.ts'
import type { BrokerProcess } from '../support/broker-process.ts'
import { eventually } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { never, resume } from './expected-data.ts'
import { apply } from './stored-connectors.ts'

export const DELAY_CONNECTOR = 'delayed'
/** Outlasts the writing of the fixture. The message is overdue by the time that a test opens it. */
const DELAY_SECONDS = 120
/** More sessions than workers, so that at least two share a store. */
const DEVICES = ['firmware-0', 'firmware-1', 'firmware-2']
/** A medium-sized payload is shared from its second copy on, and a large one from its first. */
const IMAGES = ['medium'.repeat(500), 'large'.repeat(14_000)]
/** More than the default window of 32. */
const IN_FLIGHT = Array.from({ length: 40 }, (_, index) => `sample-${index}`)

async function subscribeOffline(port: number, clientId: string, filter: string): Promise<void> {
  const { client } = await resume(port, clientId)
  await client.subscribe(filter, { qos: 1 })
  await client.disconnect()
}

async function connectWithWideWindow(port: number): Promise<RawClient> {
  const client = await RawClient.open(port, 5)
  const properties = { sessionExpiryInterval: never, receiveMaximum: 100 }
  await client.connect({ clientId: 'wide-window', clean: false, keepalive: 0, properties })
  return client
}

export async function writeDeliveries(node: BrokerProcess): Promise<void> {
  const { mqttPort } = node
  const publisher = await RawClient.open(mqttPort, 5)
  await publisher.connect({ clientId: 'delivery-publisher' })

  for (const clientId of DEVICES) await subscribeOffline(mqttPort, clientId, 'firmware')
  for (const image of IMAGES) await publisher.publishThrough('firmware', image, { qos: 1 })

  // This client acknowledges nothing, and is still connected when its node is killed.
  const reader = await connectWithWideWindow(mqttPort)
  await reader.subscribe('samples', { qos: 1 })
  for (const sample of IN_FLIGHT) {
    await publisher.publishThrough('samples', sample, { qos: 1 })
    await reader.take('publish')
  }

  await subscribeOffline(mqttPort, 'valve', 'valves/7')
  await apply(node, DELAY_CONNECTOR, { type: 'delay' })
  const show = (): Promise<ConnectorView> => node.ask(`/api/v1/connectors/${DELAY_CONNECTOR}`)
  await eventually(async () => assert.notEqual((await show()).state, 'unavailable'))
  await publisher.publishThrough(`$delayed/${DELAY_SECONDS}/valves/7`, 'close', { qos: 1 })
  await eventually(async () => assert.equal((await show()).messages, 1))
  await publisher.disconnect()
}

export async function checkDeliveries({ mqttPort }: BrokerProcess): Promise<void> {
  const expected = new Map([...DEVICES.map(clientId => [clientId, IMAGES] as const), ['valve', ['close']]])
  for (const [clientId, payloads] of expected) {
    const { client, isPresent } = await resume(mqttPort, clientId)
    assert.equal(isPresent, true, clientId)
    for (const payload of payloads) assert.equal(String((await client.take('publish')).payload), payload)
    await client.drop()
  }

  // Only the stored window tells that the messages after the 32nd may have been sent.
  const reader = await connectWithWideWindow(mqttPort)
  for (const sample of IN_FLIGHT) {
    const { payload, dup } = await reader.take('publish')
    assert.deepEqual([String(payload), dup], [sample, true])
  }
  await reader.drop()
}
