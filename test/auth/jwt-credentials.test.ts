import assert from 'node:assert/strict'
import { createHmac, generateKeyPairSync, type KeyObject } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { exportJWK, SignJWT, type JWTPayload } from 'jose'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { loadJwtCredentials } from '../../src/auth/jwt-credentials.ts'
import { tokenKeyOf } from '../../src/auth/key-set.ts'
import { configSchema } from '../../src/config/schema.ts'
import { loadAccess } from '../../src/node/wiring/load-access.ts'
import { UserStores } from '../../src/node/wiring/user-stores.ts'
import type { Verdict } from '../../core/ports/access-policy.ts'
import { MemoryLogger } from '../listeners/support/components.ts'
import { AnsweringServer, json } from '../support/answering-server.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { verdictOn } from './verdict-on.ts'

type JwtSettings = Parameters<typeof loadJwtCredentials>[0]['jwt']

const SECRET = 'a secret of thirty-two characters'
const rsa = generateKeyPairSync('rsa', { modulusLength: 2048 })
const ec = generateKeyPairSync('ec', { namedCurve: 'P-256' })
const next = generateKeyPairSync('ec', { namedCurve: 'P-256' })

function sign(
  payload: JWTPayload,
  key: KeyObject | string,
  header: { readonly alg: string; readonly kid?: string },
): Promise<string> {
  return new SignJWT(payload)
    .setProtectedHeader(header)
    .sign(typeof key === 'string' ? Buffer.from(key) : key)
}

async function keySet(keys: Readonly<Record<string, KeyObject>>): Promise<object> {
  return {
    keys: await Promise.all(
      Object.entries(keys).map(async ([kid, key]) => ({ ...(await exportJWK(key)), kid })),
    ),
  }
}

describe('JwtCredentials', () => {
  let directory = ''
  let clock = new VirtualClock()
  let nowSeconds = 0

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-jwt-'))
    await writeFile(join(directory, 'secret'), `${SECRET}\n`)
  })
  beforeEach(() => {
    clock = new VirtualClock()
    nowSeconds = Math.floor(clock.wallNow() / 1000)
  })
  after(() => rm(directory, { recursive: true }))

  async function judge(
    token: string | Promise<string>,
    settings: Partial<JwtSettings> = { secretFile: join(directory, 'secret') },
    username: string | undefined = 'device',
  ): Promise<Verdict> {
    const jwt = { from: 'password', claims: [], ...settings } as const
    const source = await loadJwtCredentials({ jwt }, { clock, logger: silentLogger })
    assert.ok(source)
    return verdictOn(source, { username, password: Buffer.from(await token) })
  }

  it('accepts a token with clientid_override only under that client id', async () => {
    const pinned = (id: unknown) => judge(sign({ clientid_override: id }, SECRET, { alg: 'HS256' }))
    for (const id of ['c1', '', null]) assert.equal((await pinned(id)).type, 'allowed')
    for (const id of ['other', 0, ['c1']]) assertRefused(await pinned(id), /clientid_override/)
  })

  it('refuses a token with an audience unless auth.jwt.claims names it', async () => {
    const secretFile = join(directory, 'secret')
    for (const claims of [[], ['aud=']]) {
      const check = (payload: JWTPayload) =>
        judge(sign(payload, SECRET, { alg: 'HS256' }), { secretFile, claims })
      assert.equal((await check({})).type, 'allowed')
      assertRefused(await check({ aud: 'photos' }), /audience "photos".* aud=.* auth\.jwt\.claims/)
      assertRefused(await check({ aud: ['photos', 'wiki'] }), /audience \["photos","wiki"\]/)
    }
  })

  function assertRefused(verdict: Verdict, detail: RegExp): void {
    assert.equal(verdict.type, 'refused')
    assert.equal(verdict.reasonCode, 0x87)
    assert.match(verdict.detail, detail)
  }

  it('accepts a token signed with the secret, and takes the user name and expiry from it', async () => {
    const verdict = await judge(sign({ sub: 'u1', exp: nowSeconds + 60 }, SECRET, { alg: 'HS256' }))
    assert.equal(verdict.type, 'allowed')
    assert.equal(verdict.username, 'u1')
    assert.equal(verdict.grant?.expiresAtMs, (nowSeconds + 60) * 1000)
  })

  it('passes a client without a token to the next source', async () => {
    for (const password of ['', 'secret', 'a.b.c', 'www.example.com', 'eyJ.eyJ.x'])
      assert.deepEqual(await judge(password), { type: 'unknown' }, password)
  })

  it('reads the token from the user name with from: username', async () => {
    const token = await sign({ sub: 'u1' }, SECRET, { alg: 'HS512' })
    const verdict = await judge('', { from: 'username', secretFile: join(directory, 'secret') }, token)
    assert.equal(verdict.type === 'allowed' && verdict.username, 'u1')
  })

  it('refuses a token that has expired, or is not valid yet', async () => {
    assertRefused(
      await judge(sign({ exp: nowSeconds - 1 }, SECRET, { alg: 'HS256' })),
      /it expired at \d{4}-\d\d-\d\dT/,
    )
    assertRefused(
      await judge(sign({ nbf: nowSeconds + 60 }, SECRET, { alg: 'HS256' })),
      /not valid before \d{4}.*clocks/,
    )
  })

  it('compares times to a fraction of a second, with a tolerance for nbf only', async () => {
    await clock.advance(500)
    const now = clock.wallNow() / 1000
    const typeOf = async (payload: JWTPayload, clockToleranceMs: number): Promise<string> => {
      const settings = { secretFile: join(directory, 'secret'), clockToleranceMs }
      return (await judge(sign(payload, SECRET, { alg: 'HS256' }), settings)).type
    }
    assert.equal(await typeOf({ nbf: now - 0.2, exp: now + 0.2 }, 0), 'allowed')
    assert.equal(await typeOf({ nbf: now + 4 }, 5000), 'allowed')
    assert.equal(await typeOf({ nbf: now + 6 }, 5000), 'refused')
    assert.equal(await typeOf({ exp: now - 0.2 }, 5000), 'refused')
  })

  it('refuses a token whose times are out of range or not numbers', async () => {
    for (const payload of [{ nbf: 1e18 }, { exp: -1e18 }, { exp: 'never' }, { nbf: 'now' }])
      assertRefused(await judge(sign(payload as never, SECRET, { alg: 'HS256' })), /not accepted/)
  })

  it('converts a numeric sub claim to a user name, and refuses a sub that is not a valid user name', async () => {
    const verdict = await judge(sign({ sub: 42 } as never, SECRET, { alg: 'HS256' }))
    assert.equal(verdict.type === 'allowed' && verdict.username, '42')
    for (const sub of [['a'], {}, true, 2 ** 60, 'a\ud800'])
      assertRefused(await judge(sign({ sub } as never, SECRET, { alg: 'HS256' })), /not a valid user name/)
    const settings = { secretFile: join(directory, 'secret'), claims: ['names=%u'] }
    const listed = await judge(sign({ names: ['other', 'device'] }, SECRET, { alg: 'HS256' }), settings)
    assert.equal(listed.type === 'allowed' && listed.username, 'device')
  })

  it('treats the scope claim, but not aud, as a space-separated list', async () => {
    const settings = { secretFile: join(directory, 'secret'), claims: ['scope=mqtt', 'aud=mqtt'] }
    const check = (scope: string, aud: string): Promise<Verdict> =>
      judge(sign({ scope, aud }, SECRET, { alg: 'HS256' }), settings)
    assert.equal((await check('profile mqtt', 'mqtt')).type, 'allowed')
    assertRefused(await check('profile mqtt:read', 'mqtt'), /claim scope/)
    assertRefused(await check('mqtt', 'web mqtt'), /claim aud/)
  })

  it('refuses a token without a signature, whatever algorithm it names', async () => {
    const encode = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url')
    const payload = encode({ sub: 'u1' })
    for (const alg of ['none', 'None', 'HS256', 'RS256']) {
      assertRefused(await judge(`${encode({ alg })}.${payload}.`), /not accepted/)
      assertRefused(
        await judge(`${encode({ alg })}.${payload}.`, { publicKeyFile: await publicKeyFile() }),
        /not accepted/,
      )
    }
  })

  it('refuses an HS256 token signed with the public key as its secret', async () => {
    const pem = rsa.publicKey.export({ type: 'spki', format: 'pem' })
    const head = (await sign({ sub: 'u1' }, SECRET, { alg: 'HS256' })).split('.').slice(0, 2).join('.')
    const signature = createHmac('sha256', pem).update(head).digest('base64url')
    assertRefused(
      await judge(`${head}.${signature}`, { publicKeyFile: await publicKeyFile() }),
      /not accepted/,
    )
  })

  it('accepts RS256 and PS384 tokens that match the configured public key, and refuses a token signed with another key', async () => {
    const publicKey = await publicKeyFile()
    for (const alg of ['RS256', 'PS384'])
      assert.equal(
        (await judge(sign({}, rsa.privateKey, { alg }), { publicKeyFile: publicKey })).type,
        'allowed',
      )
    const other = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey
    assertRefused(await judge(sign({}, other, { alg: 'RS256' }), { publicKeyFile: publicKey }), /another key/)
  })

  it('enforces required claims, substituting %c and %u', async () => {
    const secretFile = join(directory, 'secret')
    const settings = { secretFile, claims: ['aud=mqtt', 'client=%c', 'name=%u'] }
    const good = { aud: ['web', 'mqtt'], client: 'c1', name: 'device' }
    const verdict = await judge(sign(good, SECRET, { alg: 'HS256' }), settings)
    assert.equal(verdict.type === 'allowed' && verdict.username, 'device')
    for (const [claim, value] of Object.entries({ aud: 'web', client: 'c2', name: 'root' })) {
      const token = sign({ ...good, [claim]: value }, SECRET, { alg: 'HS256' })
      assertRefused(await judge(token, settings), new RegExp(`claim ${claim} is not`))
    }
    assertRefused(
      await judge(sign({ client: 'c1', name: 'device' }, SECRET, { alg: 'HS256' }), settings),
      /claim aud is not "mqtt"/,
    )
  })

  it("substitutes EMQX's placeholders in required claims", async () => {
    const settings = {
      secretFile: join(directory, 'secret'),
      claims: ['client=${clientid}', 'name=${username}'],
    }
    const token = sign({ client: 'c1', name: 'device' }, SECRET, { alg: 'HS256' })
    assert.partialDeepStrictEqual(await judge(token, settings), { type: 'allowed', username: 'device' })
    assertRefused(await judge(token, settings, 'other'), /claim name is not "other"/)
  })

  it('refuses a client without a user name if a required claim contains %u, even if that claim is empty', async () => {
    const jwt = { from: 'password', secretFile: join(directory, 'secret'), claims: ['name=%u'] } as const
    const source = await loadJwtCredentials({ jwt }, { clock, logger: silentLogger })
    assert.ok(source)
    const password = Buffer.from(await sign({ name: '' }, SECRET, { alg: 'HS256' }))
    assertRefused(await verdictOn(source, { username: undefined, password }), /claim name is not/)
  })

  it('refuses a token with an invalid ACL', async () => {
    assertRefused(await judge(sign({ acl: ['t/#'] }, SECRET, { alg: 'HS256' })), /ACL rule has no permission/)
  })

  describe('with a JWKS URL', () => {
    let server: AnsweringServer
    let served: object = {}

    beforeEach(async () => {
      served = await keySet({ a: ec.publicKey })
      server = await AnsweringServer.start(() => json(served))
    })
    afterEach(() => server.stop())

    async function open(): Promise<(token: Promise<string>) => Promise<Verdict>> {
      const jwt = { from: 'password', claims: [], jwks: server.url } as const
      const source = await loadJwtCredentials({ jwt }, { clock, logger: silentLogger })
      assert.ok(source)
      return async token => verdictOn(source, { username: 'device', password: Buffer.from(await token) })
    }

    it('fetches the key set once for many tokens', async () => {
      const check = await open()
      const tokens = Array.from({ length: 20 }, () => sign({}, ec.privateKey, { alg: 'ES256', kid: 'a' }))
      for (const verdict of await Promise.all(tokens.map(check))) assert.equal(verdict.type, 'allowed')
      assert.equal(server.requests.length, 1)
    })

    it('keeps the keys over a reload while the server is down', async () => {
      const config = configSchema.parse({ auth: { jwt: { jwks: server.url } } })
      const ports = { clock, random: new SeededRandom(1), logger: silentLogger }
      const stores = new UserStores(config, ports)
      const password = Buffer.from(await sign({}, ec.privateKey, { alg: 'ES256', kid: 'a' }))
      for (const moment of ['at the start', 'after the reload']) {
        const { credentials = assert.fail() } = await loadAccess(config, ports, {}, stores)
        assert.equal((await verdictOn(credentials, { password })).type, 'allowed', moment)
        server.answer = () => ({ status: 503 })
      }
    })

    it("gives the node's policy the keys, whose revision changes only when they do", async () => {
      const config = configSchema.parse({ auth: { jwt: { jwks: server.url } } })
      const ports = { clock, random: new SeededRandom(1), logger: silentLogger }
      const { tokenKeys = assert.fail() } = await loadAccess(config, ports)
      const { fingerprint } = tokenKeyOf(ec.publicKey)
      assert.equal(await tokenKeys.isWithdrawn(fingerprint), false)
      const revision = tokenKeys.revision()
      assert.equal(await tokenKeys.isWithdrawn('another key'), true)
      assert.deepEqual([server.requests.length, tokenKeys.revision()], [2, revision])
      served = await keySet({ b: next.publicKey })
      await tokenKeys.isWithdrawn('a third key')
      assert.notEqual(tokenKeys.revision(), revision)
    })

    it('follows key rotation, and refuses the removed key', async () => {
      const check = await open()
      const old = sign({}, ec.privateKey, { alg: 'ES256', kid: 'a' })
      await check(old)
      served = await keySet({ b: next.publicKey })
      await clock.advance(11_000)
      assert.equal((await check(sign({}, next.privateKey, { alg: 'ES256', kid: 'b' }))).type, 'allowed')
      assertRefused(await check(old), /not among those/)
    })

    it('follows a key that changes under the same key id', async () => {
      const check = await open()
      await check(sign({}, ec.privateKey, { alg: 'ES256', kid: 'a' }))
      served = await keySet({ a: next.publicKey })
      await clock.advance(11_000)
      assert.equal((await check(sign({}, next.privateKey, { alg: 'ES256', kid: 'a' }))).type, 'allowed')
    })

    it('fetches the key set only once for a burst of tokens with unknown key ids', async () => {
      const check = await open()
      for (let i = 0; i < 20; i++)
        assertRefused(
          await check(sign({}, next.privateKey, { alg: 'ES256', kid: `x${i}` })),
          /not among those/,
        )
      assert.equal(server.requests.length, 1)
    })

    it('tries every key when the token has no key id', async () => {
      served = await keySet({ a: ec.publicKey, b: next.publicKey })
      const check = await open()
      assert.equal((await check(sign({}, next.privateKey, { alg: 'ES256' }))).type, 'allowed')
      const stranger = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey
      assertRefused(await check(sign({}, stranger, { alg: 'ES256' })), /another key/)
    })

    it('keeps the cached keys while the server sends invalid responses', async () => {
      const check = await open()
      const token = sign({}, ec.privateKey, { alg: 'ES256', kid: 'a' })
      await check(token)
      server.answer = () => ({ type: 'text/html', body: '<h1>Sign in</h1>' })
      await clock.advance(3_600_000)
      assert.equal((await check(token)).type, 'allowed')
      assert.equal(server.requests.length, 2)
    })

    it('accepts tokens with known keys while a request for the key set hangs', async () => {
      const check = await open()
      const token = sign({}, ec.privateKey, { alg: 'ES256', kid: 'a' })
      await check(token)
      server.answer = () => undefined
      await clock.advance(11_000)
      const unknown = check(sign({}, next.privateKey, { alg: 'ES256', kid: 'b' }))
      await server.untilRequests(2)
      assert.equal((await check(token)).type, 'allowed')
      await clock.advance(3_600_000)
      assertRefused(await unknown, /not among those/)
      const afterAnHour = check(token)
      await server.untilRequests(3)
      await clock.advance(250)
      assert.equal((await afterAnHour).type, 'allowed')
    })

    it('refuses a withdrawn key once the cached key set is more than five minutes old', async () => {
      const check = await open()
      const token = sign({}, ec.privateKey, { alg: 'ES256', kid: 'a' })
      await check(token)
      served = await keySet({ b: next.publicKey })
      await clock.advance(301_000)
      assertRefused(await check(token), /not among those/)
    })

    it('warns unless an issuer or audience is required', async () => {
      for (const [claims, count] of [
        [['aud='], 1],
        [['aud=', 'iss=a'], 0],
        [['aud=a'], 0],
      ] as const) {
        const logger = new MemoryLogger()
        await loadJwtCredentials({ jwt: { from: 'password', claims, jwks: server.url } }, { clock, logger })
        assert.equal(logger.lines.filter(({ message }) => /issuer or audience/.test(message)).length, count)
      }
    })

    it('refuses the client with 0x89 and the reason if no key set has ever been fetched', async () => {
      for (const [answer, reason] of [
        [{ type: 'text/html', body: '<h1>Sign in</h1>' }, /did not respond with JSON \(text\/html\)/],
        [{ body: '{"keys":1}' }, /not a key set/],
        [{ status: 404 }, /HTTP 404/],
      ] as const) {
        server.answer = () => answer
        const verdict = await (await open())(sign({}, ec.privateKey, { alg: 'ES256', kid: 'a' }))
        assert.equal(verdict.type, 'refused')
        assert.equal(verdict.reasonCode, 0x89)
        assert.match(verdict.detail, reason)
      }
    })
  })

  it('fails to load with an invalid key file, or a missing or empty secret file', async () => {
    const broken = join(directory, 'broken')
    await writeFile(broken, 'nothing of use')
    for (const key of ['publicKeyFile', 'jwks'] as const) {
      await assert.rejects(judge('', { [key]: broken }), {
        code: 'AUTH_FILE_INVALID',
        message: new RegExp(broken),
      })
    }
    await assert.rejects(judge('', { secretFile: join(directory, 'absent') }), /there is no such file/)
    await writeFile(broken, '\n')
    await assert.rejects(judge('', { secretFile: broken }), /it is empty/)
  })

  async function publicKeyFile(): Promise<string> {
    const file = join(directory, 'public.pem')
    await writeFile(file, rsa.publicKey.export({ type: 'spki', format: 'pem' }))
    return file
  }
})
