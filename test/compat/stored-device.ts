/**
 * A device of a cluster fixture (stored-cluster.ts), from release d5cbae20 on. It is connected when its node is killed, and its will is only in
 * the journal. Its retained status waits in an offline session's queue, with its stamp.
 */
import assert from 'node:assert/strict'
import type { BrokerProcess } from '../support/broker-process.ts'
import { RawClient } from '../support/raw-client.ts'
import { never, resume } from './expected-data.ts'

const TOPIC = 'device-status/sensor'

/** Call when the node has a replica, or the will is also stored in etcd. */
export async function writeDevice({ mqttPort }: BrokerProcess): Promise<void> {
  const { client: backend } = await resume(mqttPort, 'backend')
  await backend.subscribe(TOPIC, { qos: 1 })
  await backend.disconnect()
  const device = await RawClient.open(mqttPort, 5)
  await device.connect({
    clientId: 'sensor',
    clean: false,
    keepalive: 0,
    properties: { sessionExpiryInterval: never },
    will: { topic: TOPIC, payload: Buffer.from('offline'), qos: 1, retain: true },
  })
  await device.publishThrough(TOPIC, 'online', { qos: 1, retain: true })
}

/** Asserts that the offline session receives the queued status, and then the will. */
export async function checkDevice({ mqttPort }: BrokerProcess): Promise<void> {
  const { client, isPresent } = await resume(mqttPort, 'backend')
  assert.equal(isPresent, true)
  for (const status of ['online', 'offline'])
    assert.equal(String((await client.take('publish')).payload), status)
  await client.drop()
}
