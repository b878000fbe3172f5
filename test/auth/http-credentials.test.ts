import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:https'
import type { AddressInfo, Socket } from 'node:net'
import { mock } from 'node:test'
import tls from 'node:tls'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { ClientAcl } from '../../src/auth/client-acl.ts'
import { PINNED } from '../../core/user-binding.ts'
import { ClientRules } from '../../src/auth/client-rules.ts'
import { loadAcl } from '../../src/auth/load-acl.ts'
import { loadHttpCredentials } from '../../src/auth/http-credentials.ts'
import { orderedSources } from '../../src/auth/ordered-sources.ts'
import { configSchema } from '../../src/config/schema.ts'
import type { CredentialSource, Verdict } from '../../core/ports/access-policy.ts'
import { AnsweringServer, json } from '../support/answering-server.ts'
import { refusingPort } from '../support/refusing-port.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { withAclFile } from './acl-files.ts'
import { TestPki } from './test-pki.ts'
import { verdictOn } from './verdict-on.ts'
import { publishAction, type RuleSource } from '../../src/auth/rule-source.ts'

const device = { username: 'device', password: Buffer.from('sec"ret') }

describe('HttpCredentials', () => {
  let server: AnsweringServer
  let clock = new VirtualClock()

  beforeEach(async () => {
    clock = new VirtualClock()
    server = await AnsweringServer.start(() => json({ result: 'allow' }))
  })
  afterEach(() => server.stop())

  async function open(http: object = {}, caFile?: string): Promise<CredentialSource> {
    const { auth } = configSchema.parse({
      auth: { http: { url: server.url, ...http }, caFile },
    })
    const source = await loadHttpCredentials(auth, { clock, logger: silentLogger })
    assert.ok(source)
    return source
  }

  function assertDown(verdict: Verdict, detail: RegExp): void {
    assert.equal(verdict.type, 'refused')
    assert.equal(verdict.reasonCode, 0x89)
    assert.match(verdict.detail, detail)
  }

  it('posts credentials as JSON, and reuses its connections for consecutive logins', async () => {
    const source = await open({ headers: ['X-Api-Key=k=1'] })
    for (let i = 0; i < 10; i++) assert.equal((await verdictOn(source, device)).type, 'allowed')
    const [{ method, headers, json: body } = {}] = server.requests
    assert.equal(method, 'POST')
    assert.equal(headers?.['content-type'], 'application/json')
    assert.equal(headers?.['x-api-key'], 'k=1')
    assert.deepEqual(body, {
      clientid: 'c1',
      username: 'device',
      password: 'sec"ret',
      peerhost: '127.0.0.1',
    })
    // A connection is free again one turn after its response.
    assert.ok(server.connectionCount <= 2, String(server.connectionCount))
  })

  it('fills in a custom request body', async () => {
    const source = await open({ body: '{"user":{"name":"${username}@${peerhost}"},"type":1}' })
    await verdictOn(source, device)
    assert.deepEqual(server.requests[0]?.json, { user: { name: 'device@127.0.0.1' }, type: 1 })
  })

  it('applies the result, ACL, expiry and superuser flag of the response', async () => {
    const source = await open()
    server.answer = () =>
      json({
        result: 'allow',
        is_superuser: false,
        client_attrs: { role: 'admin' },
        expire_at: 2_000_000_000,
        acl: [{ permission: 'allow', action: 'publish', topic: '${client_attrs.role}/#' }],
      })
    const verdict = await verdictOn(source, device)
    assert.equal(verdict.type, 'allowed')
    assert.equal(verdict.username, 'device')
    assert.equal(verdict.grant?.expiresAtMs, 2e12)
    const rules = verdict.grant.rules
    assert.ok(rules instanceof ClientAcl)
    assert.equal(
      rules.judge({ clientId: 'c1', username: 'device' }, publishAction(0, false), 'admin/1'),
      true,
    )

    server.answer = () => json({ result: 'allow', is_superuser: true })
    assert.deepEqual(await verdictOn(source, device), {
      type: 'allowed',
      username: 'device',
      grant: { expiresAtMs: undefined, rules: 'any' },
    })
    server.answer = () => ({ status: 204 })
    assert.equal((await verdictOn(source, device)).type, 'allowed')
    server.answer = () => json({ result: 'deny' })
    const denied = await verdictOn(source, device)
    assert.equal(denied.type === 'refused' && denied.reasonCode, 0x87)
    server.answer = () => json({ result: 'ignore' })
    assert.equal((await verdictOn(source, device)).type, 'unknown')
    server.answer = () => ({ status: 403, type: 'text/plain', body: 'no' })
    assert.equal((await verdictOn(source, device)).type, 'unknown')
  })

  for (const [what, answer, reason] of [
    ['answers 500', { status: 500, body: '{"result":"allow"}' }, /answered HTTP 500/],
    [
      'answers HTML',
      { type: 'text/html', body: '<h1>Hello</h1>' },
      /did not respond with JSON \(text\/html\)/,
    ],
    ['gives no result', { body: '{"ok":true}' }, /without a result/],
    ['answers null', { body: 'null' }, /without a result/],
    ['returns a malformed ACL', { body: '{"result":"allow","acl":"all"}' }, /acl is neither/],
    ['returns a body above 1 MiB', { body: ' '.repeat(1024 * 1024 + 1) }, /more than 1048576 bytes/],
  ] as const) {
    it(`refuses clients with 0x89 when the service ${what}`, async () => {
      server.answer = () => answer
      assertDown(await verdictOn(await open(), device), reason)
    })
  }

  it('refuses clients with 0x89 when the service redirects', async () => {
    const target = await refusingPort()
    try {
      const location = `http://127.0.0.1:${target.port}/`
      server.answer = () => ({ status: 302, location })
      assertDown(await verdictOn(await open(), device), new RegExp(`redirects to ${location}, which`))
    } finally {
      target.close()
    }
  })

  it('refuses clients with 0x89 when the service times out or is down', async () => {
    const source = await open({ timeoutMs: 3000 })
    server.answer = () => undefined
    const waiting = verdictOn(source, device)
    await server.untilRequests(1)
    await clock.advance(3000)
    assertDown(await waiting, /did not answer within 3000 ms/)
    await server.stop()
    assertDown(await verdictOn(source, device), /cannot be reached \(ECONNREFUSED\)/)
  })

  it('applies onFailure to a 5xx status, a redirect and a body without a JSON result', async () => {
    for (const answer of [
      { status: 503 },
      { status: 500 },
      { status: 302 },
      { body: '<p>' },
      { body: '{}' },
    ]) {
      server.answer = () => answer
      assert.deepEqual(await verdictOn(await open({ onFailure: 'ignore' }), device), { type: 'unknown' })
      const verdict = await verdictOn(await open({ onFailure: 'allow' }), device)
      assert.deepEqual(verdict, { type: 'allowed', username: 'device' })
    }
  })

  it('refuses a client if the service returns an invalid acl, expire_at or client_attrs, regardless of onFailure', async () => {
    for (const restriction of [
      { acl: [{ permission: 'deny' }] },
      { expire_at: 'soon' },
      { client_attrs: 1 },
    ]) {
      server.answer = () => json({ result: 'allow', ...restriction })
      for (const onFailure of ['ignore', 'allow'])
        assertDown(await verdictOn(await open({ onFailure }), device), /invalid response/)
    }
  })

  it('refuses a client if the service returns an expire_at in the past', async () => {
    server.answer = () => json({ result: 'allow', expire_at: 1 })
    assert.equal((await verdictOn(await open(), device)).type, 'refused')
  })

  it('converts response fields between strings, numbers and booleans', async () => {
    const source = await open()
    const rulesFor = async (answer: object): Promise<unknown> => {
      server.answer = () => json({ result: 'allow', expire_at: '4000000000', ...answer })
      const verdict = await verdictOn(source, device)
      assert.equal(verdict.type, 'allowed')
      return verdict.grant?.rules
    }
    for (const flag of ['true', 1]) assert.equal(await rulesFor({ is_superuser: flag }), 'any')
    for (const flag of ['false', 0, 'no', null])
      assert.equal(await rulesFor({ is_superuser: flag }), undefined)
    const rules = await rulesFor({
      client_attrs: { site: 7, none: null },
      acl: { pub: ['${client_attrs.site}'], sub: null },
    })
    assert.ok(rules instanceof ClientAcl)
    assert.equal(rules.judge({ clientId: 'c1', username: 'device' }, publishAction(0, false), '7'), true)
  })

  it('percent-encodes the values substituted into the URL and the headers', async () => {
    const source = await open({
      url: `${server.url}/\${clientid}?u=\${username}`,
      headers: ['X-User=${username}'],
    })
    await verdictOn(source, { clientId: '../a?b#', username: ' é&=%41\r\nX: y ' })
    assert.equal(server.requests[0]?.url, '/auth/..%2Fa%3Fb%23?u=%20%C3%A9%26%3D%2541%0D%0AX%3A%20y%20')
    assert.equal(server.requests[0].headers['x-user'], '%20%C3%A9&=%2541%0D%0AX: y%20')
  })

  it('refuses a user name that would be a dot segment in the URL or make the URL too long', async () => {
    const source = await open({ url: `${server.url}/\${username}`, onFailure: 'allow' })
    for (const username of ['..', '.', 'a'.repeat(20_000)])
      assert.equal((await verdictOn(source, { username })).type, 'refused')
    assert.equal(server.requests.length, 0)
  })

  for (const [format, allowing, refusing] of [
    ['go-auth-status', { status: 200 }, { status: 401 }],
    ['go-auth-json', json({ ok: true, is_superuser: true }), json({ ok: false })],
  ] as const) {
    it(`reads the format ${format}, and leaves a refused user to the next source`, async () => {
      const source = await open({ format })
      server.answer = () => allowing
      assert.deepEqual(await verdictOn(source, device), { type: 'allowed', username: 'device' })
      for (const incomplete of [{ username: undefined }, { password: undefined }])
        assert.deepEqual(await verdictOn(source, { ...device, ...incomplete }), { type: 'unknown' })
      server.answer = () => refusing
      assert.deepEqual(await verdictOn(source, device), { type: 'unknown' })
      const asLast = await verdictOn(orderedSources([source]), device)
      assert.match(asLast.type === 'refused' ? asLast.detail : '', /service denied the client/)
    })
  }

  it('starts the timeout of a login when a connection is free, and skips clients that have left', async () => {
    const source = await open({ timeoutMs: 3000 })
    server.answer = () => undefined
    const first = Array.from({ length: 64 }, () => verdictOn(source, device))
    void verdictOn(source, { username: 'left', isAbandoned: true })
    const waiting = verdictOn(source, device)
    await server.untilRequests(64)
    await clock.advance(2000)
    server.answerHeld({ status: 204 })
    await Promise.all([...first, server.untilRequests(65)])
    await clock.advance(2000)
    server.answerHeld({ status: 204 })
    assert.equal((await waiting).type, 'allowed')
    assert.equal(server.requests.length, 65)
  })

  describe('over HTTPS', () => {
    let pki: TestPki
    let url = ''
    /** Connections that the service closes on their next request, without responding. */
    const dropped = new Set<Socket>()
    const used = new Set<Socket>()
    const secure = createServer((request, response) => {
      used.add(request.socket)
      if (dropped.has(request.socket)) request.socket.destroy()
      else response.writeHead(204).end()
    })

    before(async () => {
      pki = new TestPki()
      pki.issue('service', { extensions: ['subjectAltName=IP:127.0.0.1'] })
      secure.setSecureContext(pki.client('service'))
      await once(secure.listen(0, '127.0.0.1'), 'listening')
      url = `https://127.0.0.1:${(secure.address() as AddressInfo).port}/`
    })
    after(() => {
      secure.close().closeAllConnections()
      pki.remove()
    })

    it('trusts a self-signed service only if auth.caFile contains its certificate', async () => {
      assertDown(await verdictOn(await open({ url }), device), /SELF_SIGNED/)
      assert.equal((await verdictOn(await open({ url }, pki.path('service.pem')), device)).type, 'allowed')
      await assert.rejects(open({ url }, pki.path('service.key')), /no certificate; correct auth\.caFile/)
    })

    it('parses the root certificates once, not for each connection', async () => {
      const source = await open({ url }, pki.path('service.pem'))
      const createContext = mock.method(tls, 'createSecureContext')
      try {
        assert.equal((await verdictOn(source, device)).type, 'allowed')
        assert.equal(createContext.mock.callCount(), 0)
      } finally {
        createContext.mock.restore()
      }
    })

    it('retries on a new connection after the service has dropped all idle ones', async () => {
      const source = await open({ url }, pki.path('service.pem'))
      await Promise.all([1, 2, 3, 4].map(() => verdictOn(source, device)))
      for (const socket of used) dropped.add(socket)
      assert.equal((await verdictOn(source, device)).type, 'allowed')
    })
  })

  it('refuses a client whose id differs from clientid_override, even with onFailure: allow', async () => {
    const source = await open({ onFailure: 'allow' })
    const outcomes = []
    for (const id of [undefined, '', 'c1', 'c2']) {
      server.answer = () => json({ result: 'allow', clientid_override: id })
      const verdict = await verdictOn(source, device)
      outcomes.push(verdict.type === 'refused' ? verdict.reasonCode : verdict.type)
    }
    assert.deepEqual(outcomes, ['allowed', 'allowed', 'allowed', 0x87])
  })

  it('binds the session of a client without a user name only if the service pins its id', async () => {
    const source = await open({})
    const tags = []
    for (const id of [undefined, 'c1']) {
      server.answer = () => json({ result: 'allow', clientid_override: id })
      const verdict = await verdictOn(source, { ...device, username: undefined })
      assert.equal(verdict.type, 'allowed')
      tags.push(verdict.grant?.namelessTag)
    }
    assert.deepEqual(tags, [undefined, PINNED])
  })

  it('grants nothing for an empty ACL, and leaves the decision to an ACL file or an authorization service', async () => {
    server.answer = () => json({ result: 'allow', acl: [] })
    const mayRead = async (sources: RuleSource[], http = {}): Promise<boolean[]> => {
      const verdict = await verdictOn(await open(http), device)
      assert.equal(verdict.type, 'allowed')
      const client = { clientId: 'c1', username: 'device' }
      const rights = new ClientRules(sources).rightsOf(client, verdict.grant?.rules)
      return ['a', 'b'].map(
        topic => rights?.mayRead(topic) !== false && rights?.mayWrite(topic, 0, false) !== false,
      )
    }
    assert.deepEqual(await mayRead([]), [false, false])
    assert.deepEqual(await mayRead([], { authorize: { url: server.url } }), [true, true])
    for (const [aclFormat, text] of [
      ['mosquitto', 'pattern a'],
      ['emqx', '{allow, all, all, ["a"]}.'],
    ] as const) {
      const acl = await withAclFile(text, aclFile => loadAcl({ aclFile, aclFormat }, silentLogger))
      assert.deepEqual(await mayRead([acl!]), [true, false], aclFormat)
    }
  })

  it('keeps the circuit breaker closed when one client causes HTTP 500', async () => {
    const source = await open()
    server.answer = () => ({ status: 500 })
    for (let i = 0; i < 10; i++) assertDown(await verdictOn(source, { username: 'odd' }), /HTTP 500/)
    server.answer = () => json({ result: 'allow' })
    assert.equal((await verdictOn(source, device)).type, 'allowed')
  })

  it('leaves a client to the next source after HTTP 408 or 425, even with onFailure: allow', async () => {
    const source = await open({ onFailure: 'allow' })
    for (const answer of [
      { status: 408 },
      { status: 425 },
      { status: 403, headers: { 'retry-after': '1' } },
    ]) {
      server.answer = () => answer
      for (let i = 0; i < 6; i++) assert.deepEqual(await verdictOn(source, device), { type: 'unknown' })
    }
  })

  it('admits nobody else through onFailure: allow while the service fails for one user', async () => {
    const source = await open({ onFailure: 'allow' })
    server.answer = () => ({ status: 503 })
    for (let i = 0; i < 10; i++) await verdictOn(source, { clientId: `odd-${i}`, username: 'odd' })
    server.answer = () => json({ result: 'deny' })
    assert.equal((await verdictOn(source, device)).type, 'refused')
  })

  it('still asks about the others of a fleet with one user name while one device fails with several client ids', async () => {
    const source = await open({ onFailure: 'allow' })
    for (const answer of [{ status: 503 }, { status: 302 }, { status: 200 }]) {
      server.answer = () => answer
      for (let i = 0; i < 10; i++) await verdictOn(source, { ...device, clientId: `odd-${i}` })
      server.answer = () => json({ result: 'deny' })
      assert.equal((await verdictOn(source, device)).type, 'refused')
    }
  })

  it('opens the circuit breaker after five consecutive HTTP 503 responses, then probes with one client', async () => {
    server.answer = () => ({ status: 503 })
    const source = await open()
    for (let i = 0; i < 10; i++) await verdictOn(source, device)
    assert.equal(server.requests.length, 5)
    assertDown(await verdictOn(source, device), /circuit breaker open/)

    await clock.advance(5000)
    server.answer = () => undefined
    const first = verdictOn(source, device)
    assertDown(await verdictOn(source, device), /circuit breaker open/)
    await server.untilRequests(6)
    await clock.advance(5000)
    assertDown(await first, /did not answer/)

    server.answer = () => json({ result: 'allow' })
    await clock.advance(5000)
    assert.equal((await verdictOn(source, device)).type, 'allowed')
    assert.equal((await verdictOn(source, device)).type, 'allowed')
  })
})
