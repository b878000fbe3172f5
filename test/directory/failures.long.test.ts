import assert from 'node:assert/strict'
import { inProcessNodes } from '../data-tools/in-process-nodes.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import {
  addUser,
  allow,
  api,
  attempt,
  change,
  leaveSession,
  localCounts,
  login,
  loginCode,
  mayPublish,
  PERSISTENT,
} from './support.ts'
import { until } from '../support/polling.ts'

describe('the directory during failures', function () {
  this.timeout(180_000)
  const { configOf, start } = inProcessNodes()
  let etcd: PrivateEtcd
  const join = (id: string, sections = {}) =>
    start(configOf(id, { etcd: etcd.url, auth: { directory: true }, ...sections }))

  before(async () => (etcd = await startPrivateEtcd()))
  after(() => etcd.close())

  it('serves logins while etcd is down, and restores the users when etcd returns empty', async () => {
    const [a, b] = await Promise.all([join('a'), join('b')])
    for (const name of ['ann', 'bob', 'deleted']) await addUser(a, name)
    await change(a, 'DELETE', 'users/deleted')
    await leaveSession(b, 'ann', '#')
    await etcd.kill()
    assert.equal(await loginCode(b, 'ann', PERSISTENT), 0)
    assert.equal((await api(a, 'PUT', 'users/new', {})).error?.code, 'COORDINATION_UNAVAILABLE')
    await etcd.restartEmpty()
    await until(async () => (await api(a, 'PUT', 'users/new', {})).status === 200)
    const c = await join('c')
    assert.equal(await loginCode(c, 'deleted'), 0x87)
    assert.equal(await loginCode(c, 'bob', { clientId: 'ann' }), 0x85)
    assert.equal((await attempt(c, 'ann', PERSISTENT)).sessionPresent, true)
  })

  it('queues nothing for a user that was deleted while its node was down', async () => {
    const [a, b] = await Promise.all([join('a'), join('b')])
    await change(a, 'PUT', 'roles/authenticated', { acl: [allow('#')] })
    for (const name of ['ann', 'bob']) await addUser(a, name)
    await leaveSession(b, 'ann', '#')
    await b.stop()
    await change(a, 'DELETE', 'users/ann')
    const returned = await join('b')
    assert.ok(await mayPublish(await login(returned, 'bob'), 'news'))
    assert.partialDeepStrictEqual(await localCounts(returned), { sessions: 2, queued: 0 })
  })

  it('applies roles and the client id binding to a session after a failover', async () => {
    const [a, b] = await Promise.all([join('a', { sessions: {} }), join('b', { sessions: {} })])
    await change(a, 'PUT', 'roles/reader', { acl: [allow('#')] })
    await addUser(a, 'ann', { roles: ['reader'] })
    await addUser(a, 'root', { superuser: true })
    await until(async () =>
      JSON.stringify(await api(a, 'GET', 'status')).includes('"at":"b","behindSinceMs":null'),
    )
    await leaveSession(a, 'ann', '#')
    await a.stop()
    await until(async () => (await localCounts(b)).sessions === 1)
    assert.equal(await loginCode(b, 'root', { clientId: 'ann' }), 0x85)
    const root = await login(b, 'root')
    await mayPublish(root, 'before')
    await until(async () => (await localCounts(b)).queued === 1)
    await change(b, 'PATCH', 'users/ann', { roles: [] })
    await mayPublish(root, 'after')
    assert.equal((await localCounts(b)).queued, 1)
    const { client, sessionPresent } = await attempt(b, 'ann', PERSISTENT)
    assert.deepEqual([sessionPresent, await client.drainPayloads()], [true, []])
  })
})
