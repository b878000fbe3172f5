import assert from 'node:assert/strict'
import { hash, pbkdf2Sync } from 'node:crypto'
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
  leaveSession,
  login,
  loginCode,
  mayPublish,
  PASSWORD,
  PERSISTENT,
} from './support.ts'
import { until } from '../support/polling.ts'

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
    until(async () => (await api(node, 'POST', 'users/ann/refresh')).pending?.length === 0)

  it('frees the client id of a user whose row or line in the password file is deleted', async () => {
    const node = await startNode()
    for (const name of ['ann', 'filed']) {
      await leaveSession(node, name, '#')
      assert.equal(await loginCode(node, 'bob', { clientId: name }), 0x85)
    }
    await server.query("DELETE FROM devices WHERE username = 'ann'")
    await refreshAnn(node)
    assert.equal(await loginCode(node, 'bob', { clientId: 'ann' }), 0)
    await writeFile(path('passwords'), `other:${await hashPassword(PASSWORD, 1)}\n`)
    await change(node, 'POST', 'reload', {})
    await until(async () => (await loginCode(node, 'bob', { clientId: 'filed' })) === 0)
  })

  it('discards the delayed message of a user whose row has been deleted', async () => {
    const node = await startNode()
    await change(node, 'PUT', 'connectors/later', { definition: { type: 'delay' } })
    await change(node, 'PUT', 'roles/authenticated', { acl: [allow('#')] })
    const [ann, bob] = [await login(node, 'ann'), await login(node, 'bob')]
    await bob.subscribe('#')
    assert.equal(await mayPublish(ann, '$delayed/4/ann'), true)
    assert.equal(await mayPublish(bob, '$delayed/4/bob'), true)
    await server.query("DELETE FROM devices WHERE username = 'ann'")
    assert.equal((await bob.take('publish')).topic, 'bob')
  })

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

  it('closes new connections while the database hangs, and keeps connected clients', async () => {
    await updateAnn('superuser = true')
    const node = await startNode({ timeoutMs: 300, cacheMs: 0 })
    let ann: Awaited<ReturnType<typeof login>> | undefined
    await until(async () => (ann = await login(node, 'ann').catch(() => undefined)) !== undefined)
    const locker = new pg.Client(server.urlOf('admin'))
    await locker.connect()
    try {
      await locker.query('BEGIN; LOCK TABLE devices')
      const codes = await Promise.all(['ann', 'bob', 'filed'].map(name => loginCode(node, name)))
      assert.deepEqual(codes, ['closed', 'closed', 'closed'])
      assert.ok(ann && (await mayPublish(ann, 'topic')))
    } finally {
      await locker.end()
    }
    await until(async () => (await loginCode(node, 'bob')) === 0)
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
    await until(async () => (await loginCode(node, 'bob')) === 0)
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
    assert.equal(await loginCode(await start(configOf('tls', await load({ tls: {} }))), 'ann'), 'closed')
  })

  for (const query of [
    `${QUERY} LIMIT 1`,
    `${QUERY} FETCH FIRST ROW ONLY`,
    'SELECT password_hash FROM devices WHERE username = ${username} LIMIT 1',
    "select password_hash as password, '' as salt from devices where username = '%u' limit 1",
    "SELECT password_hash AS secret FROM devices WHERE username = $1::varchar AND '$1;' <> $$'$2$$ LIMIT 1; -- it's $2",
    "WITH found AS (SELECT * FROM devices WHERE username = '${username}') SELECT * FROM found",
  ])
    it(`keeps all other users connected through a refresh with ${query}`, async () => {
      await server.query("INSERT INTO devices (username) VALUES ('cid')")
      const node = await startNode({ query, refreshMs: 100 })
      const [ann, bob, cid] = [await login(node, 'ann'), await login(node, 'bob'), await login(node, 'cid')]
      await updateAnn('password_hash = NULL')
      await assertRevoked(ann)
      for (const client of [bob, cid]) await client.settle()
      assert.equal(await loginCode(node, "' OR ''='"), 0x87)
    })

  it('compares a name with a column of another type', async () => {
    const id = hash('md5', 'ann')
    const node = await startNode({
      query: 'SELECT password_hash FROM devices WHERE md5(username)::uuid = $1',
    })
    assert.deepEqual(await Promise.all([id, 'ann'].map(name => loginCode(node, name))), [0, 0x87])
  })

  it('verifies the hashes of EMQX and mosquitto-go-auth', async () => {
    const salt = 'c2FsdHNhbHQx'
    const key = (bytes: Buffer | string, digest: string, length: number) =>
      pbkdf2Sync(PASSWORD, bytes, 10, length, digest).toString('base64')
    const decoded = Buffer.from(salt, 'base64')
    const hashes = [
      hash('sha256', PASSWORD + salt),
      hash('sha256', salt + PASSWORD).toUpperCase(),
      hash('sha256', PASSWORD),
      ...['md5', 'sha1', 'sha512'].map(digest => hash(digest, PASSWORD + salt)),
      `PBKDF2$sha512$10$${salt}$${key(decoded, 'sha512', 64)}`,
      `PBKDF2$sha256$10$${salt}$${key(salt, 'sha256', 24)}`,
      `$pbkdf2-sha512$i=10,l=32$${salt}$${key(decoded, 'sha512', 32).replaceAll('=', '')}`,
    ]
    const invalid = [PASSWORD, `PBKDF2$sha512$10$${salt}$`, `PBKDF2$sha512$10$${salt}$=`]
    const query = `SELECT password_hash, '${salt}' AS salt FROM devices WHERE username = $1`
    const node = await startNode({ query })
    for (const [index, text] of [...hashes, ...invalid].entries()) {
      await server.query(`INSERT INTO devices VALUES ('u${index}', '${text}')`)
      assert.equal(await loginCode(node, `u${index}`), hashes.includes(text) ? 0 : 0x87, text)
      assert.equal(await loginCode(node, `u${index}`, { password: Buffer.from(text) }), 0x87, text)
    }
  })

  it("verifies EMQX's plain and PBKDF2 passwords with the documented conversions", async () => {
    for (const [stored, expression] of [
      [PASSWORD, "encode(sha256(convert_to(password_hash, 'UTF8')), 'hex')"],
      [
        pbkdf2Sync(PASSWORD, 'salt', 4096, 64, 'sha256').toString('hex'),
        "concat_ws('$', 'PBKDF2', 'sha256', 4096, salt, encode(decode(password_hash, 'hex'), 'base64'))",
      ],
    ] as const) {
      await updateAnn(`password_hash = '${stored}'`)
      const node = await startNode({
        query: `SELECT ${expression} FROM devices, lower('salt') AS salt WHERE username = $1`,
      })
      assert.equal(await loginCode(node, 'ann'), 0)
      await node.stop()
    }
  })

  it('reads is_superuser only from a single-user query', async () => {
    for (const name of ['$1', 'ANY($1)']) {
      const query = `SELECT *, (username = 'ann')::int AS is_superuser FROM devices WHERE username = ${name}`
      const node = await startNode({ query })
      assert.equal(await mayPublish(await login(node, 'ann'), 't'), name === '$1')
      assert.equal(await mayPublish(await login(node, 'bob'), 't'), false)
      await node.stop()
    }
  })

  it('accepts the NULL role of an outer join, and base64 with line breaks', async () => {
    const salt = 's'.repeat(100)
    await updateAnn(`roles = '{NULL}',
      password_hash = '$sha256$prefix$' || encode('${salt}', 'base64') || '$${hash('sha256', salt + PASSWORD)}'`)
    assert.equal(await loginCode(await startNode(), 'ann'), 0)
  })

  it('disconnects the users of a deleted role', async () => {
    const node = await startNode()
    await change(node, 'PUT', 'roles/beta', { acl: [] })
    await updateAnn("roles = '{beta}'")
    const ann = await login(node, 'ann')
    assert.match(String((await change(node, 'DELETE', 'roles/beta'))['references']), /auth.postgres/)
    await assertRevoked(ann)
  })

  it('refuses to delete a record that locks out a user with a row', async () => {
    const node = await startNode()
    await change(node, 'PUT', 'users/ann', { disabled: true })
    assert.match((await api(node, 'DELETE', 'users/ann')).error?.message ?? '', /password in auth.postgres/)
  })

  it('never writes', async () => {
    const node = await startNode({ query: 'DELETE FROM devices WHERE username = ANY($1) RETURNING *' })
    assert.equal(await loginCode(node, 'ann'), 'closed')
    assert.equal((await server.query('SELECT FROM devices')).length, 2)
  })

  it('refuses an incomplete configuration', () => {
    const url = server.urlOf('broker')
    for (const [auth, expected] of [
      [{ postgres: { url, query: QUERY } }, /needs auth.directory/],
      [{ directory: true, postgres: { url } }, /url and query go together/],
      [{ directory: true, postgres: { url, query: 'SELECT 1' } }, /ANY\(\$1\)/],
      [
        { directory: true, postgres: { url, query: QUERY + ' AND id = ${clientid}' } },
        /\$\{clientid\} is not/,
      ],
      [{ directory: true, postgres: { url, query: "SELECT '%u', '%c'" } }, /'%c' is not/],
      [{ directory: true, postgres: { url, query: `${QUERY}; COMMIT` } }, /one statement/],
      [{ directory: true, postgres: { url: url.replace('@', ':secret@'), query: QUERY } }, /passwordFile/],
    ] as const)
      assert.throws(() => parseConfig({ auth }), expected)
  })
})
