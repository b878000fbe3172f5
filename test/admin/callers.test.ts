import assert from 'node:assert/strict'
import { createAdminServer, type AdminServer } from '../../src/admin/admin-server.ts'
import type { AdminTokens } from '../../src/admin/callers.ts'
import { createLogger } from '../../src/observability/logger.ts'
import { runCli } from '../cli/run-cli.ts'
import { describedRoutes } from '../support/api-document.ts'
import { adminOptions, FakeControl, FakeMembers, FakeNode } from './fake-node.ts'

const [ADMIN, EVE, WALL] = ['admin-admin-admin', 'eve-eve-eve-eve-eve', 'wall-wall-wall-wall']
const TOKENS: AdminTokens = { token: ADMIN, operators: [`eve=${EVE}`], viewers: [`wall=${WALL}`] }

describe('admin tokens', () => {
  const members = new FakeMembers()
  const servers: AdminServer[] = []
  let log: Record<string, unknown>[]
  let control: FakeControl
  let url: string

  const start = async (nodeId: string, tokens: AdminTokens): Promise<string> => {
    class NamedNode extends FakeNode {
      override clusterStatus() {
        return { ...super.clusterStatus(), nodeId }
      }
    }
    const destination = { write: (line: string) => log.push(JSON.parse(line) as Record<string, unknown>) }
    const logger = createLogger({ level: 'info', format: 'json', destination }).child({ node: nodeId })
    const options = { ...tokens, source: new NamedNode(), control, others: members.of(nodeId), logger }
    const server = await createAdminServer(adminOptions(options))
    servers.push(server)
    return server.url
  }

  beforeEach(async () => {
    log = []
    control = new FakeControl()
    url = await start('node-0', TOKENS)
  })

  afterEach(async () => {
    await Promise.all(servers.splice(0).map(server => server.close()))
  })

  const call = async (token: string, method: string, path: string, body?: object) => {
    const response = await fetch(url + path, {
      method,
      headers: { authorization: `Bearer ${token}`, ...(body && { 'content-type': 'application/json' }) },
      ...(body && { body: JSON.stringify(body) }),
    })
    return { status: response.status, text: await response.text() }
  }
  const orders = () =>
    log.map(({ level, time, ...fields }) => ({ ...fields, timed: time !== undefined, level }))
  const line = { level: 'info', timed: true, event: 'admin.audit', msg: 'admin order', from: '127.0.0.1' }

  it('identify the caller', async () => {
    for (const [token, name, role] of [
      [ADMIN, 'admin.token', 'operator'],
      [EVE, 'eve', 'operator'],
      [WALL, 'wall', 'viewer'],
    ] as const) {
      const { text } = await call(token, 'GET', '/api/v1/whoami')
      assert.deepEqual(JSON.parse(text), { nodeId: 'node-0', name, role })
    }
    assert.equal((await call('wall', 'GET', '/api/v1/whoami')).status, 401)
  })

  it('are required as the OpenAPI document says, for every route that it lists', async () => {
    const routes = describedRoutes((await call(WALL, 'GET', '/api/v1/openapi.json')).text)
    assert.deepEqual(new Set(routes.map(({ role }) => role)), new Set(['none', 'viewer', 'operator']))
    for (const { method, path, role } of routes) {
      const status = async (token: string) =>
        (await call(token, method, path.replace(/\{\w+\}/g, 'x'))).status
      assert.equal((await status('unknown')) === 401, role !== 'none', `${method} ${path} without a token`)
      assert.equal((await status(WALL)) === 403, role === 'operator', `${method} ${path} as a viewer`)
    }
  })

  it('let viewers read and trace, but not perform operator actions', async () => {
    for (const path of ['/metrics', '/api/v1/status', '/api/v1/bans', '/api/v1/sessions/x'])
      assert.equal((await call(WALL, 'GET', path)).status, 200, path)
    assert.equal((await call(WALL, 'POST', '/api/v1/traces', { filter: '#' })).status, 201)
    assert.equal((await call(WALL, 'DELETE', '/api/v1/traces/one')).status, 200)
    for (const [method, path, body] of [
      ['POST', '/api/v1/drain', {}],
      ['DELETE', '/api/v1/drain'],
      ['POST', '/api/v1/rebalance', { kind: 'offline', count: 1, to: 'node-1' }],
      ['POST', '/api/v1/mode', { mode: 'etcd' }],
      ['POST', '/api/v1/kick', { by: 'client', value: 'x' }],
      ['POST', '/api/v1/reload'],
      ['DELETE', '/api/v1/nodes/gone'],
    ] as const) {
      const { status, text } = await call(WALL, method, path, body)
      assert.equal(status, 403, path)
      assert.match(text, /wall is a viewer.*needs an operator token/)
    }
    assert.deepEqual([control.drains, control.modes, control.forgotten], [[], [], []])
  })

  it('keep their role and name in requests forwarded to members that have other tokens or none', async () => {
    await start('node-1', {})
    await start('node-2', { token: 'quite-another-one' })
    for (const node of ['node-0', 'node-1', 'node-2']) {
      assert.equal((await call(WALL, 'GET', `/nodes/${node}/api/v1/drain`)).status, 200)
      for (const path of ['/api/v1/drain', '/api/v1/traces/../drain', '/api/v1/traces/%2e%2e/drain'])
        assert.notEqual((await call(WALL, 'POST', `/nodes/${node}${path}`, {})).status, 202)
    }
    assert.deepEqual(control.drains, [])
    log = []
    assert.equal((await call(EVE, 'POST', '/nodes/node-1/api/v1/drain', {})).status, 202)
    assert.deepEqual(orders(), [
      {
        ...line,
        node: 'node-1',
        who: 'eve',
        through: 'node-0',
        order: 'POST /api/v1/drain',
        details: '{"ratePerSecond":100,"force":false}',
        outcome: 'done',
      },
    ])
  })

  it('appear in the audit log by name only, with each mutating request and its outcome', async () => {
    await call(EVE, 'GET', '/api/v1/bans')
    await call(EVE, 'POST', '/api/v1/kick', { by: 'client', value: 'sensor\u202e\n7' })
    await call(ADMIN, 'DELETE', '/api/v1/bans?by=user&value=bob')
    await call(ADMIN, 'DELETE', '/api/v1/nodes/live')
    await call(WALL, 'POST', '/api/v1/mode', { mode: 'etcd' })
    await call('a-stranger-comes', 'POST', '/api/v1/reload')
    const here = { ...line, node: 'node-0' }
    assert.deepEqual(orders(), [
      {
        ...here,
        who: 'eve',
        order: 'POST /api/v1/kick',
        outcome: 'done',
        details: '{"by":"client","value":"sensor\\u{202e}\\n7"}',
      },
      {
        ...here,
        who: 'admin.token',
        order: 'DELETE /api/v1/bans',
        outcome: 'BAN_UNKNOWN',
        details: '{"by":"user","value":"bob"}',
      },
      {
        ...here,
        who: 'admin.token',
        order: 'DELETE /api/v1/nodes/:nodeId',
        outcome: 'NODE_LIVE',
        details: '{"nodeId":"live","force":false}',
      },
      { ...here, who: 'wall', order: 'POST /api/v1/mode', outcome: 'FORBIDDEN', details: '{}' },
    ])
  })

  it('are not required on loopback if none is configured, and the caller is audited as "loopback"', async () => {
    url = await start('node-3', {})
    const response = await fetch(`${url}/api/v1/reload`, { method: 'POST' })
    assert.equal(response.status, 200)
    assert.equal(orders()[0]?.['who' as keyof object], 'loopback')
  })

  it('work with CLI commands, which explain what a viewer may not do', async () => {
    const env = { GRAPEVINE_ADMIN__TOKEN: WALL }
    assert.equal((await runCli(['status', '--admin', url], env)).code, 0)
    const { code, stderr } = await runCli(['kick', 'x', '--admin', url], env)
    assert.equal(code, 1)
    assert.match(stderr, /wall is a viewer.*needs an operator token/)
    assert.equal((await runCli(['kick', 'x', '--admin', url, '--token', EVE])).code, 0)
  })
})
