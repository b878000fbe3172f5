import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import type { LogFields } from '../../core/ports/logger.ts'
import { runCli } from '../cli/run-cli.ts'
import { inProcessNodes, type StartedNode } from '../data-tools/in-process-nodes.ts'
import { addUser, allow, api, change, login, PASSWORD, PERSISTENT } from '../directory/support.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { RawClient } from '../support/raw-client.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { addNamespaces, addQueue, assertReceives, NAMESPACES, publish, SECTIONS } from '../tenants/support.ts'

describe('server-side subscriptions on real nodes', function () {
  this.timeout(120_000)
  const { path, configOf, start } = inProcessNodes()
  let etcd: PrivateEtcd
  before(async () => (etcd = await startPrivateEtcd()))
  after(() => etcd.close())

  const cli = (node: StartedNode, ...args: string[]) =>
    runCli(['sessions', ...args, '--admin', node.adminUrl])
  const subscribe = (node: StartedNode, clientId: string, filter: string) =>
    api(node, 'POST', 'session/subscriptions', { clientId, filter })
  const sessions = (...filters: string[]) => ({
    failoverAfterMs: 600_000,
    autoSubscribe: filters.map(filter => ({ filter })),
  })

  async function startPair(...filters: string[]) {
    const boot = (id: string) =>
      start(configOf(id, { etcd: etcd.url, auth: { directory: true }, sessions: sessions(...filters) }))
    const [a, b] = await Promise.all([boot('a'), boot('b')])
    await addUser(a, 'backend', { superuser: true })
    await addUser(a, 'pump', { acl: ['cmd/#', 'request', '$queue/jobs'].map(topic => allow(topic)) })
    return { a, b, backend: await login(b, 'backend') }
  }

  it('deliver the response to a request that follows CONNECT, survive migration, and respect a revocation', async () => {
    const { a, b, backend } = await startPair('cmd/${clientid}/#')
    await backend.subscribe('request')
    await publish(backend, 'cmd/pump/config', 'retained', true)
    const first = await RawClient.open(a.mqttPort, 4)
    first.send(
      { cmd: 'connect', clientId: 'pump', clean: false, username: 'pump', password: Buffer.from(PASSWORD) },
      { cmd: 'publish', topic: 'request', payload: '', qos: 0, dup: false, retain: false },
    )
    await backend.take('publish')
    await publish(backend, 'cmd/pump', 'response')
    await first.expect('connack')
    await assertReceives(first, ['cmd/pump/config=retained', 'cmd/pump=response'])
    await first.disconnect()

    await publish(backend, 'cmd/pump', 'queued')
    const moved = await login(b, 'pump', PERSISTENT)
    await publish(backend, 'cmd/pump', 'live')
    await assertReceives(moved, ['cmd/pump=queued', 'cmd/pump=live'])

    await change(a, 'PATCH', 'users/pump', { acl: [allow('cmd/pump/public')] })
    const assertRestricted = async (client: RawClient): Promise<void> => {
      for (const topic of ['cmd/pump', 'cmd/pump/public']) await publish(backend, topic, 'x')
      await assertReceives(client, ['cmd/pump/public=x'])
    }
    await assertRestricted(moved)
    await assertRestricted(await login(a, 'pump'))
  })

  it('send retained messages once when the right is granted later, to connected and to migrating sessions', async () => {
    const { a, b, backend } = await startPair('fleet/#')
    await publish(backend, 'fleet/config', 'v1', true)
    await addUser(a, 'valve', { acl: [allow('other')] })
    await (await login(a, 'valve', PERSISTENT)).disconnect()
    const pump = await login(a, 'pump')
    for (const user of ['pump', 'valve'])
      await change(a, 'PATCH', `users/${user}`, { acl: [allow('fleet/#')] })
    const valve = await login(b, 'valve', PERSISTENT)
    for (const client of [pump, valve]) await assertReceives(client, ['fleet/config=v1'])

    await valve.disconnect()
    await change(a, 'PATCH', 'users/pump', { acl: [allow('#')] })
    const returned = await login(a, 'valve', PERSISTENT)
    await publish(backend, 'fleet/news', 'live')
    for (const client of [pump, returned]) await assertReceives(client, ['fleet/news=live'])

    await change(a, 'PATCH', 'users/pump', { acl: [allow('other')] })
    await publish(backend, 'fleet/config', 'v2', true)
    await change(a, 'PATCH', 'users/pump', { acl: [allow('fleet/#')] })
    await assertReceives(pump, ['fleet/config=v2'])
  })

  it('are added through another node to a connected and an offline session', async () => {
    const { a, b, backend } = await startPair()
    await addQueue(a, 'jobs')
    for (const topic of ['cmd/1', 'cmd/2', 'cmd/3']) await publish(backend, topic, 'retained', true)
    const client = await login(a, 'pump', PERSISTENT)
    assert.equal(
      (await cli(b, 'pump', '--subscribe', 'cmd/1', '--qos', '2')).stdout,
      'subscribed pump (connected, on a) to cmd/1 at QoS 2\n',
    )
    for (const filter of ['$share/g/cmd/shared', '$queue/jobs']) await subscribe(b, 'pump', filter)
    for (const topic of ['cmd/shared', '$queue/jobs/job']) await publish(backend, topic, 'x')
    await assertReceives(client, ['cmd/1=retained', 'cmd/shared=x', 'job=x'])
    await client.disconnect()

    await Promise.all(['cmd/2', 'cmd/3'].map(filter => subscribe(b, 'pump', filter)))
    await publish(backend, 'cmd/2', 'live')
    for (const [args, error] of [
      [['pump', '--subscribe', 'secret'], /SUBSCRIPTION_REFUSED: the ACL/],
      [['pump', '--subscribe', '$queue/none'], /no such queue/],
      [['pump', '--subscribe', 'a/#/b'], /misuses a wildcard/],
      [['pump', '--subscribe', 'cmd/${clientid}'], /only in sessions.autoSubscribe/],
      [['pump', '--subscribe', 'a', '--qos', '3'], /--qos/],
      [['pump', '--subscribe', 'a', '--dry-run'], /mutually exclusive/],
      [['pump', '--qos', '1'], /needs --subscribe/],
      [['nobody', '--subscribe', 'a'], /SESSION_UNKNOWN/],
    ] as const)
      assert.match((await cli(b, ...args)).stderr, error)
    await assertReceives(await login(b, 'pump', PERSISTENT), [
      'cmd/2=retained',
      'cmd/3=retained',
      'cmd/2=live',
    ])
  })

  it('stay inside a tenant, with local names', async () => {
    const node = await start(
      configOf('a', { ...SECTIONS, sessions: sessions('%u/%c', '$share/g/work', '$queue/jobs') }),
    )
    await addNamespaces(node)
    const clients = []
    for (const prefix of NAMESPACES) {
      await addQueue(node, `${prefix}jobs`)
      clients.push(await login(node, `${prefix}u`, { clientId: 'lamp' }))
    }
    const { token } = await change(node, 'PUT', 'tenants/acme/tokens/ops', {})
    assert.match(
      (await cli(node, 'lamp', '--subscribe', 'extra', '--token', token as string)).stdout,
      /^subscribed lamp .* to extra/,
    )
    for (const filter of ['#', '$tenant/beta/#', '$tenant/+/extra', '$queue/beta:jobs'])
      assert.match(
        (await cli(node, '$tenant/acme/lamp', '--subscribe', filter)).stderr,
        /SUBSCRIPTION_REFUSED: the filter is outside the client's tenant/,
        filter,
      )
    for (const [index, client] of clients.entries())
      for (const topic of ['extra', 'u/lamp', 'work', '$queue/jobs/job'])
        await publish(client, topic, `${index}`)
    for (const [index, client] of clients.entries())
      await assertReceives(
        client,
        ['u/lamp', 'work', 'job', ...(index === 0 ? ['extra'] : [])].map(topic => `${topic}=${index}`),
      )
  })

  it('are refused and audited while the permissions of a stored session are unknown', async () => {
    const before = await start(configOf('a'))
    await (await login(before, '', { clientId: 'pump', ...PERSISTENT })).disconnect()
    await before.stop()
    await writeFile(path('acl'), 'topic read t\n')
    const logged: (LogFields | undefined)[] = []
    const logger = {
      ...silentLogger,
      info: (_: string, fields?: LogFields) => void logged.push(fields),
      child: () => logger,
    }
    const node = await start(configOf('a', { auth: { anonymous: true, aclFile: path('acl') } }), logger)
    assert.match((await subscribe(node, 'pump', 't')).error?.message ?? '', /cannot be determined/)
    await login(node, '', { clientId: 'pump', ...PERSISTENT })
    await subscribe(node, 'pump', 't')
    assert.partialDeepStrictEqual(
      logged,
      ['SUBSCRIPTION_REFUSED', 'done'].map(outcome => ({ event: 'admin.audit', outcome })),
    )
  })
})
