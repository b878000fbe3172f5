/** Login storms against the directory and against PostgreSQL. Each user's password is its name, hashed like a generated secret. */
import { hash } from 'node:crypto'
import { directoryLimits } from '../../core/ports/directory.ts'
import { adminWrite } from '../peers/admin-write.ts'
import { ownNode, type StartedNode } from '../peers/grapevine.ts'
import { PostgresServer } from '../peers/postgres-server.ts'
import { loginRate, stormDuringFlow } from './access-scenarios.ts'
import { flowFault, pairs } from './flow-scenario.ts'
import type { Measurement, RunContext, Scenario } from './scenario.ts'

const LOGINS = 10_000
const TABLE_ROWS = 1_000_000
const WORKLOAD = `${LOGINS} users log in at once for the first time, while 10 pairs exchange ${loginRate} messages/s`

const common = {
  group: 'access',
  against: 'own',
  openFiles: LOGINS + 200,
  metrics: [
    { key: 'loginsPerSecond', title: 'logins', unit: '/s', better: 'higher' },
    { key: 'slowestLoginMs', title: 'slowest login', unit: 'ms' },
    { key: 'p99Ms', title: 'others: p99', unit: 'ms', better: 'lower' },
    { key: 'maxMs', title: 'max', unit: 'ms', better: 'lower' },
  ],
} as const

export const userStoreScenarios: readonly Scenario[] = [
  {
    ...common,
    id: 'directory-logins',
    title: 'Login storm, directory',
    description: `${WORKLOAD}; the directory has ${directoryLimits.records.users} users`,
    measure: context => measureStorm(context, {}, fillDirectory),
  },
  {
    ...common,
    id: 'postgres-logins',
    title: 'Login storm, PostgreSQL',
    description: `${WORKLOAD}; the table has ${TABLE_ROWS} rows`,
    missing: () => (PostgresServer.isInstalled() ? undefined : 'install PostgreSQL'),
    async measure(context) {
      const server = await PostgresServer.start()
      context.own({ stop: () => server.close() })
      await server.query(`
          CREATE UNLOGGED TABLE devices AS
            SELECT username, '$gv1$' || encode(sha256(username::bytea), 'base64') AS password_hash, '{device}'::text[] AS roles
            FROM (SELECT 'bench-' || generate_series(0, ${TABLE_ROWS - 1}) AS username) names ORDER BY random();
          ALTER TABLE devices ADD PRIMARY KEY (username);
          ANALYZE devices`)
      const query = 'SELECT username, password_hash, roles FROM devices WHERE username = ANY($1)'
      return measureStorm(context, { postgres: { url: server.urlOf('admin'), query } })
    },
  },
]

async function measureStorm(
  context: RunContext,
  auth: object,
  prepare?: (node: StartedNode) => Promise<void>,
): Promise<Measurement> {
  const node = await ownNode(context, { auth: { directory: true, ...auth } })
  await adminWrite(node, 'PUT', 'roles/device', {
    acl: [{ permission: 'allow', action: 'all', topic: 'bench/#' }],
  })
  await prepare?.(node)
  const target = { version: context.target.version, port: node.port, pid: node.pid, users: LOGINS }
  const { flow, storm } = await stormDuringFlow(context, target, LOGINS)
  const { p99Ms, maxMs } = flow.latency
  return { metrics: { ...storm, p99Ms, maxMs }, fault: flowFault(pairs, flow) }
}

async function fillDirectory(node: StartedNode): Promise<void> {
  const { records, requestRecords } = directoryLimits
  for (let first = 0; first < records.users; first += requestRecords) {
    const names = Array.from({ length: requestRecords }, (_, index) => `bench-${first + index}`)
    const users = names.map(name => ({
      name,
      passwordHash: `$gv1$${hash('sha256', name, 'base64')}`,
      roles: ['device'],
    }))
    await adminWrite(node, 'POST', 'users', { users })
  }
}
