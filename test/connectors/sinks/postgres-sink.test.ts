import assert from 'node:assert/strict'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PostgresServer, SINK_COLUMNS } from '../../../bench/peers/postgres-server.ts'
import { Authority } from '../../support/authority.ts'
import { eventually } from '../../support/polling.ts'
import { awkward, awkwardProperties, ENQUEUED_US, message, sinkOpener } from './sink-harness.ts'

const PASSWORD = 'correct horse'

describe('PostgreSQL sink', function () {
  this.timeout(120_000)
  const open = sinkOpener()
  let server: PostgresServer
  let directory: string
  let ca: string

  const connect = (table: string, keys = {}, secrets = {}) =>
    open(
      { type: 'postgres', url: server.urlOf('sink'), table, passwordFile: 'password', ...keys },
      { password: PASSWORD, ca, ...secrets },
    )
  const test = (table: string) => open({ type: 'postgres', url: server.urlOf('admin'), table }, {}, true)
  const idsOf = async (table: string) =>
    (await server.query<{ id: string }>(`SELECT id FROM ${table} ORDER BY id`)).map(({ id }) => id)
  const trigger = (table: string, body: string) =>
    server.query(`CREATE FUNCTION ${table}() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN ${body} END $$;
      CREATE TRIGGER own BEFORE INSERT ON ${table} FOR EACH ROW EXECUTE FUNCTION ${table}()`)
  const create = (table: string, columns = SINK_COLUMNS, rest = '') =>
    server.query(`CREATE TABLE "${table}" (${columns}) ${rest}; GRANT INSERT ON "${table}" TO sink`)

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-postgres-sink-'))
    const authority = new Authority(directory, 'ca')
    ca = await readFile(authority.caFile, 'utf8')
    server = await PostgresServer.start(authority.issue('/CN=db', { names: 'IP:127.0.0.1' }))
    await server.query(`CREATE USER sink PASSWORD '${PASSWORD}'`)
    await create('plain')
  })

  after(async () => {
    await server.close()
    await rm(directory, { recursive: true })
  })

  it('preserves special characters and binary payloads and ignores duplicate ids, with only the INSERT privilege', async () => {
    await create('Raw-1')
    const sink = await connect('public.Raw-1')
    const empty = message('empty', { payload: Buffer.alloc(0), qos: 0 })
    assert.equal(await sink.send([awkward, awkward]), 'accepted')
    assert.equal(await sink.send([awkward, empty]), 'accepted')
    const rows =
      await server.query(`SELECT id, (extract(epoch FROM time) * 1000000)::int8 AS us, topic, payload, qos, retain,
      client_id, properties, properties IS NULL AS bare FROM "Raw-1" ORDER BY id`)
    const us = String(ENQUEUED_US)
    assert.deepEqual(rows, [
      {
        id: 'awkward',
        us,
        topic: awkward.topic,
        payload: awkward.payload,
        qos: 2,
        retain: true,
        client_id: 'NULL',
        properties: awkwardProperties,
        bare: false,
      },
      {
        id: 'empty',
        us,
        topic: 't',
        payload: empty.payload,
        qos: 0,
        retain: false,
        client_id: null,
        properties: null,
        bare: true,
      },
    ])
  })

  it('verifies the server’s certificate', async () => {
    assert.equal(await (await connect('plain', { tls: { caFile: 'ca' } })).send([message('tls')]), 'accepted')
    await assert.rejects(connect('plain', { tls: {} }), /certificate/)
    await assert.rejects(connect('plain', { tls: { caFile: 'password' } }), /tls.caFile contains no PEM/)
  })

  const isEncrypted = async (name: string) =>
    (
      await server.query<{ ssl: boolean }>(
        `SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = 'grapevine ${name}'`,
      )
    )[0]?.ssl

  it('uses TLS if the server offers it, unless sslmode is disable', async () => {
    await connect('plain', { name: 'default' })
    await connect('plain', { name: 'disabled', url: `${server.urlOf('sink')}?sslmode=disable` })
    assert.deepEqual([await isEncrypted('default'), await isEncrypted('disabled')], [true, false])
  })

  it('connects without TLS if the server admits the user only that way, unless sslmode requires TLS', async () => {
    const lines = [
      'hostssl all legacy all reject',
      'host all admin,legacy all trust',
      'host all all all scram-sha-256',
    ]
    const [{ hba_file: file = '' } = {}] = await server.query<{ hba_file?: string }>('SHOW hba_file')
    await writeFile(file, lines.join('\n'))
    await server.query('CREATE USER legacy SUPERUSER; SELECT pg_reload_conf()')
    const url = server.urlOf('legacy')
    await eventually(() =>
      assert.rejects(connect('plain', { url: `${url}?sslmode=require` }), /rejects connection/),
    )
    await connect('plain', { name: 'legacy', url })
    assert.equal(await isEncrypted('legacy'), false)
  })

  it('connects to a server without TLS, unless sslmode requires TLS', async () => {
    const plain = await PostgresServer.start()
    try {
      await plain.query(`CREATE TABLE plain (${SINK_COLUMNS})`)
      const url = plain.urlOf('admin')
      assert.equal(await (await connect('plain', { url })).send([message('1')]), 'accepted')
      await assert.rejects(connect('plain', { url: `${url}?sslmode=require` }), /does not support SSL/)
      await assert.rejects(
        connect('plain', { url: plain.urlOf('nobody') }),
        /^Error: [^;]*password authentication/,
      )
    } finally {
      await plain.close()
    }
  })

  it('checks as much of the certificate as sslmode asks for', async () => {
    // The certificate is for 127.0.0.1 only.
    const urlWith = (mode: string) => `postgres://sink@localhost:${server.port}/postgres?sslmode=${mode}`
    const tls = { caFile: 'ca' }
    await connect('plain', { name: 'required', url: urlWith('require') })
    assert.equal(await isEncrypted('required'), true)
    await connect('plain', { url: urlWith('verify-ca'), tls })
    await assert.rejects(connect('plain', { url: urlWith('verify-ca') }), /certificate/)
    await assert.rejects(connect('plain', { url: urlWith('verify-full'), tls }), /does not match/)
  })

  it('reports the fix when it cannot open because of the password, table, columns or privileges', async () => {
    await assert.rejects(
      connect('plain', {}, { password: 'wrong' }),
      /authentication failed for user "sink".*passwordFile$/,
    )
    await assert.rejects(
      connect('plain', { passwordFile: undefined }),
      /requires a password; set passwordFile/,
    )
    await assert.rejects(connect('absent'), /"absent" does not exist.*create the table/)
    await create('narrow', 'id text')
    await assert.rejects(connect('narrow'), /column "time".*needs the columns/)
    await server.query(`CREATE TABLE closed (${SINK_COLUMNS})`)
    await assert.rejects(connect('closed'), /permission denied.*grant INSERT/)
  })

  it('rejects a batch with a row that violates a CHECK constraint, and keeps the connection', async () => {
    await create('checked', `${SINK_COLUMNS}, CHECK (topic <> 'bad')`)
    const sink = await connect('checked')
    assert.partialDeepStrictEqual(await sink.send([message('1'), message('2', { topic: 'bad' })]), {
      outcome: 'reject',
    })
    assert.equal(await sink.send([message('3')]), 'accepted')
    assert.deepEqual(await server.query('SELECT id FROM checked'), [{ id: '3' }])
  })

  it('rejects no message because of a dropped table, a missing partition or an extra NOT NULL column', async () => {
    await create('dropped')
    await create('ranged', SINK_COLUMNS.replace(' PRIMARY KEY', ''), 'PARTITION BY RANGE (time)')
    await create('wide', `${SINK_COLUMNS}, site text NOT NULL`)
    const sinks = await Promise.all(['dropped', 'ranged', 'wide'].map(table => connect(table)))
    await server.query('DROP TABLE dropped')
    assert.partialDeepStrictEqual(await Promise.all(sinks.map(sink => sink.send([message('1')]))), [
      { outcome: 'suspect' },
      { outcome: 'failed' },
      { outcome: 'failed' },
    ])
  })

  for (const privileges of ['INSERT', 'INSERT, SELECT'])
    it(`tells a replay from a violation of another key, with ${privileges} on a partitioned table`, async () => {
      const table = `keyed${privileges.length}`
      const columns = `${SINK_COLUMNS.replace(' PRIMARY KEY', '')}, PRIMARY KEY (id, time)`
      await create(table, columns, 'PARTITION BY RANGE (time)')
      await server.query(
        `CREATE TABLE ${table}_all PARTITION OF ${table} DEFAULT; GRANT ${privileges} ON ${table} TO sink`,
      )
      await test(table)
      const sink = await connect(table)
      assert.equal(await sink.send([message('1')]), 'accepted')
      assert.equal(await sink.send([message('1'), message('2')]), 'accepted')
      await server.query(`CREATE UNIQUE INDEX ON ${table}_all (payload)`)
      const clash = message('3', { payload: Buffer.from('1') })
      assert.equal(await sink.send([message('2')]), 'accepted')
      for (const batch of [[clash], [message('2'), clash, message('4')]])
        assert.partialDeepStrictEqual(await sink.send(batch), { outcome: 'reject' })
      assert.deepEqual(await idsOf(table), ['1', '2'])
    })

  it('does not accept a row that a trigger discards', async () => {
    await create('filtered', `${SINK_COLUMNS}, serial bigint GENERATED ALWAYS AS IDENTITY`)
    await trigger('filtered', "IF NEW.topic = 'bad' THEN RETURN NULL; END IF; RETURN NEW;")
    const sink = await connect('filtered')
    const bad = message('2', { topic: 'bad' })
    assert.partialDeepStrictEqual(await sink.send([bad]), [{ outcome: 'refused' }])
    assert.partialDeepStrictEqual(await sink.send([message('1'), bad]), { outcome: 'reject' })
    assert.deepEqual(await idsOf('filtered'), [])
    for (const _ of ['first', 'replay']) assert.equal(await sink.send([message('1')]), 'accepted')
    assert.deepEqual(await idsOf('filtered'), ['1'])
  })

  it('accepts rows that a trigger or a view stores in another table, and their replays', async () => {
    for (const table of ['routed', 'target']) await create(table)
    await trigger('routed', 'INSERT INTO target VALUES (NEW.*); RETURN NULL;')
    await server.query('CREATE VIEW facade AS SELECT * FROM target; GRANT INSERT ON facade TO sink')
    for (const table of ['routed', 'facade']) {
      await test(table)
      const sink = await connect(table)
      assert.equal(await sink.send([message(`${table}1`), message(`${table}2`)]), 'accepted')
      assert.equal(await sink.send([message(`${table}1`)]), 'accepted')
    }
    assert.deepEqual(await idsOf('target'), ['facade1', 'facade2', 'routed1', 'routed2'])
  })

  it('stores the payload unchanged in a text column, and rejects one that is not UTF-8', async () => {
    await create('texts', SINK_COLUMNS.replace('bytea', 'varchar'))
    const sink = await connect('texts')
    assert.equal(await sink.send([message('ü\\x41')]), 'accepted')
    assert.partialDeepStrictEqual(await sink.send([awkward]), { outcome: 'reject' })
    assert.deepEqual(await server.query('SELECT payload FROM texts'), [{ payload: 'ü\\x41' }])
  })

  it('fails a connection test for an unsuitable table, which a running sink still opens', async () => {
    const keyless = SINK_COLUMNS.replace(' PRIMARY KEY', '')
    const faults = [
      [keyless, /no primary key or unique index on id/],
      [
        `${keyless}, serial bigserial, PRIMARY KEY (id, serial), UNIQUE (topic)`,
        /no primary key or unique index on id/,
      ],
      [`${SINK_COLUMNS}, site text NOT NULL`, /site is NOT NULL.*give it a default/],
      [SINK_COLUMNS.replace('client_id text', 'client_id text NOT NULL'), /client_id is NOT NULL/],
      [SINK_COLUMNS.replace('id text', 'id varchar(20)'), /id holds 20 characters/],
      [SINK_COLUMNS.replace('timestamptz', 'date'), /time has the type date/],
    ] as const
    for (const [index, [columns, error]] of faults.entries()) {
      await create(`unsuitable${index}`, columns)
      await assert.rejects(test(`unsuitable${index}`), error)
      await connect(`unsuitable${index}`)
    }
  })

  it('has the server cancel a statement that exceeds timeoutMs', async () => {
    await create('sleepy')
    await trigger('sleepy', 'PERFORM pg_sleep(600); RETURN NEW;')
    const sink = await connect('sleepy', { timeoutMs: 2000 })
    assert.partialDeepStrictEqual(await sink.send([message('1')]), { outcome: 'suspect', isTimeout: true })
  })

  it('reports the loss of an idle connection', async () => {
    const sink = await connect('plain')
    await server.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'sink'")
    assert.match(await sink.lost, /terminating connection/)
  })
})
