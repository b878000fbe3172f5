import { resolve, sep } from 'node:path'
import { LINK_TO_ITSELF } from '../../core/ports/bridges.ts'
import { isQueueFilter } from '../../core/queues/queue-names.ts'
import { templateFault } from '../../core/subscription-template.ts'
import { isDelay, SECOND_DELAY_CONNECTOR } from '../../core/queues/delay-queue.ts'
import { hasWildcard, isSharedFilter } from '../../core/topic.ts'
import { votersOf } from './etcd-voters.ts'
import {
  checkListeners,
  entryFaults,
  givenSources,
  hasClientListener,
  type ConfigFault,
  type ReportFault,
} from './listener-rules.ts'
import type { NodeConfig } from './schema.ts'
import { workerCount } from './worker-count.ts'
import { postgresUrlFault } from '../postgres/postgres-url.ts'
import { parseUserQuery } from '../postgres/user-query.ts'
import { refusedTextFault } from '../rules/pipeline/rule-schema.ts'
import { MANAGED_ETCD_DIR } from '../../core/managed-etcd-dir.ts'

const WORKERS_NODE_ID_LENGTH_MAX = 60

/** In the order in which their faults are listed. */
const CHECKS = [
  checkWorkers,
  checkDedicatedWorker,
  checkLease,
  checkReplication,
  checkExternalEtcd,
  checkManagedEtcd,
  checkListeners,
  checkExposure,
  checkAdminTls,
  checkAdminTokens,
  checkAdminJwt,
  checkWebhooks,
  checkDrain,
  checkOrder,
  checkAccess,
  checkPostgres,
  checkQueues,
  checkAutoSubscribe,
  checkConnectors,
  checkRules,
  checkTokens,
]

/**
 * Checks the rules that involve several keys. Listeners that would refuse every client are reported only if there is no
 * other error. The defaults refuse every client, so this error would otherwise accompany every mistake in a new configuration.
 */
export function crossFieldFaults(config: NodeConfig, hasNoOtherFaults = true): ConfigFault[] {
  const faults: ConfigFault[] = []
  const report: ReportFault = (path, message) => void faults.push({ path, message })
  for (const check of CHECKS) check(config, report)
  if (faults.length > 0 || !hasNoOtherFaults) return faults
  // The hooks may authenticate clients; `loadAccess` checks that once they are imported.
  if (hasClientListener(config)) return config.hooks.file === undefined ? entryFaults(config) : []
  report(
    'mqtt.enabled',
    'is false and there is no other listener, so nobody could connect; set mqtt.tls.port, or add one to mqtt.listeners',
  )
  return faults
}

/** Checks that `node.id` leaves room for the suffix of a worker id (`edge.w1`) within the id length limit. */
function checkWorkers({ node: { id, workers } }: NodeConfig, report: ReportFault): void {
  const lengthMax = WORKERS_NODE_ID_LENGTH_MAX
  if (workers !== 1 && id.length > lengthMax)
    report('node.id', `must be at most ${lengthMax} characters long with node.workers, got "${id}"`)
}

function checkDedicatedWorker({ node, coordination, retained }: NodeConfig, report: ReportFault): void {
  if (!node.dedicatedIndexWorker) return
  const fault = (message: string): void => report('node.dedicatedIndexWorker', message)
  if (workerCount({ node }) === 1) {
    const count = node.workers === 'auto' ? 'auto, which is 1 on this machine' : '1'
    fault(
      `leaves no worker for clients, because node.workers is ${count}; set that to 2 or more, or remove this key`,
    )
  } else if (coordination.store !== 'etcd')
    fault(
      'needs a shared retained index, which only a cluster has; set coordination.store to etcd, or remove this key',
    )
  else if (retained.sharedIndexMessagesMin === 'off')
    fault('needs a shared retained index, but retained.sharedIndexMessagesMin is off; remove one of the two')
}

function checkReplication({ sessions, coordination }: NodeConfig, report: ReportFault): void {
  const { replicationFactor: factor, inSyncReplicasMin = 1 } = sessions
  const path = 'sessions.inSyncReplicasMin'
  if (inSyncReplicasMin > factor)
    report(path, `is greater than sessions.replicationFactor (${factor}); set both to 2, or remove it`)
  else if (inSyncReplicasMin > 1 && coordination.store !== 'etcd')
    report(path, 'requires a replica on another machine; set coordination.store to etcd, or remove it')
}

function checkAutoSubscribe({ mqtt, sessions }: NodeConfig, report: ReportFault): void {
  const { autoSubscribe, subscriptionsMax } = sessions
  const conflictOf = (filter: string, qos: number, index: number): string | undefined => {
    if (autoSubscribe.findIndex(entry => entry.filter === filter) < index) return 'is listed twice'
    if (index === subscriptionsMax) return 'exceeds sessions.subscriptionsMax'
    if (isQueueFilter(filter)) return qos === 0 ? 'names a queue, which needs qos 1 or 2' : undefined
    if (isSharedFilter(filter) && !mqtt.sharedAvailable) return 'needs mqtt.sharedAvailable'
    return hasWildcard(filter) && !mqtt.wildcardAvailable ? 'needs mqtt.wildcardAvailable' : undefined
  }
  for (const [index, { filter, qos }] of autoSubscribe.entries()) {
    const fault = templateFault(filter, mqtt.topicLevelsMax) ?? conflictOf(filter, qos, index)
    if (fault !== undefined) report('sessions.autoSubscribe', `the filter ${JSON.stringify(filter)} ${fault}`)
  }
}

function checkRules({ rules, mqtt }: NodeConfig, report: ReportFault): void {
  for (const [index, rule] of rules.entries()) {
    const fault = refusedTextFault(rule, mqtt)
    if (fault !== undefined) report(`rules.${index}`, fault)
  }
}

function checkQueues({ queues: { declared } }: NodeConfig, report: ReportFault): void {
  for (const [index, { name, deadLetters }] of declared.entries()) {
    const path = `queues.declared.${index}`
    const isSecond = declared.findIndex(queue => queue.name === name) < index
    if (isSecond) report(`${path}.name`, `duplicate queue name ${name}`)
    if (deadLetters === name) report(`${path}.deadLetters`, 'must name another queue')
  }
}

function checkConnectors({ connectors, node, queues }: NodeConfig, report: ReportFault): void {
  const names = new Set(queues.declared.map(({ name }) => name))
  for (const { name, type } of connectors) {
    const fault = (message: string): void => report('connectors', `${name}: ${message}`)
    if (type === 'link' && name === node.cluster) fault(LINK_TO_ITSELF)
    else if (type === 'delay' && name !== connectors.find(isDelay)?.name) fault(SECOND_DELAY_CONNECTOR)
    else if (names.has(name)) fault('another connector or a queue has this name')
    else names.add(name)
  }
}

function checkPostgres({ auth: { directory, postgres } }: NodeConfig, report: ReportFault): void {
  const { url, query, tls } = postgres
  const path = 'auth.postgres.url'
  if ((url === undefined) !== (query === undefined)) return report(path, 'url and query go together')
  if (url === undefined) return
  if (!directory) return report(path, 'needs auth.directory: true, because the directory holds the roles')
  if ((tls?.certFile === undefined) !== (tls?.keyFile === undefined))
    return report('auth.postgres.tls.keyFile', 'certFile and keyFile go together')
  const parsed = parseUserQuery(query ?? '')
  if (typeof parsed === 'string') return report('auth.postgres.query', parsed)
  const message = postgresUrlFault(url, tls !== undefined)
  if (message !== undefined) report(path, message)
}

function checkOrder(config: NodeConfig, report: ReportFault): void {
  const { auth, mqtt } = config
  const path = 'auth.order'
  if (new Set(auth.order).size < auth.order.length) return report(path, 'lists a source twice')
  const given = givenSources(config)
  const asked = [auth.order, ...mqtt.listeners.map(listener => listener.auth.order ?? [])].flat()
  for (const name of ['jwt', 'directory', 'postgres', 'passwordFile', 'http'] as const)
    if (given[name] !== undefined && !asked.includes(name))
      report(
        path,
        `does not list ${name}, so auth.${name} would have no effect; add it, or remove auth.${name}`,
      )
}

function checkTokens({ auth: { jwt } }: NodeConfig, report: ReportFault): void {
  const keys = ['secretFile', 'publicKeyFile', 'jwks'] as const
  const [key, other] = keys.filter(name => jwt[name] !== undefined)
  const path = 'auth.jwt.claims'
  if (other !== undefined) report(`auth.jwt.${other}`, `cannot be combined with ${key}; remove one of them`)
  else if (key === undefined && jwt.claims.length > 0)
    report(path, 'is set, but no key is configured; set secretFile, publicKeyFile or jwks')
  else if (jwt.from === 'username' && jwt.claims.some(claim => claim.includes('%u')))
    report(path, 'has %u, which is unavailable when the user name carries the token (from: username)')
  // A client chooses the value of a placeholder, so one that stands alone would match every audience.
  else if (
    key === 'jwks' &&
    !jwt.claims.some(claim => /^aud=(?!(?:%[cu]|\$\{(?:clientid|username)\})+$)/.test(claim))
  )
    report(
      path,
      'needs aud=<audience> with jwks, or the tokens of other applications would be accepted; if your tokens have no claim aud, write aud= and require iss',
    )
}

function checkDrain({ sessions }: NodeConfig, report: ReportFault): void {
  const path = 'sessions.serverReference'
  if (sessions.serverMoved && sessions.serverReference === undefined)
    report(path, 'is required with serverMoved; set it to the address that clients should use')
}

function checkLease({ coordination }: NodeConfig, report: ReportFault): void {
  const { leaseTtlMs, renewIntervalMs, leaseMarginMs } = coordination
  const needed = renewIntervalMs * 2 + leaseMarginMs
  if (needed >= leaseTtlMs)
    report(
      'coordination.leaseTtlMs',
      `${leaseTtlMs} is too short to survive a failed renewal: it must exceed ` +
        `2 × renewIntervalMs (${renewIntervalMs}) + leaseMarginMs (${leaseMarginMs}) = ${needed}`,
    )
}

function checkExternalEtcd({ coordination: { etcd } }: NodeConfig, report: ReportFault): void {
  if (etcd.managed.voters.length > 0) return
  const add = (key: keyof typeof etcd, message: string): void => report(`coordination.etcd.${key}`, message)
  for (const endpoint of etcd.endpoints) {
    if (/^https?:\/\/[^/?#@]+:\d+\/?$/.test(endpoint)) continue
    add('endpoints', `${endpoint} must consist of scheme, host and port only, like https://etcd-1:2379`)
  }
  const secure = etcd.endpoints.filter(endpoint => endpoint.startsWith('https:')).length
  if (secure > 0 && secure < etcd.endpoints.length) {
    add('endpoints', 'some are http and some https; use the same scheme for all')
  }
  for (const key of ['caFile', 'certFile', 'keyFile'] as const) {
    if (secure === 0 && etcd[key] !== undefined) {
      add(key, 'is set, but the endpoints are http, so traffic would be unencrypted; use https')
    }
  }
  for (const [key, other] of [
    ['certFile', 'keyFile'],
    ['keyFile', 'certFile'],
    ['username', 'passwordFile'],
    ['passwordFile', 'username'],
  ] as const) {
    if (etcd[key] !== undefined && etcd[other] === undefined) add(other, `is required with ${key}`)
  }
}

function checkManagedEtcd({ node, coordination: { store, etcd } }: NodeConfig, report: ReportFault): void {
  if (etcd.managed.voters.length === 0) return
  const add = (key: string, message: string): void => report(`coordination.${key}`, message)
  const voters = votersOf(etcd)
  if (store !== 'etcd') add('store', 'must be etcd with coordination.etcd.managed.voters')
  if (voters.length !== 3 && voters.length !== 5)
    add('etcd.managed.voters', `must list 3 or 5 nodes, got ${voters.length}`)
  const names = voters.flatMap(({ nodeId, clientUrl, peerUrl }) => [nodeId, clientUrl, peerUrl])
  const repeated = names.find((name, index) => names.indexOf(name) < index)
  if (repeated !== undefined)
    add(
      'etcd.managed.voters',
      `${repeated} occurs twice; each voter needs its own node id, client port and peer port`,
    )
  const files = ['caFile', 'certFile', 'keyFile'] as const
  const unset = files.filter(key => etcd[key] === undefined)
  if (unset.length < files.length || !voters.every(({ host }) => isLoopback(host)))
    for (const key of unset)
      add(
        `etcd.${key}`,
        'is required, because a managed etcd uses mTLS; set it, then create the files with grapevine etcd certs DIR',
      )
  for (const key of ['username', 'passwordFile'] as const)
    if (etcd[key] !== undefined) add(`etcd.${key}`, 'a managed etcd has no users; remove it')
  const defaultDir = resolve(node.dataDir, MANAGED_ETCD_DIR)
  const dir = resolve(etcd.managed.dataDir ?? defaultDir)
  if (dir !== defaultDir && (dir + sep).startsWith(resolve(node.dataDir) + sep))
    add('etcd.managed.dataDir', 'must be outside node.dataDir; choose another directory, or remove it')
}

export function hasAdminToken({ admin }: Pick<NodeConfig, 'admin'>): boolean {
  return admin.token !== undefined || admin.operators.length > 0 || admin.viewers.length > 0
}

function checkExposure({ admin }: NodeConfig, report: ReportFault): void {
  if (admin.enabled && !hasAdminToken({ admin }) && !isLoopback(admin.host))
    report(
      'admin.token',
      `admin.host ${admin.host} is reachable from other machines, so a token is required; set admin.token, or set admin.host to 127.0.0.1`,
    )
}

function checkAdminTls({ admin: { enabled, tls } }: NodeConfig, report: ReportFault): void {
  const unset = (['certFile', 'keyFile'] as const).filter(key => tls[key] === undefined)
  if (unset.length === 2) return
  if (!enabled)
    return report('admin.enabled', 'is false, so there is no port for admin.tls; remove one of the two')
  for (const key of unset)
    report(`admin.tls.${key}`, 'is required, because HTTPS needs both certFile and keyFile')
}

function checkAdminJwt({ admin }: NodeConfig, report: ReportFault): void {
  const { jwks, claims, operatorClaims, viewerClaims } = admin.jwt
  const hasRoles = operatorClaims.length + viewerClaims.length > 0
  if (jwks === undefined) {
    if (hasRoles || claims.length > 0)
      report('admin.jwt.jwks', "is required to verify JWTs; set it to the identity provider's jwks_uri")
    return
  }
  if (!hasAdminToken({ admin }))
    report(
      'admin.token',
      'is required with admin.jwt, because a node without admin tokens treats every caller as an operator',
    )
  if (!['iss=', 'aud='].every(prefix => claims.some(claim => claim.startsWith(prefix))))
    report(
      'admin.jwt.claims',
      'needs iss=<issuer> and aud=<client id>, or the JWTs of other applications would be accepted',
    )
  if (!hasRoles)
    report(
      'admin.jwt.operatorClaims',
      'is empty, and so is viewerClaims, so nobody could sign in; add a claim such as groups=ops',
    )
}

function checkWebhooks({ webhooks }: NodeConfig, report: ReportFault): void {
  const names = webhooks.map(({ name }) => name)
  for (const [index, name] of names.entries())
    if (names.indexOf(name) < index) report('webhooks', `${name}: duplicate name`)
}

/** Names and tokens must be unique so that the audit log identifies the caller. Messages never include a token. */
function checkAdminTokens({ admin }: NodeConfig, report: ReportFault): void {
  const names = new Set(['admin.token', 'loopback'])
  const tokens = new Set([admin.token])
  for (const key of ['operators', 'viewers'] as const)
    for (const entry of admin[key]) {
      const name = entry.slice(0, entry.indexOf('='))
      const token = entry.slice(name.length + 1)
      if (names.has(name)) report(`admin.${key}`, `the name ${name} is taken; each token needs a unique name`)
      if (tokens.has(token)) report(`admin.${key}`, `${name} has a duplicate token; each name needs its own`)
      names.add(name)
      tokens.add(token)
    }
}

export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127(\.\d{1,3}){3}$/.test(host)
}

function checkAccess({ auth }: NodeConfig, report: ReportFault): void {
  if (auth.aclFormat !== 'mosquitto' && auth.aclFile === undefined)
    report('auth.aclFormat', 'needs auth.aclFile; set it to the path of acl.conf')
  if (auth.tenants && !auth.directory)
    report('auth.tenants', 'needs auth.directory, which stores the tenants; set both')
}
