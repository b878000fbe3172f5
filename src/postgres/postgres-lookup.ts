/** Runs the operator's user query on one connection. This file loads `pg`, so import it on demand. */
import pg from 'pg'
import { connectPostgres, describePostgresError } from './postgres-connect.ts'

type Row = Readonly<Record<string, unknown>>
export type PostgresSecrets = Pick<Parameters<typeof connectPostgres>[0], 'password' | 'tls'>

interface LookupOptions {
  readonly url: string
  readonly query: string
  readonly timeoutMs: number
}

/** The SQLSTATE class of errors that a value causes, such as a name that is not a valid UUID. */
const DATA_EXCEPTION = '22'

export class PostgresLookup {
  readonly #options: LookupOptions
  readonly #readSecrets: () => Promise<PostgresSecrets>
  #client: pg.Client | undefined

  /** `readSecrets` is called for each connection, so that a rotated password needs no restart. */
  constructor(options: LookupOptions, readSecrets: () => Promise<PostgresSecrets>) {
    this.#options = options
    this.#readSecrets = readSecrets
  }

  /** Resolves with the rows, or with an error message if one of the names or its row makes the query fail. Calls must not overlap. */
  async find(names: readonly string[]): Promise<readonly Row[] | string> {
    try {
      const client = (this.#client ??= await this.#connect())
      // A transaction, because a pooler such as PgBouncer does not keep the settings of a session.
      await client.query(`BEGIN READ ONLY; SET LOCAL statement_timeout = ${this.#options.timeoutMs}`)
      const result = await this.#select(client, names)
      await client.query('ROLLBACK')
      return result
    } catch (error) {
      this.close()
      throw new Error(describePostgresError(error), { cause: error })
    }
  }

  close(): void {
    this.#client?.end().catch(() => undefined)
    this.#client = undefined
  }

  async #select(client: pg.Client, names: readonly string[]): Promise<readonly Row[] | string> {
    try {
      const { rows, fields } = await client.query<Row>(this.#options.query, [names])
      if (['username', 'password_hash'].every(column => fields.some(({ name }) => name === column)))
        return rows
    } catch (error) {
      // The server's message is left out, because it may quote a hash.
      if (error instanceof pg.DatabaseError && error.code?.startsWith(DATA_EXCEPTION) === true)
        return `the query fails for this name with SQLSTATE ${error.code}`
      throw error
    }
    throw new Error('auth.postgres.query must return the columns username and password_hash')
  }

  async #connect(): Promise<pg.Client> {
    const settings = { ...this.#options, ...(await this.#readSecrets()) }
    const { client } = await connectPostgres({
      ...settings,
      applicationName: 'grapevine-auth',
      needsPrimary: false,
    })
    // An idle connection that the server has closed must not fail the next login.
    client.on('error', () => {
      if (this.#client === client) this.close()
    })
    return client
  }
}
