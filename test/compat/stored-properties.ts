/** The shared properties of a cluster fixture (stored-cluster.ts), from release 4df7eaca on. */
import assert from 'node:assert/strict'
import type { BrokerProcess } from '../support/broker-process.ts'
import { RawClient } from '../support/raw-client.ts'
import { resume } from './expected-data.ts'

const TOPIC = 'manifests'
/** More sessions than workers, so that at least two share a store. */
const DEVICES = ['manifest-0', 'manifest-1', 'manifest-2']
/** Large enough to be stored together with the payload (PROTOCOL 1.15). */
const SIGNATURE = 'signature'.repeat(500)
const PAYLOAD = 'manifest'

export async function writeSharedProperties({ mqttPort }: BrokerProcess): Promise<void> {
  for (const clientId of DEVICES) {
    const { client } = await resume(mqttPort, clientId)
    await client.subscribe(TOPIC, { qos: 1 })
    await client.disconnect()
  }
  const publisher = await RawClient.open(mqttPort, 5)
  await publisher.connect({ clientId: 'manifest-publisher' })
  const properties = { userProperties: { signature: SIGNATURE } }
  await publisher.publishThrough(TOPIC, PAYLOAD, { qos: 1, properties })
  await publisher.disconnect()
}

export async function checkSharedProperties({ mqttPort }: BrokerProcess): Promise<void> {
  for (const clientId of DEVICES) {
    const { client, isPresent } = await resume(mqttPort, clientId)
    assert.equal(isPresent, true, clientId)
    const { payload, properties } = await client.take('publish')
    assert.equal(String(payload), PAYLOAD)
    assert.equal(properties?.userProperties?.['signature'], SIGNATURE)
    await client.drop()
  }
}
