import assert from 'node:assert/strict'
import { createHmac } from 'node:crypto'
import { AnsweringServer, type ServedRequest } from '../../support/answering-server.ts'
import { awkward, awkwardProperties, message, sinkOpener } from './sink-harness.ts'

const isEmpty = ({ json }: ServedRequest): boolean => (json as { messages: unknown[] }).messages.length === 0

describe('HTTP sink', () => {
  const open = sinkOpener()
  let server: AnsweringServer
  const connect = (keys = {}, secrets = {}) =>
    open({ type: 'http', url: `${server.url}?token=in-query`, ...keys }, secrets)
  beforeEach(async () => void (server = await AnsweringServer.start(() => ({ status: 204 }))))
  afterEach(() => server.stop())

  it('posts a signed JSON batch that preserves special characters and binary payloads', async () => {
    const sink = await connect(
      { secretFile: 'key', authorizationFile: 'token' },
      { key: 'k', token: 'Bearer t' },
    )
    const text = message('text', { payload: Buffer.from('a\0"b'), publisher: '$in-process/1' })
    assert.equal(await sink.send([awkward, text]), 'accepted')
    const { headers, json, text: body } = server.requests[1] as ServedRequest
    const atMs = 1_700_000_000_123
    assert.deepEqual(json, {
      cluster: 'plant',
      connector: 'out',
      messages: [
        {
          id: 'awkward',
          atMs,
          topic: awkward.topic,
          payload: 'ACdc/8AA',
          encoding: 'base64',
          qos: 2,
          retain: true,
          clientId: 'NULL',
          properties: awkwardProperties,
        },
        {
          id: 'text',
          atMs,
          topic: 't',
          payload: 'a\0"b',
          encoding: 'text',
          qos: 1,
          retain: false,
          clientId: null,
        },
      ],
    })
    const signed = `${String(headers['webhook-id'])}.${String(headers['webhook-timestamp'])}.${body}`
    assert.equal(
      headers['webhook-signature'],
      `v1,${createHmac('sha256', 'k').update(signed).digest('base64')}`,
    )
    assert.equal(headers['authorization'], 'Bearer t')
  })

  it('fails to open on HTTP 401, and omits the query and path tokens of the URL from the error', async () => {
    server.answer = () => ({ status: 401 })
    await assert.rejects(connect({ url: `${server.url}/s3cr3t?token=in-query` }), {
      message: `${server.url}/[redacted] responded to an empty batch with HTTP 401; check authorizationFile and secretFile`,
    })
  })

  it('rejects messages only on HTTP 400, 413 and 422, and reconnects only on 401 and 403', async () => {
    const sink = await connect()
    const outcomes = {
      reject: [400, 413, 422],
      suspect: [401, 403],
      throttled: [429],
      failed: [301, 404, 500, 503, 504],
    }
    for (const [outcome, statuses] of Object.entries(outcomes))
      for (const status of statuses) {
        server.answer = request => ({ status: isEmpty(request) ? 200 : status })
        assert.partialDeepStrictEqual(await sink.send([message('1')]), {
          outcome,
          ...(status === 504 && { isTimeout: true }),
        })
      }
  })

  it('does not reject a single message if an empty batch also gets HTTP 400', async () => {
    const sink = await connect()
    server.answer = () => ({ status: 400 })
    const error = `${server.url} responded to an empty batch with HTTP 400`
    assert.deepEqual(await sink.send([message('1')]), { outcome: 'suspect', error })
  })

  it('confirms a rejection with one more request if the empty batch was throttled', async () => {
    const sink = await connect()
    server.answer = request => ({ status: isEmpty(request) ? 429 : 400 })
    assert.partialDeepStrictEqual(await sink.send([message('1')]), { outcome: 'throttled' })
    server.answer = request => ({ status: isEmpty(request) ? 200 : 429 })
    assert.partialDeepStrictEqual(await sink.send([message('1')]), { outcome: 'reject' })
  })

  it('reads Retry-After in seconds and in each date format, also when it connects, and ignores other values', async () => {
    const sink = await connect()
    const date = 'Sun, 06 Nov 1994 08:49:30 GMT'
    const answer = (value: string) => () => ({ status: 503, headers: { 'retry-after': value, date } })
    for (const value of [
      '7',
      'Sun, 06 Nov 1994 08:49:37 GMT',
      'Sunday, 06-Nov-94 08:49:37 GMT',
      'Sun Nov  6 08:49:37 1994',
    ]) {
      server.answer = answer(value)
      assert.partialDeepStrictEqual(await sink.send([message('1')]), {
        outcome: 'throttled',
        retryAfterMs: 7000,
      })
      await assert.rejects(connect(), { retryAfterMs: 7000 })
    }
    for (const value of ['soon', '-1', '']) {
      server.answer = answer(value)
      assert.deepEqual(await sink.send([message('1')]), {
        outcome: 'failed',
        error: `${server.url} responded with HTTP 503`,
      })
    }
  })

  it('accepts a 2xx response whose body is large or never ends, and sends a User-Agent', async () => {
    const sink = await connect()
    for (const answer of [
      { body: 'x'.repeat(3_000_000) },
      { body: 'x', headers: { 'content-length': '2' } },
    ]) {
      server.answer = () => answer
      assert.equal(await sink.send([message('1')]), 'accepted')
    }
    assert.deepEqual(
      server.requests.map(({ headers }) => headers['user-agent']),
      ['grapevine', 'grapevine', 'grapevine'],
    )
  })

  it('aborts a request on close and does not repeat it', async () => {
    const sink = await connect()
    server.answer = () => undefined
    const sending = sink.send([message('1')])
    await server.untilRequests(2)
    sink.close()
    await assert.rejects(sending)
    assert.equal(server.requests.length, 2)
  })
})
