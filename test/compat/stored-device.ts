/**
 * A device of a cluster fixture (stored-cluster.ts), from release d5cbae20 on. It is connected when its node is killed, and its will is only in
 * the journal. Its retained status waits in an offline session's queue, with its stamp.
 */
import assert from 'node:assert/strict'
import type { BrokerProcess } from '../support/broker-process.ts'
import { RawClient } from '../support/raw-client.ts'
import { never, resume } from './expected-data.ts'
import { eventually } from '../support/polling.ts'
import { dumpEtcd } from './etcd-dump.ts'

const TOPIC = 'device-status/sensor'

export async function writeDevice({ mqttPort }: BrokerProcess, etcdUrl: string): Promise<void> {
  const { client: backend } = await resume(mqttPort, 'backend')
  await backend.subscribe(TOPIC, { qos: 1 })
  await backend.disconnect()
  // A node also stores wills in etcd until it has announced its replica.
  await eventually(async () => {
    const device = await RawClient.open(mqttPort, 5)
    await device.connect({
      clientId: 'sensor',
      clean: false,
      keepalive: 0,
      properties: { sessionExpiryInterval: never },
      will: { topic: TOPIC, payload: Buffer.from('offline'), qos: 1, retain: true },
    })
    const isInEtcd = (await dumpEtcd(etcdUrl)).keys.some(({ key }) => key.includes('/wills/'))
    if (isInEtcd) await device.disconnect()
    assert.equal(isInEtcd, false)
    await device.publishThrough(TOPIC, 'online', { qos: 1, retain: true })
  })
}

/** Asserts that the offline session receives the queued status, and then the will. */
export async function checkDevice({ mqttPort }: BrokerProcess): Promise<void> {
  const { client, isPresent } = await resume(mqttPort, 'backend')
  assert.equal(isPresent, true)
  for (const status of ['online', 'offline'])
    assert.equal(String((await client.take('publish')).payload), status)
  await client.drop()
}
