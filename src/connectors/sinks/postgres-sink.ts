/** Connects to PostgreSQL, and translates its errors for the sender. */
import { Socket } from 'node:net'
import pg from 'pg'
import type {
  Destination,
  DestinationEvents,
  DriverContext,
  SendResult,
} from '../../../core/ports/connectors.ts'
import { connectPostgres, describePostgresError } from '../../postgres/postgres-connect.ts'
import { SocketProgress } from '../../system/socket-progress.ts'
import { readTls } from '../types/read-tls.ts'
import { Inserter } from './postgres-inserter.ts'
import { faultsOf, layoutOf, type Layout } from './postgres-table.ts'
import { ValueError } from './postgres-values.ts'
import type { PostgresSink } from './sink-schemas.ts'

const limits = { batchMessagesMax: 1000, batchBytesMax: 4 * 1024 * 1024, batchesMax: 1, inflightMax: 1000 }
const QUERY_CANCELED = '57014'
/** SQLSTATE classes after which a new connection may help, for example because it reaches the new primary or sees a changed table. */
const RECONNECT_CLASSES = ['08', '0A', '25', '28', '3D', '42', '53', '57', '58', 'XX']

/** Hints for the operator that are appended to error messages, by SQLSTATE code. */
const advice: Readonly<Record<string, string>> = {
  '42P01': 'create the table as in docs/use/SINKS.md#postgresql',
  '42703':
    'the table needs the columns that the key columns names, or else those in docs/use/SINKS.md#postgresql',
  '42501': 'grant INSERT on the table to the user',
}

/** The definitions whose table has been reported as unsuitable, so that a reconnect does not log it again. */
const warned = new WeakSet<PostgresSink>()

export async function open(
  sink: PostgresSink,
  context: DriverContext,
  events: DestinationEvents,
): Promise<Destination> {
  const { url, passwordFile, tls, timeoutMs } = sink
  const { client, name } = await connectPostgres({
    url,
    password: passwordFile === undefined ? undefined : await context.readSecret(passwordFile),
    tls: tls && (await readTls(tls, context)),
    applicationName: `grapevine ${sink.name}`,
    timeoutMs,
    needsPrimary: true,
  })
  // `end` destroys the socket if a query is in progress, so closing does not wait for a pending insert.
  const close = (): void => void client.end().catch(() => undefined)
  let isOpen = false
  client.on('error', error => {
    if (isOpen) events.lost(`${name}: ${describe(error)}`)
  })

  const layout = layoutOf(sink.columns)
  let inserter: Inserter
  try {
    inserter = await Inserter.prepare(client, sink, layout)
    const faults = inserter.table === undefined ? [] : faultsOf(inserter.table, layout)
    const error = `the table ${sink.table} is unsuitable: ${faults.join('; and ')}`
    if (faults.length > 0 && context.isTest) throw new Error(error)
    // A running sink goes on, because the table can store at least some messages.
    if (faults.length > 0 && !warned.has(sink)) {
      warned.add(sink)
      context.logger.warn('the table of a PostgreSQL sink is unsuitable', {
        event: 'connector.unsuitable-table',
        error,
      })
    }
  } catch (error) {
    close()
    throw new Error(`${name}: ${describe(error)}`, { cause: error })
  }
  isOpen = true
  const { stream } = client.connection
  if (stream instanceof Socket) events.watchProgress?.(new SocketProgress().add(stream).read)
  return {
    limits,
    async send(batch) {
      try {
        if (await inserter.store(batch)) return 'accepted'
        const error = `${name}: a trigger or rule of the table ${sink.table} discarded the row`
        // `refused` keeps the backlog if the trigger discards every row.
        return batch.length === 1 ? [{ outcome: 'refused', error }] : { outcome: 'reject', error }
      } catch (cause) {
        return failureOf(cause, layout, `${name}: ${describe(cause)}`)
      }
    },
    close,
  }
}

function failureOf(cause: unknown, layout: Layout, error: string): SendResult {
  if (isCausedByRow(cause, layout)) return { outcome: 'reject', error }
  const code = cause instanceof pg.DatabaseError ? (cause.code ?? 'XX') : '08'
  const outcome = RECONNECT_CLASSES.includes(code.slice(0, 2)) ? 'suspect' : 'failed'
  return { outcome, error, isTimeout: code === QUERY_CANCELED }
}

/** True if the error is attributed to a row's content. For other errors, the sender finds out whether a row is the cause. */
function isCausedByRow(error: unknown, { isMapped, filled }: Layout): boolean {
  if (!(error instanceof pg.DatabaseError)) return error instanceof ValueError
  const { code = '', column = '', constraint, routine } = error
  // Class 22 means invalid data in a row, except 2200H (a sequence is exhausted), which any row would cause.
  if (code.startsWith('22')) return code !== '2200H'
  // A NOT NULL violation is the table's fault, unless the mapping supplied the null. The violation of a domain names no column, and
  // `domain_check_input` shows that a mapped value was being parsed.
  if (code === '23502') return isMapped && (filled.includes(column) || routine === 'domain_check_input')
  // Class 23: constraint violations. A missing table partition (no constraint name) is the table's fault.
  // A trigger's RAISE (`exec_stmt_raise`) may have no constraint name either, but is attributed to the row.
  if (code.startsWith('23')) return constraint !== undefined || routine === 'exec_stmt_raise'
  // 54000: a value is too large for an index, unless the server has run out of transaction ids.
  return code === '54000' && routine !== 'GetNewTransactionId' && routine !== 'GetNewMultiXactId'
}

function describe(error: unknown): string {
  const hint = error instanceof pg.DatabaseError ? advice[error.code ?? ''] : undefined
  return describePostgresError(error) + (hint === undefined ? '' : `; ${hint}`)
}
