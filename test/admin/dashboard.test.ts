import assert from 'node:assert/strict'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createAdminServer, type AdminServer } from '../../src/admin/admin-server.ts'
import { hasForeignHost, isCrossOriginChange } from '../../src/admin/cross-site-guard.ts'
import { adminOptions, FakeControl, FakeMembers, FakeNode } from './fake-node.ts'

const folder = join(import.meta.dirname, '../../src/admin/dashboard')
const TOKENS = ['0123456789abcdef', 'fedcba9876543210']

describe('the dashboard', () => {
  const servers: AdminServer[] = []
  const members = new FakeMembers()

  class NamedNode extends FakeNode {
    readonly #name: string

    constructor(name: string) {
      super()
      this.#name = name
    }

    override clusterStatus() {
      return { ...super.clusterStatus(), nodeId: this.#name }
    }
  }

  async function start(name: string, token?: string, control = new FakeControl()): Promise<string> {
    const server = await createAdminServer(
      adminOptions({ token, source: new NamedNode(name), control, others: members.of(name) }),
    )
    servers.push(server)
    return server.url
  }

  afterEach(async () => {
    await Promise.all(servers.splice(0).map(server => server.close()))
  })

  it('sets a restrictive Content-Security-Policy, and serves every file that its page and scripts reference', async () => {
    const url = await start('node-0', TOKENS[0])
    const page = await fetch(url)
    assert.equal(page.status, 200)
    assert.match(page.headers.get('content-security-policy') ?? '', /default-src 'none'/)
    const scripts = await Promise.all(
      (await readdir(folder))
        .filter(name => name.endsWith('.js'))
        .map(name => readFile(join(folder, name), 'utf8')),
    )
    const wanted = [await page.text(), ...scripts].flatMap(text =>
      [...text.matchAll(/(?:(?:src|href)="dashboard\/|^import .*from '\.\/)([^"']+)/gm)].map(
        ([, file]) => file,
      ),
    )
    assert.ok(wanted.length > 10)
    for (const file of new Set(wanted))
      assert.equal((await fetch(`${url}/dashboard/${file}`)).status, 200, file)
  })

  it('returns 404 for unknown files, TypeScript sources and path traversal', async () => {
    const url = await start('node-0')
    for (const file of [
      'nothing.js',
      '..%2fadmin-server.ts',
      '.%2e%2fadmin-server.ts',
      'page.ts',
      'constructor',
    ])
      assert.equal((await fetch(`${url}/dashboard/${file}`)).status, 404, file)
  })

  it('reaches another member through the node that serves the page, even if the two nodes have different tokens', async () => {
    const control = new FakeControl()
    const url = await start('node-0', TOKENS[0])
    await start('node-1', TOKENS[1], control)
    const headers = { authorization: `Bearer ${TOKENS[0]}`, 'content-type': 'application/json' }
    const status = await fetch(`${url}/nodes/node-1/cluster/status`, { headers })
    assert.equal(((await status.json()) as { nodeId: string }).nodeId, 'node-1')
    assert.match(
      await (await fetch(`${url}/nodes/node-0/metrics`, { headers })).text(),
      /grapevine_published_total/,
    )
    const drain = { method: 'POST', headers, body: JSON.stringify({ ratePerSecond: 7 }) }
    assert.equal((await fetch(`${url}/nodes/node-1/api/v1/drain`, drain)).status, 202)
    assert.deepEqual(control.drains, [{ ratePerSecond: 7, isForced: false }])
    assert.equal(
      (await fetch(`${url}/nodes/node-1/api/v1/drain`, { ...drain, body: '{"rate":1}' })).status,
      400,
    )
  })

  it('gets 401 for a request to another member without a token, 502 for an unreachable member, and 400 for a path through two members', async () => {
    const url = await start('node-0', TOKENS[0])
    await start('node-1')
    const headers = { authorization: `Bearer ${TOKENS[0]}` }
    assert.equal((await fetch(`${url}/nodes/node-1/cluster/status`)).status, 401)
    assert.equal((await fetch(`${url}/nodes/node-7/cluster/status`, { headers })).status, 502)
    assert.equal((await fetch(`${url}/nodes/node-1/nodes/node-0/health`, { headers })).status, 400)
  })
})

describe('the cross-site request check', () => {
  it('accepts same-origin changes from the dashboard', () => {
    for (const host of ['localhost:8080', '127.0.0.1:8080', 'broker-0:8080'])
      assert(!isCrossOriginChange({ host, origin: `http://${host}` }, 'POST'), host)
  })

  it('refuses cross-origin changes', () => {
    for (const origin of ['http://other.example', 'http://localhost:8081', 'null'])
      assert(isCrossOriginChange({ host: 'localhost:8080', origin }, 'POST'), origin)
  })

  it('tells loopback names from others', () => {
    for (const host of ['localhost', 'a.localhost:8080', '127.0.0.1:8080', '[::1]:8080', undefined])
      assert(!hasForeignHost({ host }), host)
    for (const host of ['other.example:8080', 'localhost.example', '127.0.0.1.example', ''])
      assert(hasForeignHost({ host }), host)
  })
})
