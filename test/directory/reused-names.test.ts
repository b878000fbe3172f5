import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { SignJWT } from 'jose'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { restore } from '../../src/data-tools/restore.ts'
import { inProcessNodes, quiet, type StartedNode } from '../data-tools/in-process-nodes.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { addQueue, assertReceives, publish } from '../tenants/support.ts'
import {
  addUser,
  allow,
  api,
  attempt,
  change,
  leaveSession,
  localCounts,
  login,
  mayPublish,
  PASSWORD,
  PERSISTENT,
} from './support.ts'
import { until } from '../support/polling.ts'

const JWT_SECRET = 'a signing secret of at least 32 bytes'

describe('a name that is used again', function () {
  this.timeout(120_000)
  const { path, configOf, start, backUp } = inProcessNodes()
  let etcd: PrivateEtcd
  const config = (id: string, dir = id) =>
    configOf(id, {
      dir,
      etcd: etcd.url,
      auth: {
        directory: true,
        tenants: true,
        passwordFile: path('passwords'),
        jwt: { secretFile: path('secret') },
      },
      sessions: { replicationFactor: 1 },
    })

  before(async () => (etcd = await startPrivateEtcd()))
  after(() => etcd.close())
  beforeEach(async () => {
    await writeFile(path('passwords'), `filed:${await hashPassword(PASSWORD, 1)}\n`)
    await writeFile(path('secret'), JWT_SECRET)
  })

  async function resume(node: StartedNode, name: string, options = {}): Promise<unknown[]> {
    const { client, reasonCode, sessionPresent } = await attempt(node, name, { ...PERSISTENT, ...options })
    assert.equal(reasonCode, 0)
    return [sessionPresent, ...(await client.drainPayloads())]
  }

  it('gets no session, message or will of a user that was deleted while its node was down', async () => {
    const [a, b] = await Promise.all([start(config('a')), start(config('b'))])
    await change(a, 'PUT', 'roles/authenticated', { acl: [allow('#')] })
    const listed = ['local', 'moved', 'absent', 'edited']
    for (const name of [...listed, 'app']) await addUser(a, name)
    for (const name of [...listed, 'filed']) await leaveSession(b, name, 'cmd')
    // This user gets its record only after its session.
    await addUser(a, 'filed')
    const will = { topic: 'will', payload: 'x', retain: true, properties: { willDelayInterval: 600 } }
    await (await login(b, 'local', { ...PERSISTENT, will })).disconnect(0x04)
    await mayPublish(await login(b, 'app'), 'cmd')
    await b.stop()
    for (const name of ['local', 'moved', 'absent', 'filed']) {
      await change(a, 'PUT', `users/${name}`, {})
      await change(a, 'DELETE', `users/${name}`)
    }
    for (const name of ['local', 'moved', 'filed', 'edited']) await addUser(a, name)
    const returned = await start(config('b'))
    assert.deepEqual(await resume(a, 'moved'), [false])
    assert.deepEqual(await resume(returned, 'local'), [false])
    assert.deepEqual(await resume(returned, 'filed'), [false])
    assert.deepEqual(await resume(returned, 'edited'), [true, 'cmd'])
    await until(async () => (await localCounts(returned)).sessions === 3)
    assert.equal((await api(returned, 'GET', 'retained/message?topic=will')).status, 404)
  })

  it('gets no session, backlog or retained message from a backup of the former tenant', async () => {
    const node = await start(config('a'))
    // These users have no record, so only their tenant tells them apart.
    const token = async (tenant: string) => {
      const jwt = new SignJWT({ sub: `${tenant}:u` }).setProtectedHeader({ alg: 'HS256' })
      return { password: Buffer.from(await jwt.setExpirationTime('1h').sign(Buffer.from(JWT_SECRET))) }
    }
    const create = async (tenant: string) => {
      await change(node, 'PUT', `tenants/${tenant}`, {})
      await change(node, 'PUT', `roles/${tenant}:authenticated`, { acl: [allow('#'), allow('$queue/#')] })
    }
    for (const tenant of ['acme', 'beta']) {
      await create(tenant)
      await addQueue(node, `${tenant}:q`, { filters: ['#'] })
      const client = await login(node, `${tenant}:u`, { ...PERSISTENT, ...(await token(tenant)) })
      await client.subscribe('#', { qos: 1 })
      await publish(client, 'kept', tenant, true)
    }
    const file = await backUp(node)
    await change(node, 'DELETE', 'tenants/acme')
    await until(async () => (await api(node, 'GET', 'tenants/acme')).status === 404)
    for (const tenant of ['acme', 'beta']) await create(tenant)
    await addQueue(node, 'acme:q', { filters: ['#'] })
    await node.stop()
    await restore(file, config('a', 'restored'), {
      ...quiet,
      discardReplica: false,
      isNodeIdConfigured: true,
    })
    const restored = await start(config('a', 'restored'))
    const found = async (tenant: string) => [
      (await api(restored, 'GET', `tenants/${tenant}`))['retained'],
      ...(await resume(restored, `${tenant}:u`, await token(tenant))),
    ]
    assert.deepEqual(await found('acme'), [0, false])
    assert.deepEqual(await found('beta'), [1, true, 'beta'])
    const consumer = await login(restored, 'acme:u', await token('acme'))
    await consumer.subscribe('$queue/q', { qos: 1 })
    await until(async () => (await publish(consumer, '$queue/q/new', 'x', false)) === 0)
    await assertReceives(consumer, ['new=x'])
    await publish(consumer, 'own', 'x', true)
    await restored.stop()
    assert.equal((await api(await start(config('a', 'restored')), 'GET', 'tenants/acme'))['retained'], 1)
  })
})
