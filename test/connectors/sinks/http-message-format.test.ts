import assert from 'node:assert/strict'
import { createHmac } from 'node:crypto'
import { fromStoredConnector } from '../../../core/queues/connector-queue.ts'
import { connectorSchema } from '../../../src/connectors/types/connector-types.ts'
import { AnsweringServer } from '../../support/answering-server.ts'
import { message, sinkOpener } from './sink-harness.ts'

describe('HTTP sink with format: message', () => {
  const open = sinkOpener()
  const reading = message('id-1', { payload: Buffer.from('{"celsius": 180}') })
  let server: AnsweringServer
  let keys: { type: string; format: string; url: string }

  beforeEach(async () => {
    server = await AnsweringServer.start(() => ({ status: 204 }))
    keys = { type: 'http', format: 'message', url: server.url }
  })
  afterEach(() => server.stop())

  it('posts nothing but one payload per request, with its stable id', async () => {
    const sink = await open(keys)
    assert.equal(sink.limits.batchMessagesMax, 1)
    assert.equal(await sink.send([reading]), 'accepted')
    assert.equal(server.requests.length, 1)
    assert.partialDeepStrictEqual(server.requests[0], {
      headers: { 'content-type': 'application/json', 'webhook-id': 'id-1' },
      text: '{"celsius": 180}',
    })
  })

  it('signs the mapped payload and the stable id', async () => {
    const payload = { topic: '${topic}', value: '${json.celsius}' }
    await (await open({ ...keys, payload, secretFile: 'key' }, { key: 'k' })).send([reading])
    const { headers, text } = server.requests[0]!
    assert.equal(text, '{"topic":"t","value":180}')
    const signed = createHmac('sha256', 'k').update(`id-1.${String(headers['webhook-timestamp'])}.${text}`)
    assert.equal(headers['webhook-signature'], `v1,${signed.digest('base64')}`)
  })

  it('treats a message that gets HTTP 400 as a suspect, without sending an empty request', async () => {
    server.answer = () => ({ status: 400 })
    assert.partialDeepStrictEqual(await (await open(keys)).send([reading]), { outcome: 'suspect' })
    assert.equal(server.requests.length, 1)
  })

  it('tests the connection without sending a request', async () => {
    await open(keys, {}, true)
    assert.deepEqual(server.requests, [])
    await assert.rejects(
      open({ ...keys, url: keys.url.replace('http', 'https') }, {}, true),
      /ERR_SSL|EPROTO/,
    )
    await server.stop()
    await assert.rejects(open(keys, {}, true), { message: `${keys.url} cannot be reached (ECONNREFUSED)` })
  })

  it('is read from the types under which version 0.6.0 stores it', () => {
    const definition = connectorSchema.parse({ name: 'out', filters: ['#'], ...keys })
    // Version 0.5.0 appends the second suffix when it rewrites the record.
    for (const type of ['http+message', 'http+message+mapped'])
      assert.deepEqual(fromStoredConnector({ ...definition, type }), definition)
  })
})
