import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import { loadConfig } from '../../src/config/load-config.ts'
import type { GrapevineNode } from '../../src/node/grapevine-node.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { fileFaults } from '../../src/node/wiring/file-faults.ts'
import { createLogger } from '../../src/observability/logger.ts'
import { runCli } from '../cli/run-cli.ts'
import { AnsweringServer, json } from '../support/answering-server.ts'
import { silentLogger } from '../support/silent-logger.ts'

const TOKEN = 'the-static-admin-token'
const ISSUER = 'https://login.example'
const RULES = {
  claims: [`iss=${ISSUER}`, 'aud=grapevine'],
  operatorClaims: ['groups=ops', 'scope=admin'],
  viewerClaims: ['groups=support'],
}

describe('single sign-on with admin.jwt', function () {
  this.timeout(60_000)
  const log: Record<string, unknown>[] = []
  let keys: Record<'provider' | 'other', Awaited<ReturnType<typeof generateKeyPair>>>
  let directory: string
  let node: GrapevineNode

  const path = (name: string): string => join(directory, name)
  const writeKeySet = async (file: string, owner: keyof typeof keys) =>
    writeFile(path(file), JSON.stringify({ keys: [await exportJWK(keys[owner].publicKey)] }))

  async function configure(jwt: object = {}, admin: object = {}, file = path('node.yaml')) {
    const address = { host: '127.0.0.1', port: 0 }
    const config = {
      node: { dataDir: `${file}.data` },
      mqtt: address,
      mesh: address,
      auth: { jwt: { jwks: path('devices.json'), claims: RULES.claims } },
      admin: { ...address, token: TOKEN, jwt: { jwks: path('keys.json'), ...RULES, ...jwt }, ...admin },
    }
    await writeFile(file, JSON.stringify(config))
    const sources = { file, env: {}, flags: {} }
    return { sources, config: (await loadConfig(sources)).config }
  }

  function sign(claims: object = {}, owner: keyof typeof keys = 'provider'): Promise<string> {
    const exp = Math.floor(Date.now() / 1000) + 3600
    const ann = { iss: ISSUER, aud: 'grapevine', exp, sub: 'u-1', email: 'ann@example.com', groups: ['ops'] }
    return new SignJWT({ ...ann, ...claims })
      .setProtectedHeader({ alg: 'ES256' })
      .sign(keys[owner].privateKey)
  }

  async function call(token: string, route = 'GET /api/v1/whoami', headers = {}, { adminUrl } = node) {
    const [method = '', url = ''] = route.split(' ')
    const response = await fetch(adminUrl + url, {
      method,
      headers: { authorization: `Bearer ${token}`, ...headers },
    })
    const body = (await response.json()) as { role?: string; error?: { message: string } }
    return { status: response.status, ...body }
  }

  const reload = () => call(TOKEN, 'POST /api/v1/reload')

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-admin-jwt-'))
    keys = { provider: await generateKeyPair('ES256'), other: await generateKeyPair('ES256') }
    await Promise.all([writeKeySet('keys.json', 'provider'), writeKeySet('devices.json', 'other')])
    const destination = { write: (line: string) => log.push(JSON.parse(line) as Record<string, unknown>) }
    const logger = createLogger({ level: 'info', format: 'json', destination })
    const configOrigin = await configure()
    node = await createNode(configOrigin.config, { logger, configOrigin })
    await node.whenReady()
  })

  afterEach(async () => {
    await Promise.all([writeKeySet('keys.json', 'provider'), configure()])
    await reload()
  })

  after(async () => {
    await node.stop()
    await rm(directory, { recursive: true })
  })

  it('takes the name and the highest role from the claims', async () => {
    for (const [claims, name, role] of [
      [{ groups: ['support', 'ops'], aud: ['wiki', 'grapevine'] }, 'ann@example.com', 'operator'],
      [{ groups: 'support', email: 'a\nb' }, 'a\\u{a}b', 'viewer'],
      [{ groups: undefined, email: undefined, scope: 'read admin' }, 'u-1', 'operator'],
    ] as const)
      assert.partialDeepStrictEqual(await call(await sign(claims)), { name, role, subject: 'u-1' })
  })

  it('refuses an invalid JWT, one for MQTT clients, and one without a role, and says why', async () => {
    for (const [token, status, reason] of [
      [await sign({ exp: 1 }), 401, /has expired/],
      [await sign({ exp: undefined }), 401, /missing required "exp"/],
      [await sign({ nbf: Date.now() / 1000 + 1800 }), 401, /"nbf"/],
      [await sign({ sub: undefined }), 401, /no claim sub/],
      [await sign({ iss: 'https://other.example' }), 401, /lacks the claim iss=/],
      [await sign({ aud: 'wiki' }), 401, /lacks the claim aud=grapevine/],
      [await sign({}, 'other'), 401, /not signed with a key of admin.jwt.jwks/],
      ['not.a.jwt', 401, /the JWT was refused/],
      [await sign({ groups: ['ops-interns'] }), 403, /ann@example.com has no role/],
    ] as const) {
      const response = await call(token)
      assert.equal(response.status, status, String(reason))
      assert.match(response.error?.message ?? '', reason)
      assert.equal((await call(token, 'GET /health')).error, undefined)
    }
  })

  it('lets only operators make changes, and audits them by name, also when forwarded', async () => {
    log.length = 0
    await call(await sign(), `DELETE /nodes/${node.nodeId}/api/v1/bans?by=user&value=x`)
    await call(
      await sign({ sub: 'u-2', email: 'bob@example.com', groups: ['support'] }),
      'POST /api/v1/reload',
    )
    assert.partialDeepStrictEqual(log, [
      { who: 'ann@example.com', subject: 'u-1', through: node.nodeId, outcome: 'BAN_UNKNOWN' },
      { who: 'bob@example.com', subject: 'u-2', outcome: 'FORBIDDEN' },
    ])
  })

  it('refuses requests from pages of other origins, but not links', async () => {
    const token = await sign()
    for (const [route, site, destination, status] of [
      ['GET /api/v1/whoami', 'same-origin', 'empty', 200],
      ['GET /api/v1/whoami', 'cross-site', 'document', 200],
      ['GET /api/v1/whoami', 'cross-site', 'script', 403],
      ['POST /api/v1/reload', 'same-site', 'document', 403],
    ] as const) {
      const headers = { 'sec-fetch-site': site, 'sec-fetch-dest': destination }
      assert.equal((await call(token, route, headers)).status, status, `${route} ${site} ${destination}`)
    }
  })

  it('accepts the large headers of a member of many groups', async () => {
    const token = await sign({ groups: ['ops', 'x'.repeat(8000)] })
    assert.equal((await call(token, undefined, { cookie: `session=${token}` })).status, 200)
  })

  it('works with commands, which print the reason for a refusal', async () => {
    const status = async (claims: object) =>
      runCli(['status', '--admin', node.adminUrl, '--token', await sign(claims)])
    assert.equal((await status({})).code, 0)
    assert.match((await status({ exp: 1 })).stderr, /the JWT was refused: it has expired/)
  })

  async function beginPublish(token: string) {
    const headers = {
      authorization: `Bearer ${token}`,
      'content-type': 'application/json',
      expect: '100-continue',
    }
    const publish = request(`${node.adminUrl}/api/v1/publish`, { method: 'POST', headers, agent: false })
    const outcome = once(publish, 'response').then(
      () => 'served',
      () => 'aborted',
    )
    await once(publish, 'continue')
    // The node verifies the JWT after it has sent 100 Continue, but before that of a later request.
    await call(token)
    return { publish, outcome }
  }

  it('aborts a request whose key a reload has removed', async () => {
    const { publish, outcome } = await beginPublish(await sign())
    await writeKeySet('keys.json', 'other')
    await reload()
    await writeKeySet('keys.json', 'provider')
    await reload()
    publish.end(JSON.stringify({ topic: 't', payload: 'p' }))
    assert.equal(await outcome, 'aborted')
  })

  it('applies reloaded claims, and aborts only the requests that lose their role', async () => {
    const open = [await beginPublish(await sign()), await beginPublish(await sign({ scope: 'admin' }))]
    await configure({ operatorClaims: ['scope=admin'], viewerClaims: ['groups=ops'] })
    assert.partialDeepStrictEqual(await reload(), {
      applied: ['admin.jwt.operatorClaims', 'admin.jwt.viewerClaims'],
    })
    for (const { publish } of open) publish.end(JSON.stringify({ topic: 't', payload: 'p' }))
    assert.deepEqual(await Promise.all(open.map(({ outcome }) => outcome)), ['aborted', 'served'])
    assert.equal((await call(await sign())).role, 'viewer')
  })

  it('reloads a key file, and keeps the previous keys if it is invalid', async () => {
    await writeKeySet('keys.json', 'other')
    await reload()
    await writeFile(path('keys.json'), '{}')
    assert.match((await reload()).error?.message ?? '', /correct admin.jwt.jwks/)
    assert.match(String(await fileFaults((await configure()).config, silentLogger)), /correct admin.jwt.jwks/)
    assert.equal((await call(await sign())).status, 401)
    assert.equal((await call(await sign({}, 'other'))).status, 200)
  })

  it('responds with 503 while the provider is down, and still accepts admin tokens', async () => {
    const provider = await AnsweringServer.start(() => ({ status: 500 }))
    const { config } = await configure({ jwks: provider.url }, {}, path('other.yaml'))
    const other = await createNode(config, { logger: silentLogger })
    try {
      assert.partialDeepStrictEqual(await call(await sign(), undefined, {}, other), {
        status: 503,
        error: { code: 'JWKS_UNAVAILABLE' },
      })
      assert.equal((await call(TOKEN, undefined, {}, other)).role, 'operator')
    } finally {
      await Promise.all([other.stop(), provider.stop()])
    }
  })

  it('keeps the fetched keys over a reload while the provider is down, and then replaces them', async () => {
    const keySetOf = async (owner: keyof typeof keys) =>
      json({ keys: [await exportJWK(keys[owner].publicKey)] })
    const [first, second] = [await keySetOf('provider'), await keySetOf('other')]
    const provider = await AnsweringServer.start(() => first)
    const { config } = await configure({ jwks: provider.url }, {}, path('reloaded.yaml'))
    const other = await createNode(config, { logger: silentLogger })
    const statusOf = async (token: string, route?: string) => (await call(token, route, {}, other)).status
    try {
      assert.equal(await statusOf(await sign()), 200)
      provider.answer = () => ({ status: 500 })
      assert.equal(await statusOf(TOKEN, 'POST /api/v1/reload'), 200)
      assert.equal(await statusOf(await sign()), 200)
      provider.answer = () => second
      assert.equal(await statusOf(TOKEN, 'POST /api/v1/reload'), 200)
      assert.deepEqual([await statusOf(await sign({}, 'other')), await statusOf(await sign())], [200, 401])
    } finally {
      await Promise.all([other.stop(), provider.stop()])
    }
  })

  it('needs an admin token, keys, an issuer, an audience and a role', async () => {
    await assert.rejects(configure({}, { token: undefined }), /admin.token.*is required with admin.jwt/)
    await assert.rejects(configure({ jwks: undefined }), /admin.jwt.jwks.*is required/)
    for (const claim of RULES.claims)
      await assert.rejects(configure({ claims: [claim] }), /needs iss=<issuer> and aud=/)
    await assert.rejects(configure({ operatorClaims: [], viewerClaims: [] }), /nobody could sign in/)
    await assert.rejects(configure({ viewerClaims: ['support'] }), /expected <claim>=<value>/)
  })
})
