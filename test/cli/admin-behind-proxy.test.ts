import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type RequestListener, type Server } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { json, text } from 'node:stream/consumers'
import { AdminAccessError, connectionError } from '../../cli/admin/connection-errors.ts'
import { adminHttpClient } from '../../cli/admin/admin-client.ts'
import { followRedirects } from '../../cli/admin/redirects.ts'
import { createAuthority, issueCertificate } from '../../src/managed-etcd/certificate-authority.ts'

describe('admin requests through a reverse proxy', () => {
  const servers: Server[] = []
  const authority = createAuthority('test', Date.now())
  let http: string
  let https: string

  /** `/STATUS?LOCATION` redirects, by default to itself, and `/echo` describes the request. */
  const respond: RequestListener = (request, response) => {
    const { url = '', method, headers } = request
    const [status, location = url] = url.slice(1).split('?')
    if (status !== 'echo') response.writeHead(Number(status), { location }).end()
    else void text(request).then(body => response.end(JSON.stringify({ method, body, ...headers })))
  }

  async function listen(server: Server): Promise<string> {
    servers.push(server)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return `127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  async function send(url: string, method = 'POST') {
    const request = {
      url: new URL(url),
      method,
      headers: { authorization: 'Bearer secret' },
      body: '{}',
    }
    const { body } = await followRedirects(adminHttpClient(request.url, authority.cert), request)
    return (await json(body)) as Record<string, string>
  }

  before(async () => {
    const request = { subject: 'proxy', hosts: ['127.0.0.1'], isClient: false }
    http = `http://${await listen(createServer(respond))}`
    https = `https://${await listen(createHttpsServer(issueCertificate(authority, request, Date.now()), respond))}`
  })
  after(() => servers.forEach(server => server.close().closeAllConnections()))

  it('follow redirects with the same method, body and token as fetch', async () => {
    for (const status of [301, 302, 303, 307, 308])
      for (const method of ['POST', 'PUT', 'DELETE']) {
        const url = `${http}/${status}?/echo`
        const headers = { authorization: 'Bearer secret', 'content-type': 'application/json' }
        const expected = (await (await fetch(url, { method, headers, body: '{}' })).json()) as Record<
          string,
          string
        >
        const actual = await send(url, method)
        for (const field of ['method', 'body', ...Object.keys(headers)])
          assert.equal(actual[field], expected[field], `${field} after ${method} and ${status}`)
      }
  })

  it('send no token to another origin', async () => {
    const { body, authorization } = await send(`${http}/308?${https}/echo`)
    assert.deepEqual([body, authorization], ['{}', undefined])
  })

  it('refuse a downgrade, another scheme and a loop', async () => {
    for (const [url, message] of [
      [`${https}/307?${http}/echo`, /redirects to http:\S+, which is not HTTPS/],
      [`${http}/307?ftp://127.0.0.1/`, /is not HTTPS/],
      [`${http}/307`, /redirects too often/],
    ] as const) {
      const error = await send(url).catch((cause: unknown) => connectionError(url, cause))
      assert(error instanceof AdminAccessError)
      assert.match(error.message, message)
    }
  })

  it('name a user agent, and ask for an uncompressed response', async () => {
    assert.partialDeepStrictEqual(await send(`${http}/echo`), {
      'user-agent': 'node',
      'accept-encoding': 'identity',
    })
  })
})
