import assert from 'node:assert/strict'
import { PostgresServer } from '../../../bench/peers/postgres-server.ts'
import { previewMapping, renderPreviews } from '../../../cli/commands/admin/connector-preview.ts'
import { connectorSchema } from '../../../src/connectors/types/connector-types.ts'
import { message, sinkOpener } from './sink-harness.ts'

const UUID = '0f8fad5b-d9cb-469f-a165-70867728950e'
const PAYLOADS = {
  bool: 'true',
  small: '42',
  fraction: '-1.25',
  int64: '-9223372036854775807',
  uint64: '18446744073709551615',
  decimal: '0.12345678901234567890123',
  digits: '"42"',
  word: '"é\\\\101"',
  uuid: `"${UUID}"`,
  time: '"2023-11-14T23:13:20.123456+01:00"',
  list: '[9007199254740993, null]',
  map: '{"n": 9007199254740993}',
}
type Stored = Partial<Record<keyof typeof PAYLOADS, string>>

const { small, fraction, int64, uint64, decimal } = PAYLOADS
const INTEGERS = { small, digits: '42' }
const TEXTS = { ...PAYLOADS, digits: '42', word: 'é\\101', uuid: UUID, time: PAYLOADS.time.slice(1, -1) }
const hexOf = (bytes: string | Buffer): string => `\\x${Buffer.from(bytes).toString('hex')}`

/** The text of each stored value, by column type. Every other payload must be rejected. */
const COLUMNS: Record<string, Stored> = {
  boolean: { bool: 'true' },
  smallint: INTEGERS,
  integer: INTEGERS,
  bigint: { ...INTEGERS, int64 },
  numeric: { ...INTEGERS, fraction, int64, uint64, decimal },
  'numeric(4,1)': { small: '42.0', digits: '42.0', fraction: '-1.3', decimal: '0.1' },
  real: { ...INTEGERS, fraction, int64: '-9.223372e+18', uint64: '1.8446744e+19', decimal: '0.12345679' },
  float8: {
    ...INTEGERS,
    fraction,
    int64: '-9.223372036854776e+18',
    uint64: '1.8446744073709552e+19',
    decimal: '0.12345678901234568',
  },
  text: TEXTS,
  'varchar(4)': { ...INTEGERS, bool: 'true' },
  json: PAYLOADS,
  jsonb: PAYLOADS,
  uuid: { uuid: UUID },
  bytea: Object.fromEntries(
    Object.entries(TEXTS).map(([name, text]) => [name, hexOf(text.replace(' ', ''))]),
  ),
  timestamptz: { time: '2023-11-14 22:13:20.123456+00' },
  timestamp: { time: '2023-11-14 22:13:20.123456' },
  date: { time: '2023-11-14' },
  time: {},
  'bigint[]': { list: '{9007199254740993,NULL}' },
}

describe('values in mapped PostgreSQL columns', function () {
  this.timeout(120_000)
  const open = sinkOpener()
  let server: PostgresServer
  let tableCount = 0

  before(async () => {
    server = await PostgresServer.start()
    await server.query(`CREATE USER writer PASSWORD 'secret'; ALTER USER writer SET timezone = 'Asia/Tokyo'; ALTER USER admin SET timezone = 'UTC';
      CREATE DOMAIN moment AS timestamptz; CREATE DOMAIN site AS text NOT NULL DEFAULT 'plant'`)
  })
  after(() => server.close())

  /** Returns a function that sends payloads one by one, and resolves to the stored texts, with `rejected` for the others. */
  async function columnOf(type: string, template = '${json}') {
    const table = `t${++tableCount}`
    await server.query(
      `CREATE TABLE ${table} (id text PRIMARY KEY, v ${type}); GRANT INSERT ON ${table} TO writer`,
    )
    const keys = {
      url: server.urlOf('writer'),
      passwordFile: 'password',
      table,
      columns: { id: '${id}', v: template },
    }
    const sink = await open({ type: 'postgres', ...keys }, { password: 'secret' })
    return async (...payloads: (string | Buffer)[]): Promise<unknown[]> => {
      const results: unknown[] = []
      for (const [at, payload] of payloads.entries()) {
        const [verdict] = [await sink.send([message(String(at), { payload: Buffer.from(payload) })])].flat()
        results.push(typeof verdict === 'object' && verdict.outcome === 'reject' ? 'rejected' : verdict)
      }
      const rows = await server.query<{ id: number; v: unknown }>(
        `DELETE FROM ${table} RETURNING id::int, v::text`,
      )
      for (const { id, v } of rows) results[id] = v
      return results
    }
  }

  for (const [type, stored] of Object.entries(COLUMNS))
    it(`reach ${type} unchanged, or are rejected`, async () => {
      const store = await columnOf(type)
      const expected = Object.keys(PAYLOADS).map(name => stored[name as keyof Stored] ?? 'rejected')
      assert.deepEqual(await store('null', ...Object.values(PAYLOADS)), [null, ...expected])
    })

  it('may be epoch times in any unit', async () => {
    const epochs = ['1700000000.5', '1700000000500', '"1700000000500000"', '1700000000500000001']
    for (const type of ['timestamptz', 'moment', 'timestamp']) {
      const store = await columnOf(type)
      const time = `2023-11-14 22:13:20.5${type === 'timestamp' ? '' : '+00'}`
      assert.deepEqual(await store(...epochs), Array(4).fill(time))
      assert.deepEqual(
        await store('0', '120101', '"now"', '[1790000110]', '"1790000110Z"'),
        Array(5).fill('rejected'),
      )
    }
    assert.deepEqual(await (await columnOf('date[]'))('[1700000000,20231115]'), ['{2023-11-14,2023-11-15}'])
    assert.deepEqual(await (await columnOf('date', "${timestamp(json, 'ms')}"))('5'), ['1970-01-01'])
    assert.deepEqual(await (await columnOf('time'))('"10:11:12"', '101112'), ['10:11:12', 'rejected'])
  })

  it('never lose their offset in a column without a time zone', async () => {
    const store = await columnOf('timestamp', '${text}')
    const zones = ['', ' GMT', ' +0000', ' +0100', ' EST']
    const stored = await store(...zones.map(zone => `14 Nov 2023 22:13:20${zone}`))
    assert.deepEqual(stored, [...Array<string>(3).fill('2023-11-14 22:13:20'), 'rejected', 'rejected'])
  })

  it('may be bytes', async () => {
    const bytes = Buffer.from([...Array(256).keys()])
    assert.deepEqual(await (await columnOf('bytea', '${text}'))('\\x41', 'a\\\\b'), [
      hexOf('\\x41'),
      hexOf('a\\\\b'),
    ])
    assert.deepEqual(await (await columnOf('bytea', '${payload}'))(bytes), [hexOf(bytes)])
    assert.deepEqual(await (await columnOf('bytea', '\\x${text}'))('00ff', 'no'), ['\\x00ff', 'rejected'])
  })

  it('follow a column whose type is altered', async () => {
    const store = await columnOf('bigint')
    assert.deepEqual(await store('1790000110'), ['1790000110'])
    await server.query(`ALTER TABLE t${tableCount} ALTER v TYPE date USING NULL`)
    assert.deepEqual(await store('1790000110'), ['2026-09-21'])
  })

  it('leave an unmapped column of a NOT NULL domain to its default, and reject null for a mapped one', async () => {
    const store = await columnOf('site, unmapped site, dropped int')
    await server.query(`ALTER TABLE t${tableCount} DROP dropped`)
    assert.deepEqual(await store('"a"', 'null'), ['a', 'rejected'])
  })

  it('are previewed with all their digits', () => {
    const keys = { type: 'postgres', url: server.urlOf('admin'), table: 't', columns: { v: '${json}' } }
    const sink = connectorSchema.parse({ name: 'out', filters: ['#'], ...keys })
    const preview = previewMapping(sink, { topic: 't', payload: int64, clientId: undefined })
    assert.equal(renderPreviews([preview]), `out: mapped: {"v":${int64}}`)
  })
})
