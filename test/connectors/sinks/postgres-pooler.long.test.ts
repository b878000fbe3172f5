import assert from 'node:assert/strict'
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import { freePorts } from '../../../bench/peers/free-ports.ts'
import { PostgresServer, SINK_COLUMNS } from '../../../bench/peers/postgres-server.ts'
import { ServerProcess } from '../../../bench/peers/server-process.ts'
import { PostgresLookup } from '../../../src/postgres/postgres-lookup.ts'
import { message, sinkOpener } from './sink-harness.ts'

/** The uid and gid of `nobody`. PgBouncer refuses to run as root. */
const NOBODY = 65_534

function poolerProcess(program: string, file: string, isReady: () => Promise<boolean>): ServerProcess {
  return new ServerProcess([program, file], {
    isReady,
    killSignal: 'SIGKILL',
    env: { PATH: `${process.env['PATH'] ?? ''}:/usr/sbin` },
    ...(process.getuid?.() === 0 && { uid: NOBODY, gid: NOBODY }),
  })
}

describe('PostgreSQL behind PgBouncer in transaction mode', function () {
  this.timeout(120_000)
  const open = sinkOpener()
  let server: PostgresServer
  let pooler: ServerProcess
  let directory: string
  let url: string

  async function connected(connectionString: string): Promise<pg.Client> {
    const client = new pg.Client({ connectionString })
    await client.connect()
    return client
  }

  before(async () => {
    server = await PostgresServer.start()
    await server.query(`CREATE TABLE pooled (${SINK_COLUMNS})`)
    const [port = 0] = await freePorts(1)
    url = `postgres://admin@127.0.0.1:${port}/postgres`
    directory = await mkdtemp(join(tmpdir(), 'grapevine-pgbouncer-'))
    const file = join(directory, 'pgbouncer.ini')
    const lines = [
      '[databases]',
      `postgres = host=127.0.0.1 port=${server.port} user=admin`,
      '[pgbouncer]',
      'listen_addr = 127.0.0.1',
      `listen_port = ${port}`,
      'unix_socket_dir =',
      'auth_type = any',
      'pool_mode = transaction',
      'default_pool_size = 1',
    ]
    await writeFile(file, lines.join('\n') + '\n')
    await Promise.all([chmod(directory, 0o755), chmod(file, 0o644)])
    pooler = poolerProcess('pgbouncer', file, () =>
      connected(url)
        .then(client => client.end())
        .then(() => true),
    )
    await pooler.start()
  })

  after(async () => {
    await pooler.kill()
    await server.close()
    await rm(directory, { recursive: true })
  })

  it('runs the user queries of several nodes on one server connection, and leaves no statement there', async () => {
    await server.query(
      `CREATE TABLE "user" (id int, username varchar(20), password_hash text); INSERT INTO "user" VALUES (1, '1', 'a'), (2, '2', 'b')`,
    )
    const lookups = [
      'SELECT password_hash FROM "user" WHERE id = $1 /* by id */',
      'SELECT password_hash, false AS is_superuser FROM "user" WHERE username = ${username} LIMIT 1;',
      `SELECT password_hash AS password FROM "user" WHERE username = '%u' LIMIT 1`,
      `WITH found AS (SELECT * FROM "user" WHERE lower(username) = lower($1)) SELECT coalesce((SELECT password_hash FROM found), NULL)`,
      'SELECT username, password_hash FROM "user" WHERE username = ANY($1)',
    ].map(
      query =>
        new PostgresLookup({ url, query, timeoutMs: 20_000 }, async () => ({
          password: undefined,
          tls: undefined,
        })),
    )
    const neighbour = await connected(url)
    try {
      assert.match((await lookups[0]!.find(['no number'])) as string, /SQLSTATE 22/)
      for (const rows of await Promise.all(lookups.map(lookup => lookup.find(['1', '2'])))) {
        if (typeof rows === 'string') assert.fail(rows)
        assert.deepEqual(rows.map(row => [row['username'], row['password_hash']].join()).sort(), [
          '1,a',
          '2,b',
        ])
      }
      assert.deepEqual((await neighbour.query('SELECT name FROM pg_prepared_statements')).rows, [])
    } finally {
      for (const lookup of lookups) lookup.close()
      await neighbour.end()
    }
  })

  it('has the server cancel an INSERT that waits for a lock, and leaves no setting in the shared session', async () => {
    const sink = await open({ type: 'postgres', url, table: 'pooled', timeoutMs: 2000 })
    const [locker, neighbour] = [await connected(server.urlOf('admin')), await connected(url)]
    try {
      await locker.query('BEGIN; LOCK pooled')
      const result = await sink.send([message('1')])
      assert.match(JSON.stringify(result), /canceling statement due to statement timeout/)
      await locker.query('COMMIT')
      for (const _ of ['first', 'replay']) assert.equal(await sink.send([message('1')]), 'accepted')
      assert.deepEqual((await neighbour.query('SHOW statement_timeout')).rows, [{ statement_timeout: '0' }])
    } finally {
      await Promise.all([locker.end(), neighbour.end()])
    }
  })
})
