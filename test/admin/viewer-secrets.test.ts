import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connectAsync } from 'mqtt'
import { parseConfig, type GrapevineNode } from '../../src/grapevine.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { createLogger } from '../../src/observability/logger.ts'
import { runCli } from '../cli/run-cli.ts'
import { describedRoutes, type Route } from '../support/api-document.ts'
import { eventually } from '../support/polling.ts'

const [OPERATOR, VIEWER] = ['Planted-operator-token', 'Planted-viewer-token']
const JWT = `${Buffer.from('{"alg":"RS256"}').toString('base64url')}.e30.PlantedToken`
/** The name of the client, user, role, connector and topic, so that it fits every parameter. */
const NAME = 'thing'

describe('planted secrets', function () {
  this.timeout(120_000)
  /** Every HTTP service fails, and quotes its request. */
  const service = createServer(({ url = '', headers }, response) =>
    response
      .writeHead(url.startsWith('/keys') ? 302 : 500, { location: `${url}/` })
      .end(`${headers.authorization?.slice(7, 18)} ${url} ${JSON.stringify(headers)}`),
  )
  const secrets = ['Planted']
  let directory: string
  let node: GrapevineNode

  async function call(token: string, method: string, path: string, body?: object) {
    const response = await fetch(node.adminUrl + path, {
      method,
      headers: { authorization: `Bearer ${token}`, ...(body && { 'content-type': 'application/json' }) },
      ...(body && { body: JSON.stringify(body) }),
    })
    return { status: response.status, text: await response.text() }
  }

  async function operate(method: string, path: string, body?: object): Promise<string> {
    const { status, text } = await call(OPERATOR, method, `/api/v1/${path}`, body)
    assert(status < 300, text)
    return text
  }

  async function view(prefix: string, { method, path, inputs }: Route) {
    const input = Object.fromEntries(inputs.filter(name => !name.endsWith('?')).map(name => [name, NAME]))
    if (inputs.includes('redact?')) input['redact'] = 'false'
    if (path.endsWith('/traces')) input['clientId'] = NAME
    const url = prefix + path.replace('tenants/{name}', 'tenants/acme').replace(/\{\w+\}/g, NAME)
    return method === 'GET' || method === 'DELETE'
      ? call(VIEWER, method, `${url}?${String(new URLSearchParams(input))}`)
      : call(VIEWER, method, url, input)
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-secrets-'))
    await once(service.listen(0, '127.0.0.1'), 'listening')
    const host = `127.0.0.1:${(service.address() as AddressInfo).port}`
    const url = (name: string) => `http://${host}/${name}/PlantedPath?key=PlantedQuery`
    const local = { host: '127.0.0.1', port: 0 }
    const sink = { url: url('sink'), headers: { 'X-Key': 'PlantedHeader' }, authorizationFile: 'secret' }
    const bridge = { urls: [`mqtt://${host}`], username: 'u', passwordFile: 'secret' }
    const config = {
      node: { id: 'a', dataDir: join(directory, 'data'), secretsDir: directory },
      mqtt: local,
      admin: { ...local, token: OPERATOR, viewers: [`monitor=${VIEWER}`] },
      auth: {
        directory: true,
        tenants: true,
        http: { url: url('auth'), headers: ['X-Key=PlantedHeader'] },
        jwt: { jwks: url('keys'), from: 'username', claims: ['aud=mqtt'] },
      },
      observability: { otlpEndpoint: url('spans').replace('//', '//u:PlantedPassword@') },
      webhooks: [
        { name: NAME, url: url('hook'), events: ['client.connected'], secret: 'Planted-signing-key' },
      ],
      connectors: [
        { name: NAME, type: 'http', filters: [NAME], ...sink },
        { name: 'bridge', type: 'mqtt', topics: [{ filter: NAME, direction: 'out' }], ...bridge },
      ],
    }
    await writeFile(join(directory, 'secret'), 'Bearer PlantedInFile')
    await writeFile(join(directory, 'node.yaml'), JSON.stringify(config))
    const logger = createLogger({ level: 'warn', format: 'json', destination: { write: () => undefined } })
    node = await createNode(parseConfig(config as object), { logger })
    await node.whenReady()

    await operate('PUT', `roles/${NAME}`, { acl: [] })
    await operate('PUT', `users/${NAME}`, { password: 'PlantedPassword' })
    await operate('PUT', 'tenants/acme', {})
    await operate('POST', 'publish', { topic: NAME, payload: 'p', qos: 1, retain: true })
    const generated =
      (await operate('PUT', 'tenants/acme/tokens/ci', { role: 'operator' })) +
      (await operate('POST', 'directory/export', {}))
    secrets.push(...(generated.match(/(?<="(token|passwordHash)":")[^"]+/g) ?? []))
    assert.equal(secrets.length, 3)
    const login = (username: string) =>
      connectAsync(
        `mqtt://${node.mqttAddress}`,
        { clientId: NAME, username, password: 'PlantedPassword', reconnectPeriod: 0 },
        false,
      )
    for (const username of ['stranger', JWT]) await assert.rejects(login(username))
    await login(NAME)
    await eventually(async () =>
      assert.match(await operate('GET', `connectors/${NAME}`), /PlantedHeader.*HTTP 500: Planted/),
    )
  })

  after(async () => {
    service.close()
    await node.stop()
    await rm(directory, { recursive: true })
  })

  it('reach a viewer through no route, directly or proxied', async () => {
    const leaks: string[] = []
    let seen = ''
    for (const route of describedRoutes(await operate('GET', 'openapi.json')))
      for (const prefix of ['', '/nodes/a']) {
        const { status, text } = await view(prefix, route)
        // Traces have generated names.
        const isServed = status < 300 || text.includes('TRACE_UNKNOWN')
        assert(route.role === 'operator' ? status === 403 : isServed, `${route.path}: ${text}`)
        if (secrets.some(secret => text.includes(secret))) leaks.push(prefix + route.path)
        seen += text
      }
    assert.deepEqual(leaks, [])
    for (const failure of [
      /sink\/\[redacted\] responded/,
      /auth\/\[redacted\] answered/,
      /keys\/\[redacted\] redirects/,
    ])
      assert(failure.test(seen), String(failure))
  })

  it('are masked by config print', async () => {
    for (const flags of [[], ['--json']]) {
      const { stdout } = await runCli(['config', 'print', '--config', join(directory, 'node.yaml'), ...flags])
      assert.match(stdout, /\/hook\/\*{3}\?key=\*{3}/)
      assert.equal(stdout.match(/.*Planted.*/g), null)
    }
  })
})
