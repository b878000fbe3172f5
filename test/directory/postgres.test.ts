import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import pg from 'pg'
import { PostgresServer } from '../../bench/peers/postgres-server.ts'
import { hashPassword } from '../../src/auth/password-hash.ts'
import { loadConfig } from '../../src/config/load-config.ts'
import { parseConfig } from '../../src/grapevine.ts'
import { inProcessNodes, type StartedNode } from '../data-tools/in-process-nodes.ts'
import {
  addUser,
  allow,
  api,
  assertRevoked,
  change,
  eventually,
  leaveSession,
  login,
  loginCode,
  mayPublish,
  PASSWORD,
  PERSISTENT,
} from './support.ts'

const QUERY = 'SELECT * FROM devices WHERE username = ANY($1)'
const hashOf = (password: string): string => `$sha256$prefix$$${hash('sha256', password)}`

describe('users in PostgreSQL', () => {
  const { path, configOf, start } = inProcessNodes()
  let server: PostgresServer

  before(async function () {
    this.timeout(120_000)
    server = await PostgresServer.start()
    await server.query(`
      CREATE TABLE devices (username text, password_hash text DEFAULT '${hashOf(PASSWORD)}', roles text[], client_ids text[],
        acl jsonb, superuser boolean, disabled boolean);
      CREATE USER broker PASSWORD 'secret';
      GRANT SELECT, DELETE ON devices TO broker`)
  })
  after(() => server.close())
  beforeEach(() => server.query("TRUNCATE devices; INSERT INTO devices (username) VALUES ('ann'), ('bob')"))

  async function startNode(options: object = {}): Promise<StartedNode> {
    await writeFile(path('postgres.password'), 'secret\n')
    await writeFile(path('passwords'), `filed:${await hashPassword(PASSWORD, 1)}\n`)
    const postgres = {
      url: server.urlOf('broker'),
      passwordFile: 'postgres.password',
      query: QUERY,
      timeoutMs: 9000,
      ...options,
    }
    const config = configOf('a', { auth: { directory: true, passwordFile: path('passwords'), postgres } })
    return start({ ...config, node: { ...config.node, secretsDir: path('') } })
  }

  const updateAnn = (columns: string) => server.query(`UPDATE devices SET ${columns} WHERE username = 'ann'`)
  const refreshAnn = (node: StartedNode) =>
    eventually(async () => (await api(node, 'POST', 'users/ann/refresh')).pending?.length === 0)

  it("applies a row's roles, ACL and client ids, and passes unknown users on", async () => {
    const node = await startNode()
    await change(node, 'PUT', 'roles/device', { acl: [allow('own/${username}')] })
    await updateAnn(`roles = '{device}', client_ids = '{ann}', acl = '${JSON.stringify([allow('extra')])}'`)
    const ann = await login(node, 'ann')
    for (const topic of ['own/ann', 'extra', 'own/bob'])
      assert.equal(await mayPublish(ann, topic), topic !== 'own/bob')
    assert.equal(await loginCode(node, 'ann', { clientId: 'other' }), 0x85)
    assert.equal(await loginCode(node, 'bob', { password: Buffer.from('wrong') }), 0x87)
    assert.deepEqual([await loginCode(node, 'filed'), await loginCode(node, 'nobody')], [0, 0x87])
    await change(node, 'PUT', 'users/ann', { disabled: true })
    await assertRevoked(ann)
  })

  it('treats quotes and braces in a name as data', async () => {
    const node = await startNode()
    for (const name of [`"},{ann'); --\\`, 'NULL']) {
      await server.query(`INSERT INTO devices (username) VALUES (${pg.escapeLiteral(name)})`)
      assert.equal(await loginCode(node, name), 0)
    }
    for (const name of ['x","ann', '{ann}', "' OR ''='"]) assert.equal(await loginCode(node, name), 0x87)
  })

  it('refuses only the users whose rows are invalid or make the query fail', async () => {
    await server.query(`INSERT INTO devices (username, roles, acl) VALUES
      ('bob', NULL, NULL), ('no-role', '{none}', NULL), ('bad-acl', NULL, '[1]'), ('x', NULL, NULL)`)
    const node = await startNode({ query: QUERY.replace('*', '*, 1 / (length(username) - 1)') })
    const codes = await Promise.all(
      ['bob', 'no-role', 'bad-acl', 'x', 'ann'].map(name => loginCode(node, name)),
    )
    assert.deepEqual(codes, [0x87, 0x87, 0x87, 0x87, 0])
  })

  it('accepts a new password at once, and disconnects a deleted user on refresh', async () => {
    const node = await startNode()
    const first = await login(node, 'ann')
    await updateAnn(`password_hash = '${hashOf('new')}'`)
    const second = await login(node, 'ann', { clientId: 'second', password: Buffer.from('new') })
    await assertRevoked(first)
    await server.query('DELETE FROM devices')
    await refreshAnn(node)
    await assertRevoked(second)
  })

  it('rereads the users of its sessions every refreshMs, on a new connection if necessary', async () => {
    const ann = await login(await startNode({ refreshMs: 100 }), 'ann')
    await server.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'broker'")
    await updateAnn('disabled = true')
    await assertRevoked(ann)
  })

  it('refuses logins with 0x89 while the database hangs, and keeps connected clients', async () => {
    await updateAnn('superuser = true')
    const node = await startNode({ timeoutMs: 300, cacheMs: 0 })
    let ann: Awaited<ReturnType<typeof login>> | undefined
    await eventually(async () => (ann = await login(node, 'ann').catch(() => undefined)) !== undefined)
    const locker = new pg.Client(server.urlOf('admin'))
    await locker.connect()
    try {
      await locker.query('BEGIN; LOCK TABLE devices')
      const codes = await Promise.all(['ann', 'bob', 'filed'].map(name => loginCode(node, name)))
      assert.deepEqual(codes, [0x89, 0x89, 0x89])
      assert.ok(ann && (await mayPublish(ann, 'topic')))
    } finally {
      await locker.end()
    }
    await eventually(async () => (await loginCode(node, 'bob')) === 0)
  })

  it('queues for a restored session whose row cannot be read, and checks the queue before delivery', async () => {
    await updateAnn(`acl = '${JSON.stringify([allow('allowed')])}'`)
    const before = await startNode()
    await addUser(before, 'root', { superuser: true })
    await leaveSession(before, 'ann', '#')
    await before.stop()
    await server.query('ALTER TABLE devices RENAME TO hidden')
    const node = await startNode()
    const root = await login(node, 'root')
    for (const topic of ['denied', 'allowed']) await mayPublish(root, topic)
    await server.query('ALTER TABLE hidden RENAME TO devices')
    await eventually(async () => (await loginCode(node, 'bob')) === 0)
    assert.deepEqual(await (await login(node, 'ann', PERSISTENT)).drainPayloads(), ['allowed'])
  })

  it('uses TLS only if the configuration file asks for it', async () => {
    const load = async (postgres: object) => {
      const auth = {
        directory: true,
        postgres: { url: server.urlOf('admin'), query: QUERY, timeoutMs: 9000, ...postgres },
      }
      await writeFile(path('node.yaml'), JSON.stringify({ auth }))
      return { auth: (await loadConfig({ file: path('node.yaml'), env: {}, flags: {} })).config.auth }
    }
    assert.equal(await loginCode(await start(configOf('plain', await load({}))), 'ann'), 0)
    assert.equal(await loginCode(await start(configOf('tls', await load({ tls: {} }))), 'ann'), 0x89)
  })

  it('never writes', async () => {
    const node = await startNode({ query: 'DELETE FROM devices WHERE username = ANY($1) RETURNING *' })
    assert.equal(await loginCode(node, 'ann'), 0x89)
    assert.equal((await server.query('SELECT FROM devices')).length, 2)
  })

  it('refuses an incomplete configuration', () => {
    const url = server.urlOf('broker')
    for (const [auth, expected] of [
      [{ postgres: { url, query: QUERY } }, /needs auth.directory/],
      [{ directory: true, postgres: { url } }, /url and query go together/],
      [{ directory: true, postgres: { url, query: 'SELECT 1' } }, /ANY\(\$1\)/],
      [{ directory: true, postgres: { url: url.replace('@', ':secret@'), query: QUERY } }, /passwordFile/],
    ] as const)
      assert.throws(() => parseConfig({ auth }), expected)
  })
})
