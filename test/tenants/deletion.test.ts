import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { inProcessNodes, type StartedNode } from '../data-tools/in-process-nodes.ts'
import { addUser, allow, api, change, login, loginCode, PASSWORD } from '../directory/support.ts'
import { addNamespaces, addQueue, publish, receive, SECTIONS } from './support.ts'
import { until } from '../support/polling.ts'

describe('deleting a tenant or a user', function () {
  this.timeout(60_000)
  const { path, configOf, start } = inProcessNodes()
  let node: StartedNode

  beforeEach(async () => {
    const hash = await hashPassword(PASSWORD, 1)
    await writeFile(path('passwords'), `ann:${hash}\n`)
    await writeFile(path('acl'), 'user ann\ntopic read $tenant/acme/#\n')
    const auth = { ...SECTIONS.auth, passwordFile: path('passwords'), aclFile: path('acl') }
    node = await start(configOf('a', { auth }))
    await addNamespaces(node)
  })

  async function addBridge(remote: StartedNode, name: string, topic: object): Promise<void> {
    const urls = [`mqtt://127.0.0.1:${remote.mqttPort}`]
    const definition = { type: 'mqtt', urls, clientId: name, topics: [topic] }
    assert.equal((await api(node, 'PUT', `connectors/${name}`, { definition })).error, undefined)
  }

  it('sends no deletion of a retained message to another broker', async () => {
    const remote = await start(configOf('remote'))
    const watcher = await login(remote, '')
    await watcher.subscribe('#')
    await addBridge(remote, 'all', { filter: '#', direction: 'out', localPrefix: '$tenant/' })
    await publish(await login(node, 'acme:u'), 'kept', 'x', true)
    await receive(watcher, messages => messages.includes('acme/kept=x'))
    await change(node, 'DELETE', 'tenants/acme')
    await until(async () => (await api(node, 'GET', 'tenants/acme'))['retained'] !== 1)
    await publish(await login(node, 'beta:u'), 'last', 'x')
    await receive(watcher, messages => messages.includes('beta/last=x'))
    assert.equal((await api(remote, 'GET', 'retained/message?topic=acme/kept')).status, 200)
  })

  it('is refused while other objects name the tenant, and lists them when forced', async () => {
    const remote = await start(configOf('remote'))
    await addBridge(remote, 'feed', { filter: '#', direction: 'in', localPrefix: '$tenant/acme/' })
    await addQueue(node, 'export', { filters: ['$tenant/acme/#'] })
    await addQueue(node, 'unrelated', { filters: ['$tenant/acme-2/#', '$tenant/+/usage'] })
    await change(node, 'PUT', 'rules', {
      rules: [{ name: 'r', tenant: 'acme', filters: ['t'], rewrite: 'u' }],
    })
    await change(node, 'PUT', 'roles/billing', { acl: [allow('$tenant/acme$/$queue/q/#')] })
    await addUser(node, 'service', { acl: [allow('eq $tenant/acme/#')] })
    // In another tenant, this is a local topic.
    await addUser(node, 'beta:unrelated', { acl: [allow('$tenant/acme/#')] })
    await api(node, 'POST', 'bans', { by: 'user', value: 'acme:banned' })
    const { error } = await api(node, 'DELETE', 'tenants/acme')
    assert.equal(error?.code, 'DIRECTORY_CONFLICT')
    assert.equal(await loginCode(node, 'acme:u'), 0)
    const listed = String((await change(node, 'DELETE', 'tenants/acme?force=true'))['references'])
    for (const name of ['connector "feed"', 'queue "export"', 'rule "r"', 'role "billing"', 'user "service"'])
      assert.ok(error.message.includes(name) && listed.includes(name), name)
    for (const name of ['acme:banned', 'auth.aclFile']) assert.ok(listed.includes(name), name)
    assert.doesNotMatch(listed, /unrelated/)
    assert.deepEqual((await change(node, 'PUT', 'tenants/acme-2', {}))['references'], ['queue "unrelated"'])
  })

  it('is refused if the password file would accept the user again', async () => {
    await addUser(node, 'ann', { password: 'replaced' })
    assert.match(
      (await api(node, 'DELETE', 'users/ann')).error?.message ?? '',
      /auth.passwordFile.*--disable/,
    )
    assert.equal(await loginCode(node, 'ann'), 0x87)
    await writeFile(path('passwords'), '')
    await change(node, 'POST', 'reload', {})
    assert.deepEqual((await change(node, 'DELETE', 'users/ann'))['references'], ['rules in auth.aclFile'])
  })

  it('names the sources that may still accept a deleted user', async () => {
    await writeFile(path('secret'), 'a signing secret of at least 32 bytes')
    const other = await start(
      configOf('b', { auth: { directory: true, jwt: { secretFile: path('secret') } } }),
    )
    await addUser(other, 'ann')
    assert.match(String((await change(other, 'DELETE', 'users/ann'))['references']), /auth.jwt.*disabled/)
  })

  it('refuses a queue for a tenant that is deleted or never existed', async () => {
    await change(node, 'DELETE', 'tenants/beta')
    for (const name of ['beta:q', 'none:q'])
      assert.equal((await api(node, 'PUT', `queues/${name}`, {})).error?.code, 'TENANT_UNKNOWN')
  })
})
