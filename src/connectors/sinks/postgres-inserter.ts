/**
 * Inserts each batch with one statement. A unique constraint on `id` catches replays.
 *
 * The first attempt has no ON CONFLICT clause: without a conflict target, it would also skip rows that violate other keys, and a target
 * needs the SELECT privilege.
 */
import pg from 'pg'
import { networkClientId } from '../../../core/in-process.ts'
import type { ConnectorMessage } from '../../../core/ports/connectors.ts'
import { propertiesOf } from '../../mqtt/wire/message-properties.ts'
import { isIdKey, readTable, replayKeyOf, type Layout, type Table } from './postgres-table.ts'
import { queryWithUpload } from './postgres-upload.ts'
import { encodeRows, ValueError } from './postgres-values.ts'

const BYTEA_OID = 17
const TEXT_OID = 25
const UNIQUE_VIOLATION = '23505'

/** Runs the INSERT statements of one connection. */
export class Inserter {
  readonly table: Table | undefined
  readonly #client: pg.Client
  readonly #name: string
  readonly #layout: Layout
  readonly #statement: string
  /** The statement that starts each transaction; undefined if the INSERT can run on its own. */
  readonly #begin: string | undefined
  /** Set once the table has reported too few rows. A trigger that routes rows to other tables reports none, like one that discards them. */
  #countsWrites = false

  /** Sets the server-side timeout, and checks the table, its columns and the privileges without writing a row. */
  static async prepare(
    client: pg.Client,
    sink: { readonly table: string; readonly timeoutMs: number },
    layout: Layout,
  ): Promise<Inserter> {
    const name = sink.table.split('.').map(pg.escapeIdentifier).join('.')
    // Without this timeout, a statement waiting for a lock outlives its socket, and each retry leaves a server process behind.
    const timeout = `statement_timeout = ${sink.timeoutMs}`
    // A pooler such as PgBouncer reports a process id of its own. It shares sessions, so the timeout must be set in each transaction.
    const { rows } = await client.query<{ pid: number }>('SELECT pg_backend_pid() AS pid')
    const isPooled = rows[0]?.pid !== (client as { processID?: number }).processID
    if (!isPooled) await client.query(`SET ${timeout}`)
    const table = await readTable(client, name)
    const begin = isPooled
      ? `BEGIN; SET LOCAL ${timeout}`
      : table?.isIntercepted === true
        ? 'BEGIN'
        : undefined
    const inserter = new Inserter(client, name, table, layout, begin)
    await inserter.store([])
    return inserter
  }

  private constructor(
    client: pg.Client,
    name: string,
    table: Table | undefined,
    layout: Layout,
    begin: string | undefined,
  ) {
    this.table = table
    this.#client = client
    this.#name = name
    this.#begin = begin
    this.#layout = layout
    this.#statement = layout.isMapped ? mappedStatement(name, table, layout) : fixedStatement(name, table)
  }

  /** Resolves to true if every message has a row afterwards. If a trigger or rule discards one, stores nothing and resolves to false. */
  async store(batch: readonly ConnectorMessage[]): Promise<boolean> {
    try {
      return await this.#insert(batch, '')
    } catch (error) {
      if (!(error instanceof pg.DatabaseError) || error.code !== UNIQUE_VIOLATION) throw error
      // The keys are read again, because one may have been added, and the error may name the index of a new partition.
      const table = await readTable(this.#client, this.#name)
      const clause = table && conflictClauseOf(table, this.#layout)
      if (clause !== undefined) return this.#insert(batch, clause)
      // The sender bisects the batch, until the error shows for a single message whether it is a replay.
      if (batch.length === 1 && (await this.#isOnId(error))) return true
      throw error
    }
  }

  async #insert(batch: readonly ConnectorMessage[], conflictClause: string): Promise<boolean> {
    const client = this.#client
    const insert = async (): Promise<number> =>
      queryWithUpload(client, `${this.#statement} ${conflictClause}`, await this.#parametersOf(batch))
    const isComplete = (count: number): boolean => count >= batch.length || conflictClause !== ''
    if (this.#begin === undefined) {
      if (isComplete(await insert())) return true
      throw new Error('the table has a new trigger or rule that skips rows')
    }
    await client.query(this.#begin)
    try {
      const before = this.#countsWrites ? await this.#writeCount() : undefined
      const count = await insert()
      const isStored =
        isComplete(count) ||
        (count === 0 && before !== undefined && (await this.#writeCount()) - before >= batch.length)
      await client.query(isStored ? 'COMMIT' : 'ROLLBACK')
      if (isStored || this.#countsWrites) return isStored
    } catch (error) {
      if (error instanceof pg.DatabaseError || error instanceof ValueError)
        await client.query('ROLLBACK').catch(() => undefined)
      throw error
    }
    this.#countsWrites = true
    return this.#insert(batch, conflictClause)
  }

  async #parametersOf(batch: readonly ConnectorMessage[]): Promise<unknown[]> {
    const { templates, filled } = this.#layout
    if (templates === undefined) return columnsOf(batch)
    if (batch.length === 0) return ['[]']
    // The types are read for each batch, because a column may have been altered. This query needs no SELECT privilege.
    const columns = filled.map(
      name => `(NULL::${this.table?.rowType ?? this.#name}).${pg.escapeIdentifier(name)}`,
    )
    const { fields } = await this.#client.query(`SELECT ${columns.join()}`)
    return [encodeRows(batch, fields, templates)]
  }

  /** A counter of the rows that this session has written to any table. It is not reset during a transaction. */
  async #writeCount(): Promise<number> {
    const query = 'SELECT sum(n_tup_ins + n_tup_upd) AS count FROM pg_stat_xact_user_tables'
    return Number((await this.#client.query<{ count: string | null }>(query)).rows[0]?.count)
  }

  /** True if the violated key includes `id`. It may belong to the table behind a view or a routing trigger. */
  async #isOnId({ schema = '', table = '', constraint }: pg.DatabaseError): Promise<boolean> {
    if (schema === '' || table === '') return false
    const violated = await readTable(this.#client, [schema, table].map(pg.escapeIdentifier).join('.'))
    return violated?.keys.some(key => key.name === constraint && isIdKey(key, this.#layout)) === true
  }
}

/** Returns a clause that skips replays and nothing else, if the table and the user's privileges allow one. */
function conflictClauseOf(table: Table, layout: Layout): string | undefined {
  const key = replayKeyOf(table, layout)
  // With a trigger, a row that it discards could not be told from a replay.
  if (key === undefined || table.isIntercepted || table.keys.some(({ isDeferrable }) => isDeferrable))
    return undefined
  if (table.keys.every(other => isIdKey(other, layout))) return 'ON CONFLICT DO NOTHING'
  const target = key.columns.map(name => pg.escapeIdentifier(name ?? '')).join()
  return key.canSelect ? `ON CONFLICT (${target}) DO NOTHING` : undefined
}

/** The table's row type converts each JSON value to the type of its column. */
function mappedStatement(name: string, table: Table | undefined, { filled }: Layout): string {
  const columns = filled.map(pg.escapeIdentifier).join()
  const type = table?.rowType ?? name
  // With NULL instead of this row of nulls, PostgreSQL would check the domains of the unmapped columns too, and NOT NULL would fail.
  const emptyRow = `ROW((NULL::${type}).*)::${type}`
  return `INSERT INTO ${name} (${columns}) SELECT ${columns} FROM jsonb_populate_recordset(${emptyRow}, $1)`
}

function fixedStatement(name: string, table: Table | undefined): string {
  // PostgreSQL's own cast from bytea to text would store hexadecimal digits.
  const isText = table?.columns.some(column => column.name === 'payload' && column.isText) === true
  const payload = isText ? "convert_from(payload, 'UTF8')" : 'payload'
  // In the select list, `unnest` streams its rows. In FROM, PostgreSQL would first copy each array into a temporary store.
  return `INSERT INTO ${name} (id, time, topic, payload, qos, retain, client_id, properties)
    SELECT id, timestamptz 'epoch' + us * interval '1 microsecond', topic, ${payload}, qos, retain, client_id, properties::jsonb
    FROM (SELECT unnest($1::text[]), unnest($2::int8[]), unnest($3::text[]), unnest($4::bytea[]),
                 unnest($5::int2[]), unnest($6::bool[]), unnest($7::text[]), unnest($8::text[]))
      AS batch (id, us, topic, payload, qos, retain, client_id, properties)`
}

function columnsOf(batch: readonly ConnectorMessage[]): unknown[] {
  const ids = batch.map(({ id }) => id)
  const topics = batch.map(({ topic }) => topic)
  const payloads = batch.map(({ payload }) => payload)
  const clientIds = batch.map(({ publisher }) => networkClientId(publisher) || null)
  const properties = batch.map(message => (message.properties ? JSON.stringify(propertiesOf(message)) : null))
  return [
    binaryArray(TEXT_OID, ids),
    `{${batch.map(({ enqueuedUs }) => enqueuedUs).join()}}`,
    binaryArray(TEXT_OID, topics),
    binaryArray(BYTEA_OID, payloads),
    `{${batch.map(({ qos }) => qos).join()}}`,
    `{${batch.map(({ retain }) => retain).join()}}`,
    binaryArray(TEXT_OID, clientIds),
    binaryArray(TEXT_OID, properties),
  ]
}

/** Encodes an array in PostgreSQL's binary format, which needs no escaping and no hex digits. `pg` sends a Buffer as binary. */
function binaryArray(elementOid: number, values: readonly (Uint8Array | string | null)[]): Buffer {
  // Dimensions, whether there are nulls, element type, length, lower bound.
  const header = [1, Number(values.includes(null)), elementOid, values.length, 1]
  let size = 4 * header.length
  for (const value of values) size += 4 + (value === null ? 0 : Buffer.byteLength(value))
  const bytes = Buffer.allocUnsafe(size)
  let at = header.reduce((offset, field) => bytes.writeInt32BE(field, offset), 0)
  for (const value of values) {
    if (value === null) at = bytes.writeInt32BE(-1, at)
    else if (typeof value === 'string') {
      const length = bytes.write(value, at + 4)
      at = bytes.writeInt32BE(length, at) + length
    } else {
      bytes.set(value, at + 4)
      at = bytes.writeInt32BE(value.length, at) + value.length
    }
  }
  return bytes
}
