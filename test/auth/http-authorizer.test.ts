import assert from 'node:assert/strict'
import type { AuthorizationAnswer, TopicAuthorizer, TopicRequest } from '../../core/ports/topic-authorizer.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { loadHttpAuthorizer } from '../../src/auth/http-authorizer.ts'
import { configSchema } from '../../src/config/schema.ts'
import { MemoryLogger } from '../listeners/support/components.ts'
import { AnsweringServer, json } from '../support/answering-server.ts'

const client = { clientId: 'c1', username: 'ann', remote: '10.0.0.7:50000', isAbandoned: false }
const FORM = 'application/x-www-form-urlencoded'
const publish: TopicRequest = { action: 'publish', topic: 'a/"b"', qos: 1, retain: true }
const subscribe: TopicRequest = { action: 'subscribe', topic: 'a/#', group: 'g', qos: 0, retain: false }

describe('HttpAuthorizer', () => {
  let server: AnsweringServer
  let clock: VirtualClock
  let logger: MemoryLogger

  beforeEach(async () => {
    clock = new VirtualClock()
    logger = new MemoryLogger()
    server = await AnsweringServer.start(() => ({ status: 204 }))
  })
  afterEach(() => server.stop())

  async function open(http: object = {}, authorize: object = {}): Promise<TopicAuthorizer> {
    const { auth } = configSchema.parse({
      auth: { http: { ...http, authorize: { url: server.url, ...authorize } } },
    })
    const authorizer = await loadHttpAuthorizer(auth, { clock, logger })
    assert.ok(authorizer)
    return authorizer
  }

  const faultOf = (answer: AuthorizationAnswer): string => (typeof answer === 'object' ? answer.fault : '')
  const bodies = () => server.requests.map(request => request.json)

  it('sends the fields of EMQX as strings, and a shared filter without its group', async () => {
    const authorizer = await open({ headers: ['X-Api-Key=k'] })
    await authorizer.authorize(client, publish)
    await authorizer.authorize({ ...client, username: undefined }, subscribe)
    const common = { clientid: 'c1', peerhost: '10.0.0.7' }
    assert.deepEqual(bodies(), [
      { ...common, username: 'ann', action: 'publish', topic: 'a/"b"', qos: '1', retain: 'true' },
      { ...common, username: '', action: 'subscribe', topic: 'a/#', qos: '0', retain: 'false' },
    ])
    assert.equal(server.requests[0]?.headers['x-api-key'], 'k')
  })

  it('asks only a go-auth service about deliveries', async () => {
    assert.equal((await open()).checksDeliveries, false)
    const authorizer = await open({ format: 'go-auth-status' }, { body: '{"topic":"${topic}"}' })
    assert.equal(authorizer.checksDeliveries, true)
    await authorizer.authorize(client, { action: 'receive', topic: 'a/b', qos: 0, retain: false })
    assert.deepEqual(bodies(), [{ topic: 'a/b', acc: 1 }])
  })

  it('asks a go-auth service with a numeric acc, and about a subscription twice', async () => {
    const authorizer = await open({ format: 'go-auth-status' }, { body: '{"topic":"${topic}"}' })
    await authorizer.authorize(client, publish)
    assert.equal(await authorizer.authorize(client, subscribe), true)
    assert.deepEqual(bodies(), [
      { topic: 'a/"b"', acc: 2 },
      { topic: '$share/g/a/#', acc: 4 },
      { topic: 'a/#', acc: 1 },
    ])
    for (const denied of [4, 1]) {
      server.answer = request => ({ status: (request.json as { acc: number }).acc === denied ? 403 : 200 })
      assert.equal(await authorizer.authorize(client, subscribe), false)
    }
  })

  it('escapes a topic in the URL, and denies one that would change its path', async () => {
    const authorizer = await open({}, { url: `${server.url}/\${topic}?do=\${action}` })
    assert.equal(await authorizer.authorize(client, subscribe), true)
    assert.equal(await authorizer.authorize(client, { ...publish, topic: '..' }), false)
    assert.deepEqual(
      server.requests.map(({ url }) => url),
      ['/auth/a%2F%23?do=subscribe'],
    )
  })

  it('sends a form if the content type says so', async () => {
    const authorizer = await open(
      { headers: [`Content-Type=${FORM}; charset=UTF-8`] },
      { body: '{"topic":"${topic}","${action}":1}' },
    )
    await authorizer.authorize(client, { ...publish, topic: 'a&b=c d' })
    assert.equal(server.requests[0]?.text, 'topic=a%26b%3Dc+d&publish=1')
  })

  it('sends the fields of a GET in the query, with its own headers', async () => {
    const authorizer = await open(
      { headers: ['X-Login=1'] },
      {
        method: 'get',
        url: `${server.url}?v=1`,
        headers: ['x_topic=${topic}'],
        body: '{"topic":"${topic}","access":"${access}"}',
      },
    )
    await authorizer.authorize(client, subscribe)
    const [{ method, url, text, headers } = assert.fail()] = server.requests
    assert.deepEqual([method, url, text], ['GET', '/auth?v=1&topic=a%2F%23&access=1', ''])
    assert.deepEqual([headers['x_topic'], headers['x-login']], ['a/#', undefined])
  })

  it("applies a denial of an anonymous client's claimed user name, but no permission", async () => {
    const authorizer = await open()
    const ask = (claimedUsername: string) =>
      authorizer.authorize({ ...client, username: undefined, claimedUsername }, publish)
    const allowIf = (isAllowed: (username: string) => boolean) =>
      (server.answer = request =>
        json({ result: isAllowed((request.json as { username: string }).username) ? 'allow' : 'deny' }))
    allowIf(username => username !== 'guest')
    assert.deepEqual([await ask('guest'), await ask('ann')], [false, true])
    allowIf(username => username === 'ann')
    assert.equal(await ask('ann'), false)
  })

  it('warns once that the result ignore denies', async () => {
    const authorizer = await open()
    server.answer = () => json({ result: 'ignore' })
    for (const request of [publish, subscribe]) await authorizer.authorize(client, request)
    assert.deepEqual(
      logger.lines.map(({ fields }) => fields['event']),
      ['auth.ignore-denied'],
    )
  })

  for (const response of [
    { status: 200 },
    { status: 302 },
    { status: 408 },
    { status: 429 },
    { status: 503 },
  ])
    it(`keeps asking about other clients while one gets ${JSON.stringify(response)}`, async () => {
      const authorizer = await open()
      server.answer = () => response
      for (let i = 0; i < 10; i++) await authorizer.authorize(client, publish)
      server.answer = () => ({ status: 204 })
      const others = ['c2', 'c3'].map(clientId => authorizer.authorize({ ...client, clientId }, publish))
      assert.deepEqual(await Promise.all(others), [true, true])
    })

  it('keeps its circuit breaker closed however many clients get an invalid response', async () => {
    const authorizer = await open()
    server.answer = () => ({ status: 200 })
    for (let i = 0; i < 10; i++) await authorizer.authorize({ ...client, clientId: `c${i}` }, publish)
    assert.equal(server.requests.length, 10)
  })

  const responses = [
    ['emqx', json({ result: 'allow' }), true],
    ['emqx', { status: 204 }, true],
    ['emqx', json({ result: 'deny' }), false],
    ['emqx', json({ result: 'ignore' }), false],
    ['emqx', { status: 403 }, false],
    ['emqx', { status: 201, body: '{"result":"allow"}' }, false],
    ['emqx', json({ ok: true }), /without a result .* check auth\.http\.format/],
    ['emqx', { status: 200 }, /did not respond with JSON/],
    ['emqx', { status: 429 }, /^the authorization service http:\S+ answered HTTP 429$/],
    ['emqx', { status: 408 }, /HTTP 408/],
    ['emqx', { status: 425 }, /HTTP 425/],
    ['emqx', { status: 403, headers: { 'retry-after': '1' } }, /HTTP 403/],
    ['emqx', { type: FORM, body: 'result=allow' }, true],
    ['emqx', { type: FORM, body: 'result=deny' }, false],
    ['go-auth-status', { status: 408 }, /HTTP 408/],
    ['emqx', { status: 500, body: '{"result":"allow"}' }, /HTTP 500/],
    ['go-auth-status', { status: 200 }, true],
    ['go-auth-status', { status: 201, body: 'fine' }, true],
    ['go-auth-status', { status: 401 }, false],
    ['go-auth-status', { status: 302 }, /redirects/],
    ['go-auth-status', { status: 500 }, /HTTP 500/],
    ['go-auth-json', json({ ok: true }), true],
    ['go-auth-json', { status: 201, body: '{"Ok":true,"Error":""}' }, true],
    ['go-auth-json', json({ ok: false, error: 'no' }), false],
    ['go-auth-json', json({ ok: 'true' }), false],
    ['go-auth-json', json(null), false],
    ['go-auth-json', { status: 403, body: '{"ok":true}' }, false],
    ['go-auth-json', { status: 200 }, /did not respond with JSON/],
  ] as const
  for (const [format, response, expected] of responses) {
    const outcome = typeof expected !== 'boolean' ? 'fails' : expected ? 'allows' : 'denies'
    it(`${outcome} on ${JSON.stringify(response)} in the format ${format}, even with onFailure: allow`, async () => {
      server.answer = () => response
      const answer = await (await open({ format, onFailure: 'allow' })).authorize(client, publish)
      if (typeof expected === 'boolean') assert.equal(answer, expected)
      else assert.match(faultOf(answer), expected)
    })
  }

  it('opens its circuit breaker after five failures, and closes it after a probe', async () => {
    const authorizer = await open()
    server.answer = () => ({ status: 503 })
    for (let i = 0; i < 5; i++) await authorizer.authorize(client, publish)
    server.answer = () => ({ status: 204 })
    assert.match(faultOf(await authorizer.authorize(client, publish)), /circuit breaker open/)
    await clock.advance(5000)
    assert.equal(await authorizer.authorize(client, publish), true)
  })
})
