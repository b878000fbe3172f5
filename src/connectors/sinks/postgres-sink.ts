/** Inserts each batch with one statement. A unique constraint on `id` makes redelivered messages no-ops. */
import pg from 'pg'
import { errorMessage, systemErrorCode } from '../../core/errors.ts'
import type {
  ConnectorMessage,
  Destination,
  DestinationEvents,
  DriverContext,
} from '../../core/ports/connectors.ts'
import { readTls } from '../read-tls.ts'
import { clientIdOf, propertiesOf } from './message-fields.ts'
import type { PostgresSink } from './sink-types.ts'

const limits = { batchMessagesMax: 1000, batchBytesMax: 4 * 1024 * 1024, batchesMax: 1, inflightMax: 1000 }
const BYTEA_OID = 17
const TEXT_OID = 25

/** Hints for the operator that are appended to error messages, by SQLSTATE code. */
const advice: Readonly<Record<string, string>> = {
  '28P01': 'check the user in url, and passwordFile',
  '42P01': 'create the table as in docs/CONNECTORS.md',
  '42703': 'the table needs the columns in docs/CONNECTORS.md',
  '42501': 'grant INSERT on the table to the user',
}

export async function open(
  sink: PostgresSink,
  context: DriverContext,
  events: DestinationEvents,
): Promise<Destination> {
  const client = new pg.Client(await clientConfig(sink, context))
  const name = `PostgreSQL at ${new URL(sink.url).host}`
  const table = sink.table.split('.').map(pg.escapeIdentifier).join('.')
  // In the select list, `unnest` streams its rows. In FROM, PostgreSQL would first copy each array into a temporary store.
  const statement = `INSERT INTO ${table} (id, time, topic, payload, qos, retain, client_id, properties)
    SELECT id, timestamptz 'epoch' + us * interval '1 microsecond', topic, payload, qos, retain, client_id, properties::jsonb
    FROM (SELECT unnest($1::text[]), unnest($2::int8[]), unnest($3::text[]), unnest($4::bytea[]),
                 unnest($5::int2[]), unnest($6::bool[]), unnest($7::text[]), unnest($8::text[]))
      AS batch (id, us, topic, payload, qos, retain, client_id, properties)
    ON CONFLICT DO NOTHING`
  // `end` destroys the socket if a query is in progress, so closing does not wait for a pending insert.
  const close = (): void => void client.end().catch(() => undefined)
  let isOpen = false
  client.on('error', error => {
    if (isOpen) events.lost(`${name}: ${describe(error)}`)
  })

  try {
    await client.connect()
    // Checks the table, its columns and the privileges without writing a row.
    await client.query(statement, columnsOf([]))
  } catch (error) {
    close()
    throw new Error(`${name}: ${describe(error)}`, { cause: error })
  }
  isOpen = true
  return {
    limits,
    async send(batch) {
      try {
        await client.query(statement, columnsOf(batch))
        return 'accepted'
      } catch (cause) {
        const error = `${name}: ${describe(cause)}`
        if (isCausedByRow(cause)) return { outcome: 'reject', error }
        throw new Error(error, { cause })
      }
    },
    close,
  }
}

/** Builds the client options. Host, user, password and the use of TLS come from the sink, not PG… variables or ~/.pgpass. */
async function clientConfig(sink: PostgresSink, context: DriverContext): Promise<pg.ClientConfig> {
  const { passwordFile, tls, timeoutMs } = sink
  const url = new URL(sink.url)
  const host = url.hostname.replace(/^\[|\]$/g, '')
  const password = passwordFile === undefined ? '' : await context.readSecret(passwordFile)
  return {
    host,
    port: Number(url.port || 5432),
    user: decodeURIComponent(url.username),
    database: decodeURIComponent(url.pathname.slice(1)),
    password: () => password || Promise.reject(new Error('the server requires a password; set passwordFile')),
    // `host` is the name or IP address against which the server's certificate is checked.
    ssl: tls === undefined ? false : { ...(await readTls(tls, context)), host },
    application_name: `grapevine ${sink.name}`,
    connectionTimeoutMillis: timeoutMs,
    // Server-side timeout. Without it, a statement waiting for a lock outlives its socket, and each retry leaves a server process behind.
    statement_timeout: timeoutMs,
    // Client-side timeout. Without it, `open` would hang on a server that stops responding.
    query_timeout: 2 * timeoutMs,
    keepAlive: true,
  }
}

function columnsOf(batch: readonly ConnectorMessage[]): unknown[] {
  const ids = batch.map(({ id }) => id)
  const topics = batch.map(({ topic }) => topic)
  const payloads = batch.map(({ payload }) => payload)
  const properties = batch.map(message => (message.properties ? JSON.stringify(propertiesOf(message)) : null))
  return [
    binaryArray(TEXT_OID, ids),
    `{${batch.map(({ enqueuedUs }) => enqueuedUs).join()}}`,
    binaryArray(TEXT_OID, topics),
    binaryArray(BYTEA_OID, payloads),
    `{${batch.map(({ qos }) => qos).join()}}`,
    `{${batch.map(({ retain }) => retain).join()}}`,
    binaryArray(TEXT_OID, batch.map(clientIdOf)),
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

/** True if the error is attributed to a row's content. Other errors, such as those that any row would cause, must be retried. */
function isCausedByRow(error: unknown): boolean {
  if (!(error instanceof pg.DatabaseError)) return false
  const { code = '', constraint, routine } = error
  // Class 22 means invalid data in a row, except 2200H (a sequence is exhausted), which any row would cause.
  if (code.startsWith('22')) return code !== '2200H'
  // Class 23: constraint violations. NOT NULL (23502) and a missing table partition (no constraint name) are the table's fault.
  // A trigger's RAISE (`exec_stmt_raise`) may have no constraint name either, but is attributed to the row.
  if (code.startsWith('23'))
    return code !== '23502' && (constraint !== undefined || routine === 'exec_stmt_raise')
  // 54000: a value is too large for an index, unless the server has run out of transaction ids.
  return code === '54000' && routine !== 'GetNewTransactionId' && routine !== 'GetNewMultiXactId'
}

/** Describes an error, without PostgreSQL's `detail` field, which quotes the row. */
function describe(error: unknown): string {
  if (!(error instanceof pg.DatabaseError))
    return errorMessage(error) || (systemErrorCode(error) ?? 'cannot connect')
  const { code = '', message } = error
  return `${message} (SQLSTATE ${code})${code in advice ? `; ${advice[code]}` : ''}`
}
