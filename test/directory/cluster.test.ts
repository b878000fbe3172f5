import assert from 'node:assert/strict'
import { migrate } from '../../src/data-tools/migrate.ts'
import { inProcessNodes, quiet } from '../data-tools/in-process-nodes.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import {
  addUser,
  allow,
  api,
  assertRevoked,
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

describe('the directory of a cluster with etcd', function () {
  this.timeout(120_000)
  const { configOf, start } = inProcessNodes()
  const auth = { directory: true }
  let etcd: PrivateEtcd
  const join = (id: string) => start(configOf(id, { etcd: etcd.url, auth }))

  before(async () => (etcd = await startPrivateEtcd()))
  after(() => etcd.close())

  it('accepts a new user on every node, and disconnects it everywhere without wills when it is disabled', async () => {
    const nodes = await Promise.all([join('a'), join('b'), join('c')])
    const [a, b] = nodes
    await Promise.all([addUser(a, 'ann', { acl: [allow('#')] }), addUser(b, 'root', { superuser: true })])
    const root = await login(a, 'root')
    await root.subscribe('#')
    const will = { topic: 'will', payload: Buffer.from('gone') }
    const clients = await Promise.all(
      nodes.map((node, i) => login(node, 'ann', { clientId: `ann-${i}`, will })),
    )
    await change(b, 'PATCH', 'users/ann', { disabled: true })
    await Promise.all(clients.map(assertRevoked))
    for (const node of nodes) await mayPublish(await login(node, 'root', { clientId: '' }), 'later')
    assert.deepEqual(await root.drainPayloads(), ['later', 'later', 'later'])
    assert.partialDeepStrictEqual(
      (await api(a, 'GET', 'directory'))['members'],
      nodes.map(() => ({ sequence: 3 })),
    )
  })

  it('withholds the messages of a migrated offline session that has lost its role', async () => {
    const [a, b] = await Promise.all([join('a'), join('b')])
    await change(a, 'PUT', 'roles/reader', { acl: [allow('#')] })
    await addUser(a, 'ann', { roles: ['reader'] })
    await addUser(a, 'root', { superuser: true })
    await leaveSession(a, 'ann', '#')
    await until(async () => (await api(a, 'POST', 'drain', {})).status < 300)
    await until(async () => (await api(a, 'GET', 'drain'))['state'] === 'drained')
    const root = await login(b, 'root')
    await mayPublish(root, 'before')
    await change(b, 'PATCH', 'users/ann', { roles: [] })
    await mayPublish(root, 'after')
    assert.equal((await localCounts(b)).queued, 1)
    const { client, sessionPresent } = await attempt(b, 'ann', PERSISTENT)
    assert.deepEqual([sessionPresent, await client.drainPayloads()], [true, []])
  })

  it('migrates the users of a standalone node, unless the cluster has its own', async () => {
    const options = { ...quiet, discardConflicts: false, isDryRun: false }
    for (const id of ['a', 'b']) {
      const standalone = await start(configOf(id, { auth }))
      await addUser(standalone, `user-${id}`)
      await standalone.stop()
    }
    await migrate(configOf('a', { etcd: etcd.url }), options)
    const second = configOf('b', { etcd: etcd.url })
    await assert.rejects(migrate(second, options), { code: 'CLUSTER_CONFLICT', message: /users and roles/ })
    await migrate(second, { ...options, discardConflicts: true })
    const b = await join('b')
    assert.deepEqual([await loginCode(b, 'user-a'), await loginCode(b, 'user-b')], [0, 0x87])
  })

  it('never has both a tenant and a member that would not isolate it', async () => {
    const a = await start(configOf('a', { etcd: etcd.url, auth: { ...auth, tenants: true } }))
    const open = configOf('b', { etcd: etcd.url })
    const b = await start(open)
    assert.match(
      (await api(a, 'PUT', 'tenants/acme', {})).error?.message ?? '',
      /may not isolate tenants: b;/,
    )
    await b.stop()
    await until(async () => (await api(a, 'PUT', 'tenants/acme', {})).status === 200)
    await assert.rejects(start(open), { code: 'CONFIG_INVALID', message: /has tenants/ })
  })
})
