/** Runs the operator's user query on one connection. This file loads `pg`, so import it on demand. */
import { randomBytes } from 'node:crypto'
import pg from 'pg'
import { connectPostgres, describePostgresError } from './postgres-connect.ts'
import { NAME_COLUMN, parseUserQuery, perNameSql, type UserQuery } from './user-query.ts'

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
  readonly #query: UserQuery
  #client: pg.Client | undefined
  /** The type that the server infers for the query's parameter. It is read once per connection. */
  #parameterType: string | undefined

  /** `readSecrets` is called for each connection, so that a rotated password needs no restart. */
  constructor(options: LookupOptions, readSecrets: () => Promise<PostgresSecrets>) {
    const query = parseUserQuery(options.query)
    if (typeof query === 'string') throw new Error(`auth.postgres.query: ${query}`)
    this.#query = query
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
    this.#parameterType = undefined
  }

  async #select(client: pg.Client, names: readonly string[]): Promise<readonly Row[] | string> {
    const query = this.#query
    const sql = query.fragments.join('$1')
    const type = (this.#parameterType ??= await parameterTypeOf(client, sql))
    const takesArray = type.endsWith('[]')
    try {
      const result = await client.query<Row>(takesArray && !query.hasLimit ? sql : perNameSql(query, type), [
        names,
      ])
      return takesArray ? batchRows(result) : singleUserRows(result)
    } catch (error) {
      // The server's message is left out, because it may quote a hash.
      if (error instanceof pg.DatabaseError && error.code?.startsWith(DATA_EXCEPTION) === true)
        return `the query fails for this name with SQLSTATE ${error.code}`
      throw error
    }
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

async function parameterTypeOf(client: pg.Client, sql: string): Promise<string> {
  // After a failure, the statement may remain on a pooler's connection, so its name must not be used again.
  const name = `grapevine_${randomBytes(8).toString('hex')}`
  await client.query(`PREPARE ${name} AS ${sql}`)
  const { rows } = await client.query<{ type: string }>(
    'SELECT format_type(parameter_types[1], -1) AS type FROM pg_prepared_statements WHERE name = $1',
    [name],
  )
  await client.query(`DEALLOCATE ${name}`)
  return rows[0]!.type
}

function batchRows({ rows, fields }: pg.QueryResult<Row>): readonly Row[] {
  if (!['username', 'password_hash'].every(column => fields.some(({ name }) => name === column)))
    throw new Error('auth.postgres.query must return the columns username and password_hash')
  // A row that also matches another name in the batch would otherwise count twice.
  return rows.filter(row => !(NAME_COLUMN in row) || row[NAME_COLUMN] === String(row['username']))
}

/** Renames the columns of EMQX, and the only column of mosquitto-go-auth, to those of a batch query. */
function singleUserRows({ rows, fields }: pg.QueryResult<Row>): readonly Row[] {
  const columns = fields.map(({ name }) => name).filter(name => name !== NAME_COLUMN)
  const hash =
    columns.length === 1 ? columns[0] : ['password_hash', 'password'].find(name => columns.includes(name))
  if (hash === undefined) throw new Error('auth.postgres.query must return the column password_hash')
  return rows.map(row => ({
    ...row,
    username: row[NAME_COLUMN],
    password_hash: row[hash],
    superuser: row['superuser'] ?? row['is_superuser'],
  }))
}
