/** Connects to the first usable server of a PostgreSQL URL. This file loads `pg`, so import it on demand. */
import type { SecureContextOptions } from 'node:tls'
import pg from 'pg'
import { errorMessage, systemErrorCode } from '../../core/errors.ts'
import { parsePostgresUrl, type PostgresUrl } from './postgres-url.ts'

/** These are the only settings: the PG… variables and ~/.pgpass do not affect the host, the login or TLS. */
interface PostgresOptions {
  readonly url: string
  readonly password: string | undefined
  /** PEM contents. If the URL has no `sslmode`, their presence means `verify-full`, and their absence `prefer`. */
  readonly tls: SecureContextOptions | undefined
  readonly applicationName: string
  /** Time allowed for connecting, divided among the servers. The client abandons a query after twice this time. */
  readonly timeoutMs: number
  /** True skips read-only servers. */
  readonly needsPrimary: boolean
}

/** The error of `pg` when the server declines TLS. It has no code. */
const NO_TLS = 'The server does not support SSL connections'
/** The SQLSTATE of a login that pg_hba.conf does not admit, as over TLS if only a `hostnossl` line matches. */
const NOT_ADMITTED = '28000'

/** Rejects with the error of each server. `name` identifies the chosen server in messages. */
export async function connectPostgres(
  options: PostgresOptions,
): Promise<{ client: pg.Client; name: string }> {
  const { password, tls, timeoutMs } = options
  const {
    user,
    database,
    servers,
    sslMode = tls === undefined ? 'prefer' : 'verify-full',
    needsPrimary,
  } = parsePostgresUrl(options.url)
  const serverTimeoutMs = Math.ceil(timeoutMs / servers.length)
  const errors = new Set<string>()
  for (const { host, port, address } of servers) {
    const name = `PostgreSQL at ${address}`
    for (const ssl of sslAttempts(sslMode, tls, host)) {
      const client = new pg.Client({
        host,
        port,
        user,
        database,
        password: () =>
          password || Promise.reject(new Error('the server requires a password; set passwordFile')),
        ssl,
        application_name: options.applicationName,
        connectionTimeoutMillis: serverTimeoutMs,
        query_timeout: 2 * timeoutMs,
        keepAlive: true,
      })
      // Without a listener, a lost connection would be an uncaught exception.
      client.on('error', () => {})
      try {
        await client.connect()
        if (needsPrimary || options.needsPrimary) await checkWritable(client, serverTimeoutMs)
        return { client, name }
      } catch (error) {
        client.end().catch(() => undefined)
        const lacksTls = errorMessage(error) === NO_TLS
        if (!lacksTls || sslMode !== 'prefer') errors.add(`${name}: ${describePostgresError(error)}`)
        if (!lacksTls && !(error instanceof pg.DatabaseError && error.code === NOT_ADMITTED)) break
      }
    }
  }
  throw new Error([...errors].join('; '))
}

/** Describes an error, without PostgreSQL's `detail` field, which quotes the row. */
export function describePostgresError(error: unknown): string {
  if (!(error instanceof pg.DatabaseError))
    return errorMessage(error) || (systemErrorCode(error) ?? 'cannot connect')
  const advice = error.code === '28P01' ? '; check the user in url, and passwordFile' : ''
  return `${error.message} (SQLSTATE ${error.code ?? ''})${advice}`
}

async function checkWritable(client: pg.Client, timeoutMs: number): Promise<void> {
  const query = { text: 'SHOW transaction_read_only', query_timeout: timeoutMs }
  const { rows } = await client.query<{ transaction_read_only: string }>(query)
  if (rows[0]?.transaction_read_only === 'on') throw new Error('the server is read-only')
}

/** Returns the TLS settings to try. A later one is used only if the server declines TLS, or does not admit the login. */
function sslAttempts(
  mode: NonNullable<PostgresUrl['sslMode']>,
  tls: SecureContextOptions | undefined,
  host: string,
): pg.ClientConfig['ssl'][] {
  switch (mode) {
    case 'disable':
      return [false]
    case 'prefer':
      return [{ rejectUnauthorized: false }, false]
    case 'require':
      // As in libpq, a CA file makes this mode equal to `verify-ca`.
      return [{ ...tls, rejectUnauthorized: tls?.ca !== undefined, checkServerIdentity: () => undefined }]
    case 'verify-ca':
      return [{ ...tls, checkServerIdentity: () => undefined }]
    case 'verify-full':
      return [{ ...tls, host }]
  }
}
