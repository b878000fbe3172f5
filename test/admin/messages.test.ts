import assert from 'node:assert/strict'
import { createAdminServer, type AdminServer } from '../../src/admin/admin-server.ts'
import { runCli } from '../cli/run-cli.ts'
import { adminOptions, FakeMessages } from './fake-node.ts'

describe('messages in the admin API', () => {
  let messages: FakeMessages
  let server: AdminServer

  beforeEach(async () => {
    messages = new FakeMessages()
    server = await createAdminServer(adminOptions({ messages }))
  })

  afterEach(() => server.close())

  const call = async (method: string, path: string, body?: object) => {
    const init = body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
    const response = await fetch(`${server.url}/api/v1/${path}`, { method, ...init })
    return { status: response.status, body: (await response.json()) as Record<string, unknown> }
  }
  const published = () =>
    messages.published.map(({ payload, ...rest }) => ({ ...rest, payload: Buffer.from(payload).toString() }))

  it('are published as text or bytes, by default at QoS 0 and not retained', async () => {
    const { status, body } = await call('POST', 'publish', { topic: 'a/b', payload: 'grün' })
    assert.deepEqual([status, body], [200, { nodeId: 'node-0', topic: 'a/b', accepted: true }])
    await call('POST', 'publish', { topic: 'c', payload: 'b24=', encoding: 'base64', qos: 2, retain: true })
    assert.deepEqual(published(), [
      { topic: 'a/b', payload: 'grün', qos: 0, retain: false },
      { topic: 'c', payload: 'on', qos: 2, retain: true },
    ])
    messages.outcome = 'under-way'
    const late = await call('POST', 'publish', { topic: 'a' })
    assert.deepEqual([late.status, late.body['accepted']], [202, false])
  })

  it('may be published with a 10 MB payload', async () => {
    const payload = Buffer.alloc(10_000_000, 7)
    const { status } = await call('POST', 'publish', {
      topic: 'firmware',
      payload: payload.toString('base64'),
      encoding: 'base64',
    })
    assert.equal(status, 200)
    assert.equal(messages.published[0]?.payload.length, payload.length)
  })

  it('are refused with an HTTP status and a reason if they are invalid or the node rejects them', async () => {
    for (const [body, status, message] of [
      [{ topic: 'a/#' }, 400, /topic misuses a wildcard/],
      [{ topic: '' }, 400, /topic is empty/],
      [{ topic: '$SYS/broker/uptime' }, 400, /reserved for the broker/],
      [{ topic: 'a', payload: '#', encoding: 'base64' }, 400, /not valid base64/],
      [{ topic: 'a', qos: 3 }, 400, /"body\/qos must be one of 0, 1, 2"/],
      [{ topic: 'a', payload: 5, retained: true }, 400, /retained|payload/],
    ] as const) {
      const answer = await call('POST', 'publish', body)
      assert.equal(answer.status, status)
      assert.match(JSON.stringify(answer.body), message)
    }
    assert.deepEqual(messages.published, [])
    for (const [outcome, status, message] of [
      ['not-serving', 503, /\/ready for the reason/],
      ['too-large', 413, /packetBytesMax/],
      ['not-retained', 409, /retainAvailable/],
      ['no-room', 507, /messagesMax/],
      ['no-queue', 409, /grapevine queues/],
    ] as const) {
      messages.outcome = outcome
      const answer = await call('POST', 'publish', { topic: 'a' })
      assert.equal(answer.status, status)
      assert.match(JSON.stringify(answer.body), message)
    }
  })

  it('can be listed, shown and deleted if retained', async () => {
    const lamp = { topic: 'site/lamp', qos: 1, bytes: 2, publishedAtMs: 1000, expiresAtMs: null }
    const { body } = await call('GET', 'retained?text=lamp')
    assert.deepEqual(body, { nodeId: 'node-0', messages: [lamp], next: 'page-2' })
    assert.deepEqual((await call('GET', 'retained?next=page-2')).body['messages'], [])
    assert.equal((await call('GET', 'retained?next=gone')).status, 404)
    assert.equal((await call('GET', 'retained?filter=a%23')).status, 400)
    const shown = async () => (await call('GET', 'retained/message?topic=site/lamp')).body
    assert.deepEqual(await shown(), { ...lamp, nodeId: 'node-0', payload: 'on', encoding: 'text' })
    messages.payload = Buffer.of(0xff, 0)
    assert.deepEqual(await shown(), { ...lamp, nodeId: 'node-0', payload: '/wA=', encoding: 'base64' })
    messages.payload = undefined
    assert.equal((await shown())['payload'], null)
    assert.equal((await call('GET', 'retained/message?topic=other')).status, 404)
    await call('DELETE', 'retained?topic=site/lamp')
    assert.deepEqual(published(), [{ topic: 'site/lamp', payload: '', qos: 1, retain: true }])
  })

  it('can be published by the CLI, including a payload that starts with a dash', async () => {
    const run = async (...args: string[]) => {
      const { code, stdout, stderr } = await runCli(['publish', ...args, '--admin', server.url])
      return { code, text: stdout + stderr }
    }
    assert.deepEqual(await run('a/b', 'on', '--retain', '--qos', '1'), {
      code: 0,
      text: 'published to a/b\n',
    })
    const dashed = await runCli(['publish', '--admin', server.url, 'a/b', '--', '-5'])
    assert.equal(dashed.code, 0, dashed.stderr)
    assert.deepEqual(published(), [
      { topic: 'a/b', payload: 'on', qos: 1, retain: true },
      { topic: 'a/b', payload: '-5', qos: 0, retain: false },
    ])
    const refused = await run('a/#', 'x')
    assert.equal(refused.code, 2)
    assert.match(refused.text, /the topic misuses a wildcard/)
  })
})
