import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { hashPassword } from '../../src/auth/password-hash.ts'
import type { FlowSpec } from '../load/flow-spec.ts'
import { startLoad } from '../load-generator.ts'
import { medians } from '../report/statistics.ts'
import { type StartedNode, ownNode } from '../peers/grapevine.ts'
import { type Scope, scoped } from '../scope.ts'
import { flowFault, pairs } from './flow-scenario.ts'
import { rounds, compareNodes, type Turn } from './interleaved.ts'
import type { RunContext, Scenario } from './scenario.ts'

const users = 1000
const rulesPerUser = 10
const logins = 2000
/** The password hash iterations that `grapevine passwd` uses. */
const iterations = 10_000
export const loginRate = 5000

/** Writes the ACL, and a password file with the users that the load generator logs in as. */
export async function writeAccess(
  directory: string,
  users: number,
  iterations: number,
  acl: readonly string[],
) {
  const files = { passwordFile: join(directory, 'users'), aclFile: join(directory, 'acl') }
  const lines = Array.from(
    { length: users },
    async (_, index) => `bench-${index}:${await hashPassword(`bench-${index}`, iterations)}\n`,
  )
  await writeFile(files.passwordFile, (await Promise.all(lines)).join(''))
  await writeFile(files.aclFile, `${acl.join('\n')}\n`)
  return files
}

/** Starts a node whose ACL allows the flows' topics and has further rules for unused topics. */
async function startSecuredNode(scope: Scope): Promise<StartedNode> {
  const rules = Array.from({ length: users }, (_, index) => [
    `user bench-${index}`,
    ...Array.from({ length: rulesPerUser - 2 }, (_, other) => `topic read site/${index}/${other}/#`),
    'topic readwrite bench/topic',
    `topic readwrite bench/topic-${index}`,
  ])
  // Rules before the first `user` line apply to anonymous clients.
  const acl = ['topic readwrite bench/#', ...rules.flat()]
  const files = await writeAccess(scope.directory, users, iterations, acl)
  return ownNode(scope, { auth: { anonymous: true, ...files } }, { id: 'secured' })
}

/** Runs the flow through a default node and through the node that `start` returns. `metricsOf` takes their CPU nanoseconds per message. */
async function compareWithDefaultNode(
  context: RunContext,
  spec: FlowSpec,
  load: { readonly users?: number },
  start: (scope: Scope) => Promise<StartedNode>,
  metricsOf: (turn: Turn) => Record<string, number>,
) {
  const turns = await compareNodes(context, spec, load, async scope => [
    await ownNode(scope, {}),
    await start(scope),
  ])
  return {
    metrics: medians(turns.map(metricsOf)),
    fault: turns.find(turn => turn.fault !== undefined)?.fault,
  }
}

/** Builds a scenario that compares the same flow through a node without and with an ACL. */
function aclFlow(id: string, title: string, what: string, spec: FlowSpec): Scenario {
  return {
    id,
    title,
    group: 'access',
    against: 'own',
    contestant: 'with rules',
    description:
      `${what}; 256 B; closed loop; with ${users} users and ${users * rulesPerUser} ACL rules, against a node ` +
      `without; medians of ${rounds} processes each, interleaved, per second of the node's CPU time`,
    metrics: [
      { key: 'share', title: 'of the rate without ACL', unit: '%', better: 'higher' },
      { key: 'withRules', title: 'with ACL', unit: '/s', better: 'higher' },
      { key: 'without', title: 'without', unit: '/s' },
    ],
    budgets: [{ kind: 'at-least', value: 95 }],
    measure: context =>
      compareWithDefaultNode(context, spec, { users }, startSecuredNode, ({ first, second }) => ({
        share: (100 * first) / second,
        withRules: 1e9 / second,
        without: 1e9 / first,
      })),
  }
}

/** Starts a node with an authorization service that allows everything. */
async function startAuthorizingNode(scope: Scope): Promise<StartedNode> {
  const service = createServer((_request, response) => response.writeHead(204).end())
  scope.own({ stop: () => service.close().closeAllConnections() })
  await once(service.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(service.address() as AddressInfo).port}/`
  return ownNode(scope, { auth: { anonymous: true, http: { authorize: { url } } } }, { id: 'authorizing' })
}

const cachedAuthorization: Scenario = {
  id: 'http-authorization',
  group: 'access',
  title: 'HTTP authorization, cached',
  description:
    '10 publishers, each to a subscriber of its own; 256 B; closed loop; with an authorization service, against a node ' +
    `without; medians of ${rounds} processes each, interleaved`,
  against: 'own',
  contestant: 'with a service',
  metrics: [
    { key: 'share', title: 'of the CPU time without a service', unit: '%', better: 'lower' },
    { key: 'withService', title: 'per message', unit: 'ns', better: 'lower' },
    { key: 'without', title: 'without', unit: 'ns' },
  ],
  budgets: [{ kind: 'at-most', value: 110 }],
  measure: context =>
    compareWithDefaultNode(context, pairs, {}, startAuthorizingNode, ({ first, second }) => ({
      share: (100 * second) / first,
      withService: second,
      without: first,
    })),
}

/** Measures the latency that other clients see during a storm of password logins, and of anonymous connects. */
const loginStorm: Scenario = {
  id: 'login-storm',
  group: 'access',
  title: 'Password login storm',
  description:
    `${logins} clients connect at once, each password hashed ${iterations} times, while 10 pairs exchange ` +
    `${loginRate} messages/s; the baseline is the same number of anonymous clients`,
  against: 'own',
  contestant: 'with passwords',
  metrics: [
    { key: 'p99Ms', title: 'others: p99', unit: 'ms', better: 'lower' },
    { key: 'maxMs', title: 'max', unit: 'ms', better: 'lower' },
    { key: 'anonymousP99Ms', title: 'without passwords: p99', unit: 'ms' },
    { key: 'anonymousMaxMs', title: 'max', unit: 'ms' },
    { key: 'loginsPerSecond', title: 'logins', unit: '/s', better: 'higher' },
    { key: 'slowestLoginMs', title: 'slowest login', unit: 'ms' },
  ],
  openFiles: logins + 200,
  async measure(context) {
    const { port, pid } = await startSecuredNode(context)
    const target = { version: context.target.version, port, pid }
    const anonymous = await scoped(context, scope => stormDuringFlow(scope, target))
    const { flow, storm } = await scoped(context, scope => stormDuringFlow(scope, { ...target, users }))
    const fault = flowFault(pairs, anonymous.flow) ?? flowFault(pairs, flow)
    return {
      metrics: {
        p99Ms: flow.latency.p99Ms,
        maxMs: flow.latency.maxMs,
        anonymousP99Ms: anonymous.flow.latency.p99Ms,
        anonymousMaxMs: anonymous.flow.latency.maxMs,
        ...storm,
      },
      latencyCurve: flow.latency.curve,
      fault,
    }
  },
}

/** Measures a message flow for exactly as long as a connect storm lasts. */
export async function stormDuringFlow(context: RunContext, target: RunContext['target'], clients = logins) {
  const { load, timing } = context
  const other = startLoad(context)
  await load.call('flow-start', { ...pairs, ratePerSecond: loginRate }, target, timing.warmupMs)
  const storm = await other.call('connect-at-once', clients, target)
  return { flow: await load.call('flow-stop'), storm }
}

export const accessScenarios: readonly Scenario[] = [
  aclFlow('rules-one-to-one', 'ACL, one to one', '10 publishers, each to a subscriber of its own', pairs),
  aclFlow('rules-fan-out', 'ACL, fan-out 1 → 1000', '1 publisher to 1000 subscribers', {
    ...pairs,
    shape: 'fan-out',
    publishers: 1,
    subscribers: 1000,
    window: 128,
  }),
  cachedAuthorization,
  loginStorm,
]
