import { execFile, spawnSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { chown, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { freePorts } from './free-ports.ts'
import { ServerProcess } from './server-process.ts'

/** The uid and gid of `nobody`, used under root because PostgreSQL refuses to run as root. */
const NOBODY = 65_534

/** Column definitions of a PostgreSQL sink's table, as documented in docs/use/SINKS.md#postgresql. */
export const SINK_COLUMNS = `id text PRIMARY KEY, time timestamptz NOT NULL, topic text NOT NULL, payload bytea NOT NULL,
  qos smallint NOT NULL, retain boolean NOT NULL, client_id text, properties jsonb`

/** A private PostgreSQL on a free loopback port. The user `admin` needs no password; all others do. */
export class PostgresServer {
  readonly port: number
  readonly process: ServerProcess
  readonly #directory: string

  private constructor(port: number, directory: string, process: ServerProcess) {
    this.port = port
    this.#directory = directory
    this.process = process
  }

  static isInstalled(): boolean {
    return spawnSync('initdb', ['--version'], { env: environment() }).status === 0
  }

  /** Starts a server in a temporary directory. `tls` is the server's certificate and key, in PEM. */
  static async start(tls?: { readonly cert: string; readonly key: string }): Promise<PostgresServer> {
    const [port = 0] = await freePorts(1)
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-postgres-'))
    const isRoot = process.getuid?.() === 0
    const options = { cwd: directory, env: environment(), ...(isRoot && { uid: NOBODY, gid: NOBODY }) }
    if (isRoot) await chown(directory, NOBODY, NOBODY)
    const init = ['-D', directory, '-U', 'admin', '-A', 'trust', '-E', 'UTF8', '--no-locale', '--no-sync']
    await promisify(execFile)('initdb', init, options)
    const files = {
      'pg_hba.conf': 'host all admin 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n',
      ...(tls && { 'server.crt': tls.cert, 'server.key': tls.key }),
    }
    for (const [name, text] of Object.entries(files)) {
      await writeFile(join(directory, name), text, { mode: 0o600 })
      if (isRoot) await chown(join(directory, name), NOBODY, NOBODY)
    }
    const listen = ['-h', '127.0.0.1', '-p', String(port), '-k', '', '-c', `ssl=${tls !== undefined}`]
    const server = new ServerProcess(['postgres', '-D', directory, ...listen], {
      ...options,
      isReady: async () => (await query(port, 'SELECT 1')).length > 0,
      // An immediate shutdown. SIGKILL would leave the server's child processes and shared memory behind.
      killSignal: 'SIGQUIT',
    })
    await server.start()
    return new PostgresServer(port, directory, server)
  }

  urlOf(user: string): string {
    return `postgres://${user}@127.0.0.1:${this.port}/postgres`
  }

  /** Runs SQL as `admin` on a new connection. */
  query<Row extends object>(sql: string): Promise<Row[]> {
    return query(this.port, sql)
  }

  async close(): Promise<void> {
    await this.process.kill()
    await rm(this.#directory, { recursive: true, force: true })
  }
}

async function query<Row extends object>(port: number, sql: string): Promise<Row[]> {
  const { Client } = await import('pg')
  const client = new Client({ host: '127.0.0.1', port, user: 'admin', database: 'postgres', ssl: false })
  await client.connect()
  try {
    return (await client.query<Row>(sql)).rows
  } finally {
    await client.end()
  }
}

/** Returns the environment with PostgreSQL's program folder added, which Debian leaves out of PATH. */
function environment(): NodeJS.ProcessEnv {
  return {
    ...process.env,
    PATH: [process.env['PATH'], ...globSync('/usr/lib/postgresql/*/bin')].join(delimiter),
  }
}
