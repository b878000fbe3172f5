/**
 * The contents of a cluster with managed etcd and replication factor 3: users, roles, a tenant, a rule, and the sample of sample-data.ts.
 * Only its backup is a fixture, because etcd's own files contain the voters' ports.
 */
import assert from 'node:assert/strict'
import { runCli } from '../cli/run-cli.ts'
import { adminRequest, assertSample, writeSample, type NodeAddress } from '../data-tools/sample-data.ts'
import { addUser, allow, change, login, loginCode, mayPublish } from '../directory/support.ts'
import { eventually, ManagedCluster, VOTERS } from '../managed-etcd/managed-cluster.ts'

const NEVER = 0xffff_ffff
const KEPT = { clientId: 'device', clean: false, properties: { sessionExpiryInterval: NEVER } }
/** Both use the same client id and topics, each in its own namespace. */
const USERS = ['ann', 'acme:ann']

export const managedSettings = {
  auth: { anonymous: true, directory: true, tenants: true },
  sessions: { replicationFactor: 3, inSyncReplicasMin: 2, expiryIntervalMax: NEVER, failoverAfterMs: 10_000 },
}

/** Starts the cluster and fills it. */
export async function fillManagedCluster(cluster: ManagedCluster): Promise<NodeAddress> {
  await cluster.request('a', 'init')
  await cluster.start(...VOTERS)
  await cluster.healthy()
  const node = await cluster.ready('a')
  await change(node, 'PUT', 'roles/anonymous', { acl: [allow('#'), allow('$queue/#')] })
  await eventually(() => change(node, 'PUT', 'tenants/acme', { usersMax: 5 }))
  await addUser(node, 'disabled', { disabled: true })
  for (const name of USERS) {
    await change(node, 'PUT', `roles/${name}`, { acl: [allow('own/#')] })
    await addUser(node, name, { roles: [name] })
    const device = await login(node, name, KEPT)
    await device.subscribe('own/queued', { qos: 1 })
    await device.disconnect()
    const publisher = await login(node, name)
    await publisher.publishThrough('own/queued', `queued for ${name}`, { qos: 1 })
    await publisher.publishThrough('own/state', `retained for ${name}`, { qos: 1, retain: true })
    await publisher.disconnect()
  }
  const rule = { name: 'valid', filters: ['own/json'], schema: { type: 'object' } }
  await adminRequest(node, 'PUT', 'rules', { rules: [rule] })
  await writeSample(node, 'sample')
  return node
}

/** Checks and consumes what `fillManagedCluster` wrote. */
export async function assertManagedContents(node: NodeAddress): Promise<void> {
  await assertSample(node, 'sample')
  assert.notEqual(await loginCode(node, 'disabled'), 0)
  assert.partialDeepStrictEqual(await adminRequest(node, 'GET', 'tenants/acme'), { usersMax: 5 })
  for (const name of USERS) {
    const device = await eventually(() => login(node, name, KEPT))
    assert.equal(String((await device.take('publish')).payload), `queued for ${name}`)
    await device.subscribe('own/state')
    assert.equal(String((await device.take('publish')).payload), `retained for ${name}`)
    assert.equal(await mayPublish(device, 'own/text'), true)
    assert.equal(await mayPublish(device, 'foreign'), false)
    assert.equal(await mayPublish(device, 'own/json'), name !== 'ann', 'the rule covers the root namespace')
    await device.disconnect()
  }
}

/** Writes the fixture with the software of this tree. */
export async function writeClusterBackup(directory: string): Promise<void> {
  const cluster = await ManagedCluster.create()
  cluster.sections = managedSettings
  let isFailed = true
  try {
    const { adminUrl } = await fillManagedCluster(cluster)
    const { code, stderr } = await runCli(['backup', directory, '--all', '--admin', adminUrl])
    assert.equal(code, 0, stderr)
    isFailed = false
  } finally {
    await cluster.close(isFailed)
  }
}
