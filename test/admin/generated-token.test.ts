import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { chmod, mkdir, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { createServer, get, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { AdminClient } from '../../cli/admin/admin-client.ts'
import { localLogin } from '../../cli/admin/local-login.ts'
import { CHALLENGE_HEADER, parseChallenge } from '../../src/admin/token-challenge.ts'
import { parseConfig, type GrapevineNode, type NodeConfigInput } from '../../src/grapevine.ts'
import { adminTokenFile } from '../../src/node/wiring/admin-token-file.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { statusOps } from '../../src/schemas/admin/status.ts'
import { runCli } from '../cli/run-cli.ts'
import { describedRoutes } from '../support/api-document.ts'
import { adminFetch } from '../support/admin-fetch.ts'
import { BrokerProcess } from '../support/broker-process.ts'
import { RealMesh } from '../support/real-mesh.ts'
import { silentLogger } from '../support/silent-logger.ts'

const [OPERATOR, VIEWER] = ['the-configured-token', 'the-token-of-a-viewer']

function statusOf(url: string, headers: Record<string, string> = {}): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    get(url, { headers, agent: false }, response => resolve(response.resume().statusCode)).on('error', reject)
  })
}

const bearer = (token: string) => ({ authorization: `Bearer ${token}` })

describe('adminTokenFile', () => {
  const generates = ({ auth, ...rest }: NodeConfigInput, hooks = {}): boolean =>
    adminTokenFile(parseConfig({ auth: { anonymous: true, ...auth }, ...rest }), hooks) !== undefined
  const tls = { certFile: 'c', keyFile: 'k', clientCaFile: 'ca' }

  it('is undefined for a node that is open to everybody, or has an operator token or no admin port', () => {
    assert(!generates({}))
    assert(!generates({ mqtt: { listeners: [{ name: 'more', port: 1884 }] } }))
    for (const admin of [{ token: OPERATOR }, { operators: [`ann=${OPERATOR}`] }, { enabled: false }])
      assert(!generates({ admin, auth: { aclFile: 'acl' } }), JSON.stringify(admin))
  })

  it('is set for every kind of access control, also beside anonymous clients', () => {
    const configs: NodeConfigInput[] = [
      { auth: { anonymous: false } },
      { auth: { passwordFile: 'users' } },
      { auth: { scram: { file: 'users' } } },
      { auth: { aclFile: 'acl' } },
      { auth: { directory: true } },
      { auth: { jwt: { secretFile: 'secret' } } },
      { auth: { http: { url: 'http://127.0.0.1:1/' } } },
      { auth: { http: { authorize: { url: 'http://127.0.0.1:1/' } } } },
      { mqtt: { tls: { port: 8883, ...tls } } },
      { mqtt: { listeners: [{ name: 'devices', port: 8883, tls }] } },
      { admin: { viewers: [`wall=${VIEWER}`] } },
    ]
    for (const config of configs) assert(generates(config), JSON.stringify(config))
    for (const hook of ['authenticate', 'authorize']) assert(generates({}, { [hook]: () => true }), hook)
  })
})

describe('the generated admin token', function () {
  this.timeout(180_000)
  let directory: string
  let node: GrapevineNode
  let stops: (() => unknown)[]

  const path = (name: string) => join(directory, name)
  const file = () => path('data/admin.token')
  const storedToken = async () => (await readFile(file(), 'utf8')).trim()
  const whoami = (token: string) => statusOf(`${node.adminUrl}/api/v1/whoami`, bearer(token))
  const portOf = (url: string) => Number(new URL(url).port)

  async function start(port = 0, auth: NodeConfigInput['auth'] = { aclFile: path('acl') }): Promise<void> {
    const config = parseConfig({
      node: { id: 'a', dataDir: path('data') },
      mqtt: { host: '127.0.0.1', port: 0 },
      mesh: { host: '127.0.0.1', port: 0 },
      admin: { port },
      auth: { anonymous: true, ...auth },
    })
    const started = (node = await createNode(config, { logger: silentLogger }))
    stops.push(() => started.stop())
    await node.whenReady()
  }

  /** Starts a server that poses as the node with its challenge, and collects the bearer tokens that it receives. */
  async function pose(challenge: string, port = 0): Promise<{ server: Server; url: string; got: string[] }> {
    const got: string[] = []
    const server = createServer(({ headers: { authorization } }, response) => {
      if (authorization !== undefined) got.push(authorization.replace('Bearer ', ''))
      response.writeHead(401, { [CHALLENGE_HEADER]: challenge, connection: 'close' }).end('{}')
    })
    await once(server.listen(port, '127.0.0.1'), 'listening')
    stops.push(() => server.close())
    return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, got }
  }

  async function challengeOfNode(): Promise<string> {
    const response = await fetch(`${node.adminUrl}/api/v1/whoami`)
    await response.text()
    return response.headers.get(CHALLENGE_HEADER) ?? ''
  }

  beforeEach(async () => {
    stops = []
    directory = await mkdtemp(join(tmpdir(), 'grapevine-generated-'))
    await writeFile(path('acl'), 'topic open/#\n')
  })
  afterEach(async () => {
    for (const stop of stops) await stop()
    await rm(directory, { recursive: true })
  })

  it('is required on every route except the probes and the metrics', async () => {
    await start()
    const routes = describedRoutes(await (await adminFetch(`${node.adminUrl}/api/v1/openapi.json`)).text())
    const open: string[] = []
    for (const { method, path: route } of routes)
      for (const prefix of ['', '/nodes/a']) {
        const response = await fetch(node.adminUrl + prefix + route.replace(/\{\w+\}/g, 'x'), { method })
        await response.text()
        if (response.status !== 401) open.push(`${prefix}${route} ${response.status}`)
      }
    assert.deepEqual(open.sort(), ['/health 200', '/metrics 200', '/ready 200'])
    assert.equal(await whoami(await storedToken()), 200)
  })

  it('is needed under a foreign Host header, even for the probes', async () => {
    await start()
    const host = 'page.example'
    for (const route of ['/', '/health', '/ready', '/metrics', '/api/v1/status']) {
      assert.equal(await statusOf(node.adminUrl + route, { host, ...bearer('a-guess') }), 403, route)
      assert.equal(
        await statusOf(node.adminUrl + route, { host, ...bearer(await storedToken()) }),
        200,
        route,
      )
    }
  })

  it('does not exist on an open node, which refuses a foreign Host header from any program', async () => {
    await start(0, {})
    assert(!existsSync(file()))
    assert.equal(await statusOf(`${node.adminUrl}/api/v1/status`), 200)
    assert.equal(await statusOf(`${node.adminUrl}/api/v1/status`, { host: 'page.example' }), 403)
    assert.equal((await runCli(['dashboard', '--admin', node.adminUrl])).stdout, `${node.adminUrl}/\n`)
  })

  it('is private and outlasts a restart, unless other accounts could read it', async () => {
    await start()
    const first = await storedToken()
    const client = new AdminClient(node.adminUrl, undefined)
    await client.call(statusOps.whoami)
    await node.stop()
    await start(portOf(node.adminUrl))
    assert.equal(await whoami(first), 200)
    assert.equal((await client.call(statusOps.whoami)).role, 'operator')
    await node.stop()
    await chmod(file(), 0o640)
    await start()
    assert.equal(await whoami(first), 401)
    assert.equal((await stat(file())).mode & 0o777, 0o600)
  })

  it('keeps the API closed if it cannot be saved', async () => {
    await start(0, {})
    await node.stop()
    await mkdir(file())
    await start()
    assert.equal(await statusOf(`${node.adminUrl}/api/v1/status`), 401)
  })

  it('is found by commands, unless they are given another token', async () => {
    await start()
    for (const admin of [node.adminUrl, `localhost:${portOf(node.adminUrl)}`])
      assert.equal((await runCli(['sessions', '--admin', admin])).code, 0)
    const { code, stderr } = await runCli(['sessions', '--admin', node.adminUrl, '--token', 'gvt_revoked'])
    assert.equal(code, 1)
    assert.match(stderr, /without --token/)
  })

  it('gives a login link that is valid until the node stops', async () => {
    await start()
    const { stdout } = await runCli(['dashboard', '--admin', node.adminUrl])
    const [url, token = ''] = stdout.trim().split('/#token=')
    assert.equal(url, node.adminUrl)
    assert.equal(await whoami(token), 200)
    await node.stop()
    await start(portOf(node.adminUrl))
    assert.equal(await whoami(token), 401)
  })

  it('cannot be obtained by a server on another port', async () => {
    await start()
    const { url, got } = await pose(await challengeOfNode())
    assert.equal((await runCli(['sessions', '--admin', url])).code, 1)
    assert.deepEqual(await Promise.all(got.map(whoami)), [401])
  })

  it('cannot be obtained by a server that takes over the port of a stopped node', async () => {
    await start()
    const challenge = await challengeOfNode()
    await node.stop()
    const { server, url, got } = await pose(challenge, portOf(node.adminUrl))
    assert.equal((await runCli(['sessions', '--admin', url])).code, 1)
    await once(server.close(), 'close')
    await start(portOf(url))
    assert.deepEqual(await Promise.all(got.map(whoami)), [401])
  })

  it('is not used for another host, and no other file is', async () => {
    await start()
    const challenge = parseChallenge(await challengeOfNode())!
    assert.equal(await localLogin('http://broker.example:8080', challenge), undefined)
    assert.equal(await localLogin('http://localhost:8080', { ...challenge, address: '192.0.2.1' }), undefined)
    assert.equal(await localLogin(node.adminUrl, { ...challenge, file: path('acl') }), undefined)
    const missing = localLogin(node.adminUrl, { ...challenge, file: path('none') })
    await assert.rejects(missing, /ENOENT.*as the node's user/)
  })

  it('is found for each node by the commands that reach all nodes', async () => {
    const config = { admin: { port: 0 }, auth: { anonymous: true, aclFile: path('acl') } }
    const mesh = await RealMesh.start({ nodeIds: ['node-0', 'node-1'], store: 'shared', config })
    stops.push(() => mesh.close())
    assert.equal(await statusOf(`${mesh.node(1).adminUrl}/api/v1/status`), 401)
    for (const command of [['reload'], ['backup', path('backup')]]) {
      const { code, stderr } = await runCli([...command, '--all', '--admin', mesh.node(0).adminUrl])
      assert.equal(code, 0, stderr)
    }
  })

  it('is named by config check', async () => {
    const config = { node: { dataDir: path('data') }, auth: { anonymous: true, aclFile: path('acl') } }
    await writeFile(path('node.yaml'), JSON.stringify(config))
    assert((await runCli(['config', 'check', path('node.yaml')])).stderr.includes(file()))
  })

  it('serves a node with workers until a reload adds an operator token', async () => {
    const reloadWith = async (admin: object) => {
      await writeFile(path('node.yaml'), JSON.stringify({ admin }))
      return (await runCli(['reload', '--admin', broker.adminUrl])).code
    }
    await writeFile(path('node.yaml'), '{}')
    const flags = { config: path('node.yaml'), 'node.workers': '2', 'auth.aclFile': path('acl') }
    const broker = BrokerProcess.withFlags(path('data'), flags)
    stops.push(() => broker.stop())
    await broker.untilReady()
    const statusWith = (token: string) => statusOf(`${broker.adminUrl}/api/v1/status`, bearer(token))
    assert.equal(await statusOf(`${broker.adminUrl}/metrics`), 200)
    assert.equal(await reloadWith({ viewers: [`wall=${VIEWER}`] }), 0)
    assert.equal(await statusWith(await storedToken()), 200)
    assert.equal(await reloadWith({ token: OPERATOR }), 0)
    assert.deepEqual([await statusWith(await storedToken()), await statusWith(OPERATOR)], [401, 200])
  })
})
