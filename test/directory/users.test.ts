import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { generate } from 'mqtt-packet'
import { writeFile } from 'node:fs/promises'
import { SignJWT } from 'jose'
import { restore } from '../../src/data-tools/restore.ts'
import { runCli } from '../cli/run-cli.ts'
import { inProcessNodes, quiet, type StartedNode } from '../data-tools/in-process-nodes.ts'
import { silentLogger } from '../support/silent-logger.ts'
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
  PASSWORD,
  PERSISTENT,
} from './support.ts'

describe('the directory of a standalone node', () => {
  const { path, configOf, start, backUp } = inProcessNodes()
  const JWT_SECRET = 'a signing secret of at least 32 bytes'
  const auth = () => ({ directory: true, anonymous: true, jwt: { secretFile: path('secret') } })
  let node: StartedNode
  let log: string

  beforeEach(async () => {
    log = ''
    const logger = {
      ...silentLogger,
      info: (_: string, fields?: object) => void (log += JSON.stringify(fields)),
    }
    await writeFile(path('secret'), JWT_SECRET)
    node = await start(configOf('a', { auth: auth() }), { ...logger, child: () => logger })
  })

  it('denies by default, combines roles so that any denial wins, and applies changes to connected clients', async () => {
    await addUser(node, 'ann')
    const [ann, anonymous] = [await login(node, 'ann'), await login(node, '')]
    assert.equal(await mayPublish(ann, 'own/ann/a'), false)
    await change(node, 'PUT', 'roles/authenticated', { acl: [allow('own/${username}/#')] })
    await change(node, 'PUT', 'roles/anonymous', { acl: [allow('public')] })
    await change(node, 'PUT', 'roles/limited', { acl: [{ ...allow('own/+/b'), permission: 'deny' }] })
    await change(node, 'PATCH', 'users/ann', { roles: ['limited'], acl: [allow('extra')] })
    for (const topic of ['own/ann/a', 'own/ann/b', 'own/bob/a', 'extra', 'public']) {
      assert.equal(await mayPublish(ann, topic), ['own/ann/a', 'extra'].includes(topic), topic)
      assert.equal(await mayPublish(anonymous, topic), topic === 'public', topic)
    }
    assert.equal((await api(node, 'DELETE', 'roles/limited')).error?.code, 'DIRECTORY_CONFLICT')
  })

  it('treats SQL, markup, slashes and wildcards in a name as text', async () => {
    await change(node, 'PUT', 'roles/authenticated', { acl: [allow('own/${username}/#')] })
    for (const name of [
      '+',
      '#',
      'ann/a',
      '../head',
      "'; DROP TABLE users; --",
      '<b>%2F',
      '__proto__',
      '$&*',
    ]) {
      await addUser(node, name, { clientIds: ['${username}'] })
      assert.equal((await api(node, 'GET', `users/${encodeURIComponent(name)}`))['name'], name)
      assert.equal(await mayPublish(await login(node, name), 'own/ann/a'), false, name)
      assert.equal(await loginCode(node, name, { clientId: '$&other' }), 0x85)
    }
  })

  it('disconnects the clients whose password or client id is no longer valid', async () => {
    await addUser(node, 'ann')
    const [kept, other] = [await login(node, 'ann', { clientId: 'ann-1' }), await login(node, 'ann')]
    await change(node, 'PATCH', 'users/ann', { clientIds: ['${username}-*'] })
    await assertRevoked(other)
    await kept.settle()
    assert.equal(await loginCode(node, 'ann', { clientId: '' }), 0)
    const { secret } = await change(node, 'PATCH', 'users/ann', { generate: true })
    await assertRevoked(kept)
    assert.equal(await loginCode(node, 'ann', { clientId: 'ann-1' }), 0x87)
    assert.equal(
      await loginCode(node, 'ann', { clientId: 'ann-1', password: Buffer.from(String(secret)) }),
      0,
    )
  })

  it('applies a record without a password to a JWT user', async () => {
    const token = new SignJWT({ sub: 'ann', acl: [allow('from-token')] }).setProtectedHeader({ alg: 'HS256' })
    const password = Buffer.from(await token.setExpirationTime('1h').sign(Buffer.from(JWT_SECRET)))
    await change(node, 'PUT', 'users/ann', { acl: [allow('from-record')] })
    assert.equal(await loginCode(node, 'ann'), 0x87)
    const ann = await login(node, 'ann', { password })
    for (const topic of ['from-token', 'from-record']) assert.ok(await mayPublish(ann, topic), topic)
    await change(node, 'PATCH', 'users/ann', { disabled: true })
    await assertRevoked(ann)
    assert.equal(await loginCode(node, 'ann', { password }), 0x87)
  })

  it("keeps a disabled user's session without queueing, and ends a deleted user's", async () => {
    for (const name of ['ann', 'root']) await addUser(node, name, { superuser: true })
    await leaveSession(node, 'ann', '#')
    const root = await login(node, 'root')
    for (const [topic, disabled] of [
      ['before', false],
      ['during', true],
      ['after', false],
    ] as const) {
      await change(node, 'PATCH', 'users/ann', { disabled })
      await mayPublish(root, topic)
    }
    const ann = await login(node, 'ann', PERSISTENT)
    assert.deepEqual(await ann.drainPayloads(), ['before', 'after'])
    await change(node, 'DELETE', 'users/ann')
    await assertRevoked(ann)
    await addUser(node, 'ann')
    assert.equal((await attempt(node, 'ann', PERSISTENT)).sessionPresent, false)
  })

  it('discards the delayed will of a disabled user', async () => {
    for (const name of ['ann', 'root']) await addUser(node, name, { superuser: true })
    const root = await login(node, 'root')
    await root.subscribe('#')
    const will = { topic: 'will', payload: Buffer.from('gone'), properties: { willDelayInterval: 600 } }
    await (await login(node, 'ann', { ...PERSISTENT, will })).disconnect(0x04)
    for (const disabled of [true, false]) await change(node, 'PATCH', 'users/ann', { disabled })
    // Clean Start ends the session, which would publish the will.
    await login(node, 'ann')
    assert.deepEqual(await root.drainPayloads(), [])
  })

  it('refuses invalid and conflicting writes, and changes nothing', async () => {
    await addUser(node, 'ann')
    for (const [method, route, body, expected] of [
      ['PUT', 'users/ann', { revision: 0 }, /DIRECTORY_CONFLICT.*already exists/],
      ['DELETE', 'users/ann?revision=7', undefined, /DIRECTORY_CONFLICT/],
      ['PATCH', 'users/bob', { disabled: true }, /USER_UNKNOWN/],
      ['DELETE', 'roles/none', undefined, /ROLE_UNKNOWN/],
      ['PUT', 'users/bob', { roles: ['none'] }, /BAD_REQUEST.*not defined/],
      ['PUT', 'users/bob', { password: 'x', generate: true }, /only one of/],
      ['PUT', 'users/bob', { passwordHash: 'plain' }, /none of the formats/],
      ['PUT', 'users/bob', { passwordHash: `$2b$31$${'a'.repeat(53)}` }, /cost must be/],
      ['PUT', 'users/a%00b', {}, /control characters/],
      ['PUT', 'roles/r', { acl: [allow('a/#/b')] }, /has a topic that/],
      ['PUT', 'roles/r', { acl: [allow('${user}')] }, /placeholder/],
      ['PUT', 'roles/r', { acl: [{ ...allow('a'), retian: false }] }, /unknown field/],
      ['PUT', 'roles/r', { acl: [allow('a'.repeat(20_000))] }, /larger than 16 KiB/],
      ['POST', 'users', { users: [{ name: 'x' }, { name: 'x' }] }, /twice/],
      ['POST', 'users', { users: [{ name: 'x' }, { name: '' }] }, /name is empty/],
      ['POST', 'directory/notice', {}, /FORBIDDEN/],
    ] as const)
      assert.match(JSON.stringify((await api(node, method, route, body)).error), expected)
    assert.equal((await change(node, 'PUT', 'users/bob', {}))['revision'], 2)
  })

  it('audits changes, and shows hashes only in an export', async () => {
    await addUser(node, 'ann', { superuser: true })
    await api(node, 'PUT', 'users/bob', { pasword: PASSWORD })
    const { users } = await api(node, 'POST', 'directory/export')
    assert.match(JSON.stringify(users), /\$7\$/)
    await change(node, 'POST', 'users', { users, overwrite: true })
    assert.match(log, /ann.*superuser/)
    const shown = JSON.stringify([await api(node, 'GET', 'users'), await api(node, 'GET', 'users/ann')])
    assert.doesNotMatch(log + shown, /horse|\$7\$/)
  })

  it('lists users in pages', async () => {
    await change(node, 'POST', 'users', { users: ['b3', 'a', 'b1', 'b2'].map(name => ({ name })) })
    const page = (query: string) => api(node, 'GET', `users?prefix=b&limit=2${query}`)
    assert.partialDeepStrictEqual(await page(''), {
      total: 3,
      next: 'b3',
      users: [{ name: 'b1' }, { name: 'b2' }],
    })
    assert.partialDeepStrictEqual(await page('&next=b3'), { next: null, users: [{ name: 'b3' }] })
  })

  it('has the same logins and rights after a restart, and after restoring a backup', async () => {
    await addUser(node, 'ann', { acl: [allow('allowed')] })
    await addUser(node, 'root', { superuser: true })
    await leaveSession(node, 'ann', '#')
    const file = await backUp(node)
    await node.stop()
    await restore(file, configOf('a', { dir: 'restored' }), {
      ...quiet,
      discardReplica: false,
      isNodeIdConfigured: true,
    })
    for (const dir of ['a', 'restored']) {
      const again = await start(configOf('a', { dir, auth: auth() }))
      const root = await login(again, 'root')
      for (const topic of ['allowed', 'denied']) await mayPublish(root, topic)
      assert.equal((await localCounts(again)).queued, 1)
      assert.equal(await loginCode(again, 'root', { clientId: 'ann' }), 0x85)
    }
  })

  it('has its users named by the restore command', async () => {
    await addUser(node, 'ann')
    await addUser(node, 'bob', { disabled: true })
    await change(node, 'PUT', 'users/lamp', {})
    const file = await backUp(node)
    await node.stop()
    const { cluster, dataDir } = configOf('a', { dir: 'restored' }).node
    const flags = ['--node.cluster', cluster, '--node.dataDir', dataDir, '--auth.anonymous']
    const { stdout, stderr } = await runCli(['restore', file, ...flags])
    assert.match(
      stdout,
      /^put back 3 users and .*\n.*with the password of that time: ann\n.*without a password: lamp\n +disabled: bob\nwarning: passwords/m,
      stderr,
    )
  })

  it('is administered from the command line', async function () {
    this.timeout(180_000)
    const run = (line: string) => runCli([...line.split(' '), '--admin', node.adminUrl])
    await run('roles set device --allow-publish a/# --allow-publish b --deny-publish a/secret')
    const { stdout, stderr } = await run('users add --role device 007 --client-id ${username} --generate')
    assert.match(stderr, /added user 007/)
    const client = await login(node, '007', { password: Buffer.from(stdout.trim()) })
    for (const topic of ['a/1', 'b', 'a/secret'])
      assert.equal(await mayPublish(client, topic), topic !== 'a/secret')
    await run('users update 007 --disable')
    await assertRevoked(client)
    assert.match((await run('users')).stdout, /^007 +disabled +set +no +device +\$\{username\}$/m)
  })

  it("does not let a client id with a slash reach into another client's topics", async () => {
    await addUser(node, 'ann', { acl: [allow('devices/${clientid}/#')] })
    for (const clientId of ['lamp', 'lamp/power', '+', '#'])
      assert.equal(
        await mayPublish(await login(node, 'ann', { clientId }), 'devices/lamp/power'),
        clientId === 'lamp',
        clientId,
      )
  })

  it('serves a burst of devices that log in, publish and disconnect without waiting', async () => {
    await addUser(node, 'ann', { acl: [allow('#')] })
    const reader = await login(node, 'ann')
    await reader.subscribe('#')
    const devices = Array.from({ length: 300 }, () => connect(node.mqttPort, '127.0.0.1').resume())
    await loginCode(node, 'ann', { clientId: 'accepted-last' })
    const reading = generate({ cmd: 'publish', topic: 't', payload: 'x', qos: 0, dup: false, retain: false })
    for (const [i, device] of devices.entries()) {
      const credentials = { clientId: `device-${i}`, username: 'ann', password: Buffer.from(PASSWORD) }
      device.end(Buffer.concat([generate({ cmd: 'connect', ...credentials }), reading]))
    }
    for (const _ of devices) await reader.take('publish')
  })
})
