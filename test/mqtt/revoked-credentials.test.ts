import assert from 'node:assert/strict'
import { generateKeyPairSync, type KeyObject } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mock } from 'node:test'
import type { IConnectPacket } from 'mqtt-packet'
import { exportJWK, SignJWT } from 'jose'
import type { AccessPolicy, CredentialSource } from '../../core/ports/access-policy.ts'
import { TokenKey } from '../../core/token-key.ts'
import { ClientRules } from '../../src/auth/client-rules.ts'
import { loadJwtCredentials } from '../../src/auth/jwt-credentials.ts'
import { loadTokenVerifier, type TokenKeys } from '../../src/auth/jwt-keys.ts'
import { tokenKeyOf } from '../../src/auth/key-set.ts'
import { AnsweringServer, json } from '../support/answering-server.ts'
import { until } from '../support/polling.ts'
import { silentLogger } from '../support/silent-logger.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const WILL = { topic: 'will', payload: 'gone', qos: 0 } as const
const DELAYED_WILL = {
  will: { ...WILL, properties: { willDelayInterval: 5 } },
  properties: { sessionExpiryInterval: 60 },
}
const newPair = () => generateKeyPairSync('ec', { namedCurve: 'P-256' })
const [first, second] = [newPair(), newPair()]
const isRevoked = (client: MemoryClient): boolean => client.of('disconnect')[0]?.reasonCode === 0x87

describe('a client whose JWT key is no longer trusted', () => {
  let harness: MqttHarness
  let directory: string

  before(async () => (directory = await mkdtemp(join(tmpdir(), 'grapevine-revoked-'))))
  after(() => rm(directory, { recursive: true }))
  beforeEach(() => (harness = new MqttHarness()))

  async function load(keys: TokenKeys): Promise<number> {
    const jwt = { from: 'password', claims: [], ...keys } as const
    const credentials = await loadJwtCredentials({ jwt }, { clock: harness.clock, logger: silentLogger })
    return harness.broker.setAccess({ credentials: credentials!, tokenKeys: credentials!.keys })
  }

  /** The token has no user name. */
  async function login(
    clientId: string,
    key: KeyObject | Buffer,
    fields: Partial<IConnectPacket> = {},
  ): Promise<MemoryClient> {
    const token = await new SignJWT()
      .setProtectedHeader({ alg: Buffer.isBuffer(key) ? 'HS256' : 'ES256' })
      .sign(key)
    const client = await harness.connect(clientId, {
      username: 'x',
      password: Buffer.from(token),
      will: WILL,
      ...fields,
    })
    await until(async () => {
      await harness.settle()
      return client.of('connack').length > 0
    })
    assert.equal(client.of('connack')[0]?.reasonCode, 0)
    return client
  }

  const keySet = async (...keys: KeyObject[]) => ({
    keys: await Promise.all(keys.map(key => exportJWK(key))),
  })
  const pemOf = (key: KeyObject) => key.export({ type: 'spki', format: 'pem' })

  for (const [setting, signingKey, contents] of [
    ['secretFile', Buffer.from('leaked'), () => ['leaked', 'replacement']],
    ['publicKeyFile', first.privateKey, () => [pemOf(first.publicKey), pemOf(second.publicKey)]],
    [
      'jwks',
      first.privateKey,
      () => [first, second].map(async ({ publicKey }) => JSON.stringify(await keySet(publicKey))),
    ],
  ] as const)
    it(`is disconnected without its will by the reload that replaces ${setting}, and by no other`, async () => {
      const file = join(directory, setting)
      const [old, replacement] = contents()
      await writeFile(file, await old!)
      await load({ [setting]: file })
      const client = await login('c', signingKey)
      assert.equal(await load({ [setting]: file }), 0)
      await writeFile(file, await replacement!)
      assert.equal(await load({ [setting]: file }), 1)
      await harness.settle()
      assert.deepEqual([isRevoked(client), harness.broker.stats.willsPublished], [true, 0])
    })

  it('is disconnected when the JWKS URL drops its key, but not while that URL fails', async () => {
    let served = await keySet(first.publicKey, second.publicKey)
    const server = await AnsweringServer.start(() => json(served))
    try {
      await load({ jwks: server.url })
      const clients = [await login('dropped', first.privateKey), await login('kept', second.privateKey)]
      const passUntil = (isDone: () => boolean) =>
        until(async () => {
          await harness.clock.advance(1000)
          return isDone()
        })
      server.answer = () => ({ status: 503 })
      await harness.clock.advance(300_000)
      await passUntil(() => server.requests.length === 2)
      await harness.clock.advance(290_000)
      assert.deepEqual(clients.map(isRevoked), [false, false])
      served = await keySet(second.publicKey)
      server.answer = () => json(served)
      await passUntil(() => clients.some(isRevoked))
      assert.deepEqual(clients.map(isRevoked), [true, false])
    } finally {
      await server.stop()
    }
  })

  for (const [restarts, secret, wills] of [
    [false, 'replacement', 0],
    [true, 'replacement', 0],
    [true, 'leaked', 1],
  ] as const)
    it(`${wills === 0 ? 'loses' : 'keeps'} its delayed will while offline, if ${restarts ? 'a restart' : 'a reload'} ${wills === 0 ? 'replaces' : 'keeps'} the key`, async () => {
      const secretFile = join(directory, 'secret')
      await writeFile(secretFile, 'leaked')
      await load({ secretFile })
      ;(await login('c', Buffer.from('leaked'), DELAYED_WILL)).vanish()
      await harness.clock.advance(1000)
      if (restarts) harness = await harness.afterCrash()
      await writeFile(secretFile, secret)
      await load({ secretFile })
      await harness.clock.advance(10_000)
      assert.equal(harness.broker.stats.willsPublished, wills)
    })

  it('cannot have its delayed will published early by a clean start with a trusted key', async () => {
    const secretFile = join(directory, 'secret')
    await writeFile(secretFile, 'leaked')
    await load({ secretFile })
    ;(await login('c', Buffer.from('leaked'), DELAYED_WILL)).vanish()
    await writeFile(secretFile, 'replacement')
    await load({ secretFile })
    await login('c', Buffer.from('replacement'))
    assert.equal(harness.broker.stats.willsPublished, 0)
  })

  it('is known to a node that has not seen the key, but only from a key set that was fetched afterwards', async () => {
    const third = newPair()
    let served = await keySet(first.publicKey)
    const server = await AnsweringServer.start(() => ({ status: 503 }))
    try {
      const ports = { clock: harness.clock, logger: silentLogger }
      const keys = (await loadTokenVerifier({ jwks: server.url }, undefined, ports))!
      const isWithdrawn = ({ publicKey }: typeof first) => keys.isWithdrawn(tokenKeyOf(publicKey).fingerprint)
      assert.equal(await isWithdrawn(third), false, 'no key set is available')
      server.answer = () => json(served)
      await harness.clock.advance(11_000)
      assert.deepEqual([await isWithdrawn(third), await isWithdrawn(first)], [true, false])
      served = await keySet(second.publicKey)
      assert.equal(await isWithdrawn(second), false, 'the key is newer than the cached set')
      server.answer = () => ({ status: 503 })
      await harness.clock.advance(301_000)
      const answers = [await isWithdrawn(first), await isWithdrawn(second), await isWithdrawn(newPair())]
      assert.deepEqual(answers, [true, false, false])
    } finally {
      await server.stop()
    }
  })

  it('is looked for only after the keys have changed', async () => {
    const secretFile = join(directory, 'secret')
    await writeFile(secretFile, 'secret')
    await load({ secretFile })
    await login('c', Buffer.from('secret'))
    const check = mock.method(harness.broker.access.credentials as Required<CredentialSource>, 'isProofValid')
    await harness.clock.advance(10_000)
    assert.equal(check.mock.callCount(), 0)
  })

  it('is disconnected in turn, if the key has many clients', async () => {
    harness = new MqttHarness({ connectionsMax: 2000 })
    const proof = new TokenKey('key')
    let isTrusted = true
    harness.broker.setAccess({
      credentials: {
        check: ({ username }, done) => done({ type: 'allowed', username, grant: { proof } }),
        isProofValid: () => isTrusted,
      },
    })
    for (let i = 0; i < 1100; i++) await harness.connect(`c${i}`, { username: 'u' })
    isTrusted = false
    assert.deepEqual([harness.broker.setAccess(), harness.broker.sessions.connectionCount], [1000, 100])
    await harness.clock.advance(1000)
    assert.equal(harness.broker.sessions.connectionCount, 0)
  })
})

describe('a user who is removed from the password file', () => {
  function policyOf(...names: string[]): AccessPolicy {
    const users = new Map(names.map(name => [name, 'hash']))
    return {
      fileNames: { logins: new Map([['auth.passwordFile', users]]), acl: undefined },
      rules: new ClientRules([]),
      credentials: {
        check: ({ username = '' }, done) =>
          done({ type: 'allowed', username, grant: { proof: users.get(username) } }),
        isProofValid: username => users.has(username),
      },
    }
  }

  it('loses its wills, also a delayed one', async () => {
    const harness = new MqttHarness()
    harness.broker.setAccess(policyOf('kept', 'removed'))
    const observer = await harness.connect('observer', { username: 'kept' })
    await harness.subscribe(observer, '#', 0)
    await harness.connect('connected', { username: 'removed', will: WILL })
    for (const username of ['kept', 'removed', 'from-another-source']) {
      const will = { ...WILL, topic: username, properties: { willDelayInterval: 5 } }
      const properties = { sessionExpiryInterval: 60 }
      ;(await harness.connect(username, { username, will, properties })).vanish()
    }
    await harness.settle()
    harness.broker.setAccess(policyOf('kept'))
    await harness.clock.advance(10_000)
    assert.deepEqual(
      observer
        .of('publish')
        .map(({ topic }) => topic)
        .sort(),
      ['from-another-source', 'kept'],
    )
  })

  for (const [kind, fields] of [
    ['its will', { will: WILL, properties: DELAYED_WILL.properties }],
    ['its delayed will', DELAYED_WILL],
  ] as const)
    it(`loses ${kind} if that happens while the node is down`, async () => {
      const disk = new Map<string, Uint8Array>()
      const harness = new MqttHarness({}, undefined, true, disk)
      harness.broker.setAccess(policyOf('kept', 'removed'))
      for (const username of ['kept', 'removed', 'from-another-source'])
        await harness.connect(username, { username, ...fields })
      const next = new MqttHarness({}, undefined, false, new Map(disk))
      next.broker.setAccess(policyOf('kept'))
      await next.restore()
      next.broker.serve('0.0.0')
      await next.clock.advance(10_000)
      assert.equal(next.broker.stats.willsPublished, 2)
      assert.deepEqual(
        next.warnings.map(({ fields }) => fields?.['detail']),
        ['removed: its user was removed'],
      )
    })
})
