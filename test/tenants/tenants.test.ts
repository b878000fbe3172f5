import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { recordMapper } from '../../src/connectors/mapping/source-mapping.ts'
import { runCli } from '../cli/run-cli.ts'
import { inProcessNodes, type StartedNode } from '../data-tools/in-process-nodes.ts'
import {
  addUser,
  allow,
  api,
  assertRevoked,
  attempt,
  change,
  login,
  loginCode,
  mayPublish,
  PASSWORD,
  PERSISTENT,
  type Response,
} from '../directory/support.ts'
import { RawClient } from '../support/raw-client.ts'
import { addNamespaces, addQueue, assertReceives, NAMESPACES, publish, SECTIONS } from './support.ts'

describe('tenants on one node', function () {
  this.timeout(60_000)
  const { path, configOf, start } = inProcessNodes()
  let node: StartedNode

  beforeEach(async () => {
    await writeFile(path('acl'), 'pattern readwrite file/#\n')
    const auth = { ...SECTIONS.auth, aclFile: path('acl') }
    node = await start(configOf('a', { ...SECTIONS, auth, limits: { publishExcess: 'refuse' } }))
    await addNamespaces(node)
  })

  it('apply only their own roles, with local names', async () => {
    await change(node, 'PUT', 'roles/authenticated', { acl: [allow('root')] })
    await change(node, 'PUT', 'roles/acme:authenticated', { acl: [allow('own/${username}/${clientid}')] })
    await addUser(node, 'acme:ann', { clientIds: ['${username}-*'] })
    assert.equal(await loginCode(node, 'acme:ann', { clientId: 'other' }), 0x85)
    const ann = await login(node, 'acme:ann', { clientId: 'ann-1' })
    for (const topic of ['own/ann/ann-1', 'root', 'file/x'])
      assert.equal(await mayPublish(ann, topic), topic.startsWith('own'), topic)
    for (const name of ['beta:bob', 'bob'])
      assert.equal((await api(node, 'PUT', `users/${name}`, { roles: ['acme:authenticated'] })).status, 400)
    for (const record of [
      'users/none:bob',
      'users/:bob',
      'users/acme:',
      'tenants/a%2Fb',
      'tenants/%23',
      'tenants/a%24',
      'tenants/%3Cb%3E',
    ])
      assert.equal((await api(node, 'PUT', record, {})).status, 400, record)
  })

  it('are reached from the root only through a rule for $tenant/, and never in their $SYS', async () => {
    await addUser(node, 'service', { acl: [allow('$tenant/#')] })
    await addQueue(node, 'acme:q')
    const [service, member] = [await login(node, 'service'), await login(node, 'acme:u')]
    await service.subscribe('$tenant/+/usage')
    await member.subscribe('#')
    await member.publishThrough('usage', '7')
    await assertReceives(service, ['$tenant/acme/usage=7'])
    for (const topic of ['$tenant/acme/bill', '$queue/acme:q/a'])
      assert.equal(await publish(service, topic, '1'), 0)
    for (const topic of ['$tenant/acme', '$tenant/acme/$SYS/a', '$tenant/acme$/$SYS/a', '$tenant/none/a'])
      assert.equal(await publish(service, topic, '1'), 0x87, topic)
    assert.equal(await mayPublish(await login(node, 'u', { clientId: '$tenant' }), '$tenant/acme/a'), false)
    assert.equal(await loginCode(node, 'u', { clientId: '$tenant/acme/lamp' }), 0x85)
    await assertReceives(member, ['usage=7', 'bill=1'])
  })

  it('hide their prefix from clients, and refuse names that are too long with it', async () => {
    const credentials = { username: 'acme:u', password: Buffer.from(PASSWORD) }
    const [client, old] = [await RawClient.open(node.mqttPort, 5), await RawClient.open(node.mqttPort, 4)]
    const { properties } = await client.connect({ clientId: '', ...credentials })
    assert.match(properties?.assignedClientIdentifier ?? '', /^auto-/)
    await old.connect({ clientId: 'old', ...credentials })
    await old.subscribe('t')
    assert.deepEqual((await old.subscribe('$share/g')).granted, [0x80])
    for (const topic of ['t', '']) await client.publishThrough(topic, 'x', { properties: { topicAlias: 1 } })
    await assertReceives(old, ['t=x', 't=x'])
    old.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['t'] })
    await old.take('unsuback')
    await publish(client, 't', 'x')
    await assertReceives(old, [])
    const longest = 'x'.repeat(65_535)
    assert.equal(await publish(client, longest, 'x', true), 0x90)
    assert.deepEqual((await client.subscribe(longest)).granted, [0x8f])
    assert.equal(await loginCode(node, 'acme:u', { clientId: 'x'.repeat(256) }), 0x85)
  })

  it('are not affected by a ban of the same client id in another namespace', async () => {
    for (const value of ['lamp', '$tenant/beta/lamp'])
      await api(node, 'POST', 'bans', { by: 'client', value })
    const codes = NAMESPACES.map(prefix => loginCode(node, `${prefix}u`, { clientId: 'lamp' }))
    assert.deepEqual(await Promise.all(codes), [0, 0x8a, 0x8a])
  })

  it('keep dead letters and republished messages inside', async () => {
    await Promise.all([
      addQueue(node, 'acme:dead'),
      addQueue(node, 'dead'),
      addQueue(node, 'acme:q', { filters: ['t'], deadLetters: 'acme:dead' }),
    ])
    assert.equal((await api(node, 'PUT', 'queues/beta:q', { deadLetters: 'acme:dead' })).status, 400)
    assert.equal((await api(node, 'POST', 'queues/acme:q/update', { deadLetters: 'dead' })).status, 400)
    const [member, root] = [await login(node, 'acme:u'), await login(node, 'u')]
    const consumer = await login(node, 'acme:u', { clientId: 'consumer' })
    await consumer.subscribe('$queue/q', { qos: 1 })
    await publish(member, 't', 'rejected')
    consumer.send({
      cmd: 'puback',
      messageId: (await consumer.take('publish')).messageId ?? 0,
      reasonCode: 0x99,
    })
    await consumer.subscribe('$stream/dead', { qos: 1 })
    await assertReceives(consumer, ['t=rejected'])
    await publish(member, '$queue/dead/direct', 'x')
    await publish(root, '$queue/dead/$tenant/acme/foreign', 'x')
    for (const client of [member, root]) await client.subscribe('#')
    assert.equal((await api(node, 'POST', 'queues/acme:dead/republish'))['published'], 2)
    assert.equal((await api(node, 'POST', 'queues/dead/republish'))['published'], 0)
    await assertReceives(member, ['t=rejected', 'direct=x'])
    await assertReceives(root, [])
  })

  it('pass only their own rules, whose results stay inside', async () => {
    const copy = (topic: string) => ({
      name: topic,
      filters: ['t', '$queue/#'],
      republish: { topic, payload: '${tenant},${user},${topic}' },
    })
    const rules = [
      copy('root'),
      { ...copy('any'), tenant: '*' },
      { name: 'own', tenant: 'acme', filters: ['t'], rewrite: 'moved' },
    ]
    await change(node, 'PUT', 'rules', { rules })
    await addQueue(node, 'beta:q')
    const [acme, beta, root] = [
      await login(node, 'acme:u'),
      await login(node, 'beta:u'),
      await login(node, 'u'),
    ]
    for (const client of [acme, beta, root]) await client.subscribe('#')
    for (const client of [acme, beta, root]) await publish(client, 't', 'x')
    await publish(beta, '$queue/q/a', 'x')
    await assertReceives(acme, ['moved=x', 'any=acme,u,t'])
    await assertReceives(beta, ['t=x', 'any=beta,u,t', 'any=beta,u,$queue/q/a'])
    await assertReceives(root, ['t=x', 'root=,u,t'])
  })

  it('are not entered by a root rule that takes its topic from the message', async () => {
    const rules = [
      { name: 'move', filters: ['move'], rewrite: '${json.to}' },
      { name: 'copy', filters: ['copy'], republish: { topic: '${json.to}' } },
    ]
    await change(node, 'PUT', 'rules', { rules })
    await addQueue(node, 'acme:q')
    const [member, root] = [await login(node, 'acme:u'), await login(node, 'u')]
    for (const filter of ['#', '$queue/q']) await member.subscribe(filter, { qos: 1 })
    await root.subscribe('t')
    for (const to of ['$tenant/acme/t', '$queue/acme:q/t', 't'])
      for (const { name } of rules) await publish(root, name, JSON.stringify({ to }))
    await assertReceives(root, ['t={"to":"t"}', 't={"to":"t"}'])
    await publish(member, '$queue/q/last', 'x')
    await assertReceives(member, ['last=x'])
  })

  it('are not entered by a Kafka record that chooses its topic', () => {
    const map = recordMapper({ mqttTopic: '${key}/acme/t', qos: 1, retain: false }, 128)
    const record = { topic: 'k', key: Buffer.from('$tenant'), value: undefined, headers: new Map() }
    assert.throws(() => map(record), /begins with \$/)
  })

  it('keep the session slot of a client with a will during its takeover', async () => {
    await change(node, 'PATCH', 'tenants/acme', { sessionsMax: 1 })
    const device = {
      ...PERSISTENT,
      clean: true,
      clientId: 'device',
      will: { topic: 'status', payload: Buffer.from('off') },
    }
    await login(node, 'acme:u', device)
    for (let i = 0; i < 10; i++) {
      const [code] = await Promise.all([
        loginCode(node, 'acme:u', { clientId: `other-${i}`, ...PERSISTENT }),
        login(node, 'acme:u', device),
      ])
      assert.equal(code, 0x97)
    }
  })

  it('have quotas that affect no other tenant', async () => {
    await change(node, 'PATCH', 'tenants/acme', { sessionsMax: 2, usersMax: 2, retainedMax: 1 })
    const batch = { users: [{ name: 'acme:b' }, { name: 'acme:c' }] }
    assert.equal((await api(node, 'POST', 'users', batch)).error?.code, 'DIRECTORY_FULL')
    await addUser(node, 'acme:c')
    await loginCode(node, 'acme:u', { clientId: 'offline', ...PERSISTENT })
    const [member, other] = [await login(node, 'acme:u'), await login(node, 'beta:u')]
    assert.equal(await loginCode(node, 'acme:u', { clientId: 'third' }), 0x97)
    assert.equal((await attempt(node, 'acme:u', { clientId: 'offline', ...PERSISTENT })).sessionPresent, true)
    for (const [topic, payload, code] of [
      ['a', '1', 0],
      ['b', '1', 0x97],
      ['a', '22', 0],
      ['a', '', 0],
      ['b', '1', 0],
    ] as const)
      assert.deepEqual(
        [await publish(member, topic, payload, true), await publish(other, topic, payload, true)],
        [code, 0],
      )
    assert.partialDeepStrictEqual(await api(node, 'GET', 'tenants/acme'), { sessions: 2, retained: 1 })

    await change(node, 'PATCH', 'tenants/acme', { publishesPerSecond: 1 })
    for (const client of [member, other]) {
      const codes = []
      for (let i = 0; i < 100; i++) codes.push(await publish(client, 't', 'x'))
      assert.equal(codes.includes(0x97), client === member)
    }
  })

  describe('with a token', () => {
    let token: string
    beforeEach(
      async () => (token = (await change(node, 'PUT', 'tenants/acme/tokens/ops', {}))['token'] as string),
    )

    async function call(method: string, route: string, body?: object): Promise<Response> {
      const response = await fetch(node.adminUrl + (route.startsWith('/') ? route : `/api/v1/${route}`), {
        method,
        headers: { authorization: `Bearer ${token}`, ...(body && { 'content-type': 'application/json' }) },
        ...(body && { body: JSON.stringify(body) }),
      })
      return { ...((await response.json()) as object), status: response.status }
    }

    it('are refused on every route of the OpenAPI document but the listed ones', async () => {
      const paths = (await api(node, 'GET', 'openapi.json'))['paths'] as Record<string, object>
      const unlisted = { '/nodes/a/api/v1/users': { get: {} }, '/api/v1/directory/census': { post: {} } }
      const open: string[] = []
      for (const [route, methods] of Object.entries({ ...paths, ...unlisted }))
        for (const method of Object.keys(methods))
          if ((await call(method.toUpperCase(), route.replace(/\{\w+\}/g, 'x'))).status !== 403)
            open.push(`${method} ${route.replace('/api/v1/', '')}`)
      const records = ['users/{name}', 'roles/{name}']
      const expected = {
        get: [
          ...records,
          'users',
          'roles',
          'sessions',
          'sessions/{clientId}',
          'session',
          'sorted-sessions',
          'retained',
          'retained/message',
          'queues',
          'whoami',
        ],
        delete: [...records, 'session', 'session/binding', 'session/subscriptions', 'retained'],
        put: records,
        patch: records,
        post: ['kick', 'publish', 'session/subscriptions'],
      }
      assert.deepEqual(
        open.sort(),
        Object.entries(expected)
          .flatMap(([method, routes]) => routes.map(route => `${method} ${route}`))
          .sort(),
      )
      assert.equal((await call('PUT', 'users/x', { passwordHash: 'x' })).status, 403)
      assert.equal((await call('POST', 'kick', { by: 'address', value: '127.0.0.1' })).status, 403)
    })

    it('see and change only their own data, under local names', async () => {
      const [own, ...others] = await Promise.all(
        NAMESPACES.map(async prefix => {
          await addQueue(node, `${prefix}q`, { filters: ['jobs/#'] })
          const client = await login(node, `${prefix}u`, {
            clientId: 'lamp',
            will: { topic: 'will', payload: 'x' },
          })
          await publish(client, 'kept', 'x', true)
          await client.subscribe('cmd')
          return client
        }),
      )
      await call('PUT', 'roles/r', { acl: [allow('#')] })
      await call('PATCH', 'users/u', { roles: ['r'] })
      for (const [route, field, item] of [
        ['users', 'users', { name: 'u', roles: ['r'] }],
        ['roles', 'roles', { name: 'r', acl: [allow('#')] }],
        ['sessions?all=true', 'sessions', { clientId: 'lamp', username: 'u' }],
        ['sorted-sessions?sort=queued', 'sessions', { clientId: 'lamp', username: 'u' }],
        ['retained', 'messages', { topic: 'kept' }],
        ['queues', 'queues', { name: 'q', filters: ['jobs/#'] }],
      ] as const) {
        const response = await call('GET', route)
        assert.equal((response[field] as object[]).length, 1, route)
        assert.partialDeepStrictEqual(response[field], [item])
        assert.doesNotMatch(JSON.stringify(response), /acme|beta/)
      }
      assert.partialDeepStrictEqual(await call('GET', 'sorted-sessions?after=a'), { total: 1, offset: 0 })
      assert.partialDeepStrictEqual(await call('GET', 'sessions/lamp'), {
        will: { topic: 'will' },
        contents: { subscriptions: [{ filter: 'cmd' }] },
      })
      for (const route of ['users/beta:u', 'retained/message?topic=$tenant/beta/kept'])
        assert.equal((await call('GET', route)).status, 404)
      await call('POST', 'publish', { topic: 'cmd', payload: 'on', qos: 1 })
      await assertReceives(own as RawClient, ['cmd=on'])
      assert.equal((await call('DELETE', 'retained?filter=%23'))['count'], 1)
      await call('POST', 'kick', { by: 'client', value: 'lamp' })
      await own?.closed()
      for (const client of others) {
        await client.subscribe('kept')
        await assertReceives(client, ['kept=x'])
      }
    })

    it('lose access when the token or the tenant is deleted, also on loopback', async () => {
      const cli = async (...words: string[]) =>
        JSON.parse(
          (await runCli(['tenants', ...words, '--json', '--admin', node.adminUrl])).stdout,
        ) as Response
      await change(node, 'DELETE', 'tenants/acme/tokens/ops')
      assert.equal((await call('GET', 'whoami')).status, 401)
      token = (await cli('token', 'acme', 'audit', '--viewer'))['token'] as string
      await cli('set', 'acme', '--users-max', '5')
      const { usersMax, tokens } = await api(node, 'GET', 'tenants/acme')
      assert.deepEqual([usersMax, tokens], [5, [{ name: 'audit', role: 'viewer' }]])
      assert.partialDeepStrictEqual(await call('GET', 'whoami'), { name: 'acme:audit', role: 'viewer' })
      assert.equal((await call('DELETE', 'users/u')).status, 403)
      const member = await login(node, 'acme:u')
      await change(node, 'DELETE', 'tenants/acme')
      await assertRevoked(member)
      assert.deepEqual([(await call('GET', 'whoami')).status, await loginCode(node, 'acme:u')], [401, 0x87])
    })
  })
})
