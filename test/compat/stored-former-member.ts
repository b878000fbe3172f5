/**
 * A former member (PROTOCOL 7.5) of a cluster fixture (stored-cluster.ts), from release 4df7eaca on. Node `c` was drained, its session has
 * migrated, and the leader has replaced its keys with one record. The fixture keeps its data directory.
 */
import assert from 'node:assert/strict'
import { spawnCli } from '../cli/run-cli.ts'
import type { BrokerProcess } from '../support/broker-process.ts'
import { eventually, polling } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'
import { dumpEtcd } from './etcd-dump.ts'
import { resume } from './expected-data.ts'

/** The shortest horizon that the configuration allows. */
export const MEMBER_HORIZON_MS = 10_000
const CLIENT_ID = 'migrated'
const TOPIC = 'for-migrated'
const PAYLOAD = 'queued on the former member'

async function hasKey(etcdUrl: string, suffix: string): Promise<boolean> {
  return (await dumpEtcd(etcdUrl)).keys.some(({ key }) => key.endsWith(suffix))
}

export async function writeFormerMember(node: BrokerProcess, etcdUrl: string): Promise<void> {
  const { client } = await resume(node.mqttPort, CLIENT_ID)
  await client.subscribe(TOPIC, { qos: 1 })
  await client.disconnect()
  const publisher = await RawClient.open(node.mqttPort, 5)
  await publisher.connect({ clientId: 'former-publisher' })
  await publisher.publishThrough(TOPIC, PAYLOAD, { qos: 1 })
  await publisher.disconnect()
  const { code, stderr } = await spawnCli(['drain', '--admin', node.adminUrl])
  assert.equal(code, 0, stderr)
  await node.stop()
  await polling({ timeoutMs: 12 * MEMBER_HORIZON_MS, intervalMs: 1000 }).until(
    () => hasKey(etcdUrl, '/former/c'),
    'node c is a former member',
  )
}

/** Asserts that the former member returns from its disk, and that its migrated session follows the client back to it. */
export async function checkFormerMember(start: () => Promise<BrokerProcess>, etcdUrl: string): Promise<void> {
  assert.equal(await hasKey(etcdUrl, '/former/c'), true)
  assert.equal(await hasKey(etcdUrl, '/incarnations/c'), false)
  const { mqttPort } = await start()
  const client = await eventually(async () => {
    const { client, isPresent, reasonCode } = await resume(mqttPort, CLIENT_ID)
    assert.deepEqual({ reasonCode, isPresent }, { reasonCode: 0, isPresent: true })
    return client
  })
  assert.equal(String((await client.take('publish')).payload), PAYLOAD)
  await client.drop()
}
