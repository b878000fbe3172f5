import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type RequestListener, type Server } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import { connect, type AddressInfo, type Socket } from 'node:net'
import { createAuthority, issueCertificate } from '../../src/managed-etcd/certificate-authority.ts'
import { HttpClient, type HttpClientOptions } from '../../src/http/http-client.ts'

const VARIABLES = ['http_proxy', 'https_proxy', 'no_proxy'].flatMap(name => [name, name.toUpperCase()])

describe('HttpClient', function () {
  this.timeout(10_000)
  const authority = createAuthority('test', Date.now())
  const saved = VARIABLES.map(name => [name, process.env[name]] as const)
  const servers: Server[] = []
  const sockets: Socket[] = []
  const clients: HttpClient[] = []
  let proxy: string
  let proxied: string[]

  async function listen(server: Server): Promise<string> {
    servers.push(server.on('connection', socket => sockets.push(socket)).listen(0, '127.0.0.1'))
    await once(server, 'listening')
    return `127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  const direct: RequestListener = (_request, response) => response.end('direct')

  function listenSecurely(listener: RequestListener): Promise<string> {
    const request = { subject: 'server', hosts: ['127.0.0.1'], isClient: false }
    return listen(createHttpsServer(issueCertificate(authority, request, Date.now()), listener))
  }

  function clientOf(url: string, options: Partial<HttpClientOptions> = {}): HttpClient {
    const client = new HttpClient({
      url: new URL(url),
      tls: { ca: authority.cert },
      timeoutMs: 5000,
      ...options,
    })
    clients.push(client)
    return client
  }

  async function get(url: string, client = clientOf(url)): Promise<string> {
    return (await client.request({ url: new URL(url), method: 'GET' })).body.text()
  }

  beforeEach(async () => {
    for (const name of VARIABLES) Reflect.deleteProperty(process.env, name)
    proxied = []
    // It answers plain requests itself, and opens tunnels only to this machine.
    const server = createServer(({ url, headers }, response) => {
      proxied.push(`${url} ${headers['proxy-authorization']}`)
      response.end('proxied')
    }).on('connect', ({ url = '' }, socket: Socket) => {
      proxied.push(`CONNECT ${url}`)
      const upstream = connect(Number(url.split(':')[1]), '127.0.0.1', () =>
        socket.write('HTTP/1.1 200 OK\r\n\r\n'),
      )
      sockets.push(upstream)
      socket
        .on('error', () => undefined)
        .pipe(upstream.on('error', () => undefined))
        .pipe(socket)
    })
    proxy = await listen(server)
  })

  afterEach(() => {
    for (const client of clients.splice(0)) client.close()
    for (const socket of sockets.splice(0)) socket.destroy()
    for (const server of servers.splice(0)) server.close()
    for (const [name, value] of saved)
      if (value === undefined) Reflect.deleteProperty(process.env, name)
      else process.env[name] = value
  })

  it('sends a request to HTTP_PROXY, with its credentials and without a scheme', async () => {
    Object.assign(process.env, { HTTP_PROXY: `ann:secret@${proxy}`, NO_PROXY: '' })
    const url = `http://${await listen(createServer(direct))}/events?a=1`
    assert.equal(await get(url), 'proxied')
    assert.deepEqual(proxied, [`${url} Basic ${btoa('ann:secret')}`])
  })

  it("tunnels through https_proxy, and still verifies the server's certificate", async () => {
    Object.assign(process.env, { https_proxy: `http://${proxy}`, no_proxy: '' })
    const host = await listenSecurely(direct)
    assert.equal(await get(`https://${host}/`), 'direct')
    assert.deepEqual(proxied, [`CONNECT ${host}`])
    await assert.rejects(get(`https://${host}/`, clientOf(`https://${host}/`, { tls: {} })), /certificate/)
  })

  it('checks a connection through the proxy without sending a request', async () => {
    Object.assign(process.env, { HTTPS_PROXY: `http://${proxy}`, NO_PROXY: '' })
    const host = await listenSecurely(() => assert.fail('a request was sent'))
    await clientOf(`https://${host}/`).checkConnection(new AbortController().signal)
    assert.equal(proxied[0], `CONNECT ${host}`)
  })

  it('reaches a loopback address directly, unless NO_PROXY is empty', async () => {
    const url = `http://${await listen(createServer(direct))}/`
    process.env['HTTP_PROXY'] = `http://${proxy}`
    assert.equal(await get(url), 'direct')
    process.env['NO_PROXY'] = '.example.com'
    assert.equal(await get(url), 'direct')
    process.env['NO_PROXY'] = ''
    assert.equal(await get(url), 'proxied')
    assert.equal(await get(url, clientOf(url, { isLoopbackDirect: true })), 'direct')
  })

  it('names an invalid proxy variable without quoting it', async () => {
    Object.assign(process.env, { HTTP_PROXY: 'http://ann:secret@[', NO_PROXY: '' })
    await assert.rejects(get(`http://${proxy}/`), { message: /^HTTP_PROXY is not a URL like [^@]+$/ })
  })

  it('merges headers whatever their case, and leaves out those of the connection', async () => {
    const echo = createServer(({ headers }, response) => response.end(JSON.stringify(headers)))
    const url = new URL(`http://ann:p%40ss@${await listen(echo)}/`)
    const client = clientOf(url.href, {
      headers: { 'Content-Type': 'text/plain', 'Keep-Alive': 'timeout=30', 'X-A': '1' },
    })
    const { body } = await client.request({ url, method: 'POST', headers: { 'x-a': '2' }, body: 'text' })
    assert.partialDeepStrictEqual(await body.json(), {
      'content-type': 'text/plain',
      'x-a': '2',
      authorization: `Basic ${btoa('ann:p@ss')}`,
    })
  })

  it('ends a request that is aborted while it waits for a connection', async () => {
    const url = new URL(`http://${await listen(createServer(() => undefined))}/`)
    const client = clientOf(url.href, { connectionsMax: 1 })
    client.request({ url, method: 'GET' }).catch(() => undefined)
    const abort = new AbortController()
    const waiting = client.request({ url, method: 'GET', signal: abort.signal })
    await once(servers.at(-1) as Server, 'request')
    abort.abort(new Error('too late'))
    await assert.rejects(waiting, /too late/)
  })
})
