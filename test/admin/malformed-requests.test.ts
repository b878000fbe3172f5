import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { createAdminServer, type AdminServer } from '../../src/admin/admin-server.ts'
import type { LogFields } from '../../core/ports/logger.ts'
import { silentLogger } from '../support/silent-logger.ts'
import { adminOptions } from './fake-node.ts'

describe('the admin server', () => {
  let server: AdminServer
  let audit: (LogFields | undefined)[]
  let thrown: unknown

  beforeEach(async () => {
    audit = []
    const logger = { ...silentLogger, info: (_: string, fields?: LogFields) => void audit.push(fields) }
    const reload = async (): Promise<never> => {
      throw thrown
    }
    server = await createAdminServer(adminOptions({ logger, reload }))
  })
  afterEach(() => server.close())

  /** Writes the chunks separately, and returns everything received until the server closes the connection. */
  async function exchange(...chunks: readonly (string | Buffer)[]): Promise<string> {
    const socket = connect({ host: '127.0.0.1', port: Number(new URL(server.url).port), noDelay: true })
    const response = text(socket)
    for (const chunk of chunks) {
      await new Promise(resolve => socket.write(chunk, resolve))
      await new Promise(resolve => setImmediate(resolve))
    }
    return await response
  }

  const request = (line: string, body = '', headers = ''): string =>
    `${line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n${headers}` +
    (body === '' ? '' : `Content-Type: application/json\r\nContent-Length: ${body.length}\r\n`) +
    `\r\n${body}`

  /** Returns the status and the error code, after checking the documented error format. */
  function errorOf(response: string): string {
    const [head = '', body = ''] = response.split('\r\n\r\n')
    const { error, ...rest } = JSON.parse(body) as { error: { code: string; message: unknown } }
    assert.deepEqual([rest, typeof error.message], [{}, 'string'], body)
    return `${head.split(' ')[1] ?? ''} ${error.code}`
  }

  it('audits a connector without the credentials in its URL and headers', async () => {
    const url = 'http://127.0.0.1/in/hunter2?key=hunter2'
    const definition = { type: 'http', filters: ['a'], url, headers: { 'X-Key': 'hunter2' } }
    await fetch(`${server.url}/api/v1/connectors/x/test`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ definition }),
    })
    const line = JSON.stringify(audit.pop())
    assert.match(line, /127.0.0.1\/in/)
    assert.doesNotMatch(line, /hunter2/)
  })

  it('answers 400 to a deeply nested body, and audits the request unless it was to be forwarded', async () => {
    const bodies = [
      `${'['.repeat(50_000)}${']'.repeat(50_000)}`,
      `${'{"a":'.repeat(9000)}1${'}'.repeat(9000)}`,
    ]
    for (const path of ['/api/v1/publish', '/api/v1/reload', '/nodes/node-0/api/v1/publish'])
      for (const body of bodies)
        assert.equal(errorOf(await exchange(request(`POST ${path}`, body))), '400 BAD_REQUEST', path)
    assert.deepEqual(
      audit.map(fields => fields?.['outcome']),
      Array(4).fill('BAD_REQUEST'),
    )
  })

  for (const [what, sent, expected] of [
    ['a broken percent-encoding', request('GET /api/v1/sessions/%zz'), '400 BAD_REQUEST'],
    ['an overlong path parameter', request(`GET /api/v1/sessions/${'x'.repeat(5000)}`), '414 BAD_REQUEST'],
    ['oversized headers', request('GET /ready', '', `Cookie: ${'x'.repeat(20_000)}\r\n`), '431 BAD_REQUEST'],
    ['bytes that are not HTTP', '\x10\x0c\0\x04MQTT\x04\x02\0\x3c\0\0', '400 BAD_REQUEST'],
    ['a broken PROXY header', `PROXY TCP4 nowhere\r\n${request('GET /ready')}`, '400 BAD_REQUEST'],
    ['truncated JSON', request('POST /api/v1/publish', '{"topic":'), '400 BAD_REQUEST'],
    ['a body that is a string', request('POST /api/v1/publish', '"text"'), '400 BAD_REQUEST'],
  ] as const)
    it(`uses the documented error format for ${what}`, async () => {
      assert.equal(errorOf(await exchange(sent)), expected)
    })

  it('answers 500 INTERNAL when a route throws an unexpected error or a non-Error value', async () => {
    for (thrown of [new RangeError('bug'), 'text', null, { statusCode: 200 }])
      assert.equal(errorOf(await exchange(request('POST /api/v1/reload'))), '500 INTERNAL')
  })

  describe('which accepts an optional PROXY protocol header', () => {
    const v1 = Buffer.from('PROXY TCP4 203.0.113.7 192.0.2.1 40000 8080\r\n')
    // A version 2 header with the LOCAL command and four bytes of padding.
    const v2 = Buffer.from('0d0a0d0a000d0a515549540a2000000404000100', 'hex')

    it('answers /ready after a v1 or v2 header, also if the bytes arrive in two writes', async () => {
      for (const header of [v1, v2]) {
        const bytes = Buffer.concat([header, Buffer.from(request('GET /ready'))])
        for (const at of [0, 1, 13, header.length, header.length + 3])
          assert.match(await exchange(bytes.subarray(0, at), bytes.subarray(at)), /^HTTP\/1.1 200/)
      }
    })

    it("audits the socket's address, not the address in the PROXY header", async () => {
      await exchange(v1, request('POST /api/v1/publish', '{}'))
      assert.equal(audit[0]?.['from'], '127.0.0.1')
    })

    it('serves a plain POST whose first byte, the P that also begins PROXY, arrives alone', async () => {
      const sent = request('POST /api/v1/unknown')
      assert.equal(errorOf(await exchange(sent.slice(0, 1), sent.slice(1))), '404 NOT_FOUND')
    })

    it('closes connections with an incomplete header at shutdown', async () => {
      const socket = connect({ host: '127.0.0.1', port: Number(new URL(server.url).port) }).resume()
      socket.write('PROXY ')
      await exchange(request('GET /health'))
      await Promise.all([once(socket, 'close'), server.close()])
    })
  })
})
