import assert from 'node:assert/strict'
import { mkdir } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { inProcessNodes } from '../data-tools/in-process-nodes.ts'
import { addUser, api, attempt, change, login, loginCode, PERSISTENT } from '../directory/support.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import {
  addNamespaces,
  addQueue,
  assertIsolated,
  assertReceives,
  publish,
  publishEverywhere,
  receive,
  SECTIONS,
  subscribeEverywhere,
} from './support.ts'
import { until } from '../support/polling.ts'
import { BrokerProcess } from '../support/broker-process.ts'

describe('tenants in a cluster', function () {
  this.timeout(200_000)
  const { path, configOf, start } = inProcessNodes()
  let etcd: PrivateEtcd
  let child: BrokerProcess | undefined
  const join = (id: string, sections = {}) =>
    start(configOf(id, { etcd: etcd.url, ...SECTIONS, ...sections }))

  before(async () => (etcd = await startPrivateEtcd()))
  afterEach(() => child?.stop())
  after(() => etcd.close())

  it('stay isolated when their node is killed and fails over', async () => {
    const sessions = { failoverAfterMs: 10_000 }
    const b = await join('b', { sessions })
    await mkdir(path('process'))
    const failing = (child = await BrokerProcess.start(path('process'), {
      ...SECTIONS,
      sessions,
      node: { id: 'a', cluster: configOf('a').node.cluster, dataDir: path('a') },
      coordination: { store: 'etcd', etcd: { endpoints: [etcd.url] } },
      routing: { subackBarrier: 'all', barrierTimeoutMs: 30_000 },
    }))
    const a = { mqttPort: failing.mqttPort, adminUrl: failing.adminUrl }
    await addNamespaces(a)
    await subscribeEverywhere(a)
    await publishEverywhere(a)
    await until(async () => (await failing.metric('grapevine_replica_in_sync')) === 1)
    await failing.kill()
    const owner = async (id: string) => (await api(b, 'GET', `session?clientId=${id}`))['local']
    await until(async () => (await owner('$tenant/acme/all')) !== null)
    await assertIsolated(b)
  })

  it('stay isolated on a node with workers, whose sessions a token lists together', async () => {
    await mkdir(path('process'))
    child = await BrokerProcess.start(path('process'), {
      ...SECTIONS,
      node: { id: 'a', dataDir: path('a'), workers: 2 },
      routing: { subackBarrier: 'all', barrierTimeoutMs: 30_000 },
    })
    const node = { mqttPort: child.mqttPort, adminUrl: child.adminUrl }
    await addNamespaces(node)
    await subscribeEverywhere(node)
    const { token } = await change(node, 'PUT', 'tenants/acme/tokens/ops', {})
    const response = await fetch(`${node.adminUrl}/api/v1/sessions`, {
      headers: { authorization: `Bearer ${String(token)}` },
    })
    const { sessions } = (await response.json()) as { sessions: { clientId: string }[] }
    assert.deepEqual(sessions.map(({ clientId }) => clientId).sort(), ['all', 'outside', 'queue', 'shared'])
    await until(async () => (await api(node, 'GET', 'tenants/acme'))['sessions'] === 4)
    for (const publisher of await publishEverywhere(node)) await publisher.drop()
    await assertIsolated(node)
  })

  it('share their session quota among the nodes, which still resume existing sessions', async () => {
    const [a, b] = await Promise.all([join('a'), join('b')])
    await addNamespaces(a)
    await change(a, 'PATCH', 'tenants/acme', { sessionsMax: 1 })
    await loginCode(a, 'acme:u', { clientId: 'first', ...PERSISTENT })
    await until(async () => (await api(b, 'GET', 'tenants/acme'))['sessions'] === 1)
    assert.equal(await loginCode(b, 'acme:u', { clientId: 'second' }), 0x97)
    const { token } = await change(a, 'PUT', 'tenants/acme/tokens/ops', {})
    const shown = await fetch(`${b.adminUrl}/api/v1/sessions/first`, {
      headers: { authorization: `Bearer ${String(token)}` },
    })
    assert.partialDeepStrictEqual(await shown.json(), {
      owner: { adminUrl: null },
      local: { clientId: 'first' },
    })
    assert.equal((await attempt(b, 'acme:u', { clientId: 'first', ...PERSISTENT })).sessionPresent, true)
  })

  it('leave nothing to a new tenant of their name, even on a node that was offline during the deletion', async () => {
    const single = { sessions: { replicationFactor: 1 } }
    const [a, b] = await Promise.all([join('a', single), join('b', single)])
    await addNamespaces(a)
    await addQueue(a, 'acme:q')
    await change(a, 'PUT', 'roles/acme:r', { acl: [] })
    for (const user of ['acme:u', 'beta:u'])
      await publish(await login(b, user, PERSISTENT), 'kept', user, true)
    await publish(await login(a, 'acme:u', { clientId: 'other' }), '$own/kept', 'x', true)
    const watcher = await login(a, 'beta:u', { clientId: 'watcher' })
    await watcher.subscribe('$SYS/brokers/b/reset', { qos: 1 })
    await b.stop()
    await change(a, 'DELETE', 'tenants/acme')
    await until(async () => (await api(a, 'GET', 'tenants/acme'))['retained'] === 0)
    await delay(7000) // more than the rounds of the census that would release the name
    assert.equal((await api(a, 'PUT', 'tenants/acme', {})).error?.code, 'DIRECTORY_CONFLICT')

    const returned = await join('b', single)
    await receive(watcher, ({ length }) => length === 1)
    await until(async () => (await api(a, 'GET', 'tenants/acme')).status === 404)
    await change(a, 'PUT', 'tenants/acme', {})
    for (const route of ['users', 'roles', 'queues'])
      assert.doesNotMatch(JSON.stringify(await api(a, 'GET', route)), /acme/)
    await addUser(a, 'acme:u', { superuser: true })
    for (const user of ['acme:u', 'beta:u']) {
      const { client, sessionPresent } = await attempt(returned, user, PERSISTENT)
      assert.equal(sessionPresent, user === 'beta:u')
      for (const filter of ['#', '$own/#']) await client.subscribe(filter)
      await assertReceives(client, user === 'beta:u' ? ['kept=beta:u'] : [])
    }
  })
})
