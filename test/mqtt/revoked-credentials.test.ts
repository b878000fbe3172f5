import assert from 'node:assert/strict'
import { generateKeyPairSync, type KeyObject } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { exportJWK, SignJWT } from 'jose'
import type { AccessPolicy } from '../../core/ports/access-policy.ts'
import { TokenKey } from '../../core/token-key.ts'
import { ClientRules } from '../../src/auth/client-rules.ts'
import { loadJwtCredentials } from '../../src/auth/jwt-credentials.ts'
import type { TokenKeys } from '../../src/auth/jwt-keys.ts'
import { recordPublisher, revocationCheck } from '../../src/mqtt/delayed/publisher-check.ts'
import { sources } from '../../src/mqtt/publish-origin.ts'
import { SessionRights } from '../../src/mqtt/session/session-rights.ts'
import { AnsweringServer, json } from '../support/answering-server.ts'
import { until } from '../support/polling.ts'
import { silentLogger } from '../support/silent-logger.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

const WILL = { topic: 'will', payload: 'gone', qos: 0 } as const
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
    return harness.broker.setAccess({ credentials: credentials! })
  }

  /** The token has no user name. */
  async function login(clientId: string, key: KeyObject | Buffer): Promise<MemoryClient> {
    const token = await new SignJWT()
      .setProtectedHeader({ alg: Buffer.isBuffer(key) ? 'HS256' : 'ES256' })
      .sign(key)
    const client = await harness.connect(clientId, {
      username: 'x',
      password: Buffer.from(token),
      will: WILL,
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

  it('loses its delayed messages', () => {
    const policy = policyOf('kept', 'removed')
    const message = { topic: 't', qos: 1, retain: false } as const
    const revoked = ['kept', 'removed', 'from-another-source'].filter(username => {
      const rights = SessionRights.of('c', policy, username, undefined)
      const publication = {
        ...message,
        payload: Buffer.of(),
        properties: undefined,
        expiresAtMs: undefined,
        publisher: 'c',
        id: undefined,
      }
      const publisher = recordPublisher(
        policy,
        { source: sources.client, username, rights },
        't',
        publication,
      )
      return revocationCheck(() => policyOf('kept'), {
        ...message,
        dueMs: 0,
        clientId: 'c',
        username,
        publisher,
      })()
    })
    assert.deepEqual(revoked, ['removed'])
  })
})
