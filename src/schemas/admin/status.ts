import { z } from 'zod'
import { responderSchema, responseSchema, timeSchema, totals } from './common-schemas.ts'
import { mergedMetrics } from './merged-metrics.ts'
import { operation, type WorkerViews } from './operation.ts'

const readinessCheckSchema = z.object({
  name: z.string().describe('Name of the check.'),
  ok: z.boolean(),
  warns: z
    .boolean()
    .optional()
    .describe('True if the node serves clients but is degraded and needs attention.'),
  kind: z
    .string()
    .optional()
    .describe('The kind of health warning, if the check has a problem with a specific one.'),
  detail: z.string().describe('The current state and, if the check fails, the reason.'),
})

const healthSchema = z.object({ status: z.literal('ok') }).describe('The process is alive.')

const readinessSchema = z
  .object({
    ready: z.boolean().describe('Whether clients may connect.'),
    checks: z.array(readinessCheckSchema),
  })
  .describe('Whether the node is ready, and which checks fail.')

const replicaSchema = z.object({
  at: z
    .string()
    .nullable()
    .describe('The current or designated replica host; null if no member on another machine is available.'),
  hosts: z
    .array(z.string())
    .readonly()
    .optional()
    .describe('All replica hosts, if the node or its workers use several.'),
  replicas: z
    .array(z.object({ at: z.string().nullable(), behindSinceMs: z.number().nullable() }))
    .readonly()
    .optional()
    .describe(
      'With a replication factor of 3: the host and lag of each replica, for the least replicated worker. The other fields then report lag only if no replica is in sync.',
    ),
  behindSinceMs: z
    .number()
    .nullable()
    .describe(
      'Since when the replica has been lagging or missing, in Unix milliseconds; null while it is in sync.',
    ),
  isAwaited: z
    .boolean()
    .optional()
    .describe('Whether acknowledgements wait for the replica to catch up (sessions.inSyncReplicasMin).'),
})

const offlineNodeSchema = z.object({
  nodeId: z.string(),
  replicaHost: z.string().nullable().describe('The host of its in-sync replica; null if there is none.'),
  isWorker: z
    .boolean()
    .optional()
    .describe('True for a worker that is down while other workers of its node are members.'),
  isReplicaAvailable: z
    .boolean()
    .describe(
      'Whether the replica host is a member, so that failover begins unless the node returns promptly.',
    ),
})

export const memberSchema = z.object({
  nodeId: z.string(),
  incarnation: z.number().describe('Identifies one run of the node; increases with every start.'),
  state: z.enum(['joining', 'ready', 'draining']),
  isPending: z
    .boolean()
    .optional()
    .describe(
      'True for a joining node that holds no sessions and has not reached all members, which do not wait for it.',
    ),
  leader: z.boolean(),
  self: z.boolean().describe('Whether this is the responding node.'),
  linkUp: z.boolean().describe('Whether the responding node can exchange frames with it.'),
  interestKnown: z.boolean().describe('Whether the responding node knows all its subscriptions.'),
  filters: z
    .number()
    .describe(
      'Distinct topic filters of its clients. Other members may count those of an ended session for another minute.',
    ),
  version: z.string(),
  mqttAddress: z.string().describe('host:port of its first client listener; empty if it has none.'),
  adminUrl: z.string().describe('Empty if it has no admin port.'),
  adminUrls: z
    .array(z.string())
    .readonly()
    .optional()
    .describe('Set if adminUrl has a wildcard address: the same port at the host of each mesh address.'),
  startedAtMs: timeSchema,
  load: z
    .object({ connections: z.number(), sessions: z.number() })
    .nullable()
    .describe('Connections and sessions as last reported by the member; null before its first report.'),
  suspended: z.boolean().describe('Whether the member is known to be unable to renew its lease.'),
  progress: z.string().optional().describe('How far a joining node has caught up on retained messages.'),
  damage: z
    .string()
    .optional()
    .describe('The damaged records that it has found on its disk since it started.'),
  isDiskStalled: z.boolean().optional().describe('True if `health` reports a disk that completes no writes.'),
  health: z
    .string()
    .nullable()
    .describe(
      'The stalled disk or shortage of disk or memory that the member last reported; null if there is none.',
    ),
  accessDiffers: z.boolean().describe('Whether its users or ACLs differ from those of the responding node.'),
  zone: z.string().optional().describe('Its node.zone, if set.'),
  replica: replicaSchema
    .optional()
    .describe('The state of its replica, as last reported; absent if replication is off.'),
  promotedReplica: z
    .string()
    .optional()
    .describe(
      'Set if this member is the promoted replica of a failed node: the node that hosts it during the failover.',
    ),
})

/** The `offline` field of a response: the offline nodes or workers for whose sessions messages are kept. */
export const offlineNodesSchema = z
  .array(offlineNodeSchema)
  .optional()
  .describe('Offline nodes for whose sessions messages are kept.')

const eventSchema = z.object({
  atMs: timeSchema,
  event: z.string(),
  nodeId: z.string(),
  detail: z.string(),
})

const clusterStatusSchema = z
  .object({
    cluster: z.string(),
    nodeId: responderSchema,
    coordination: z.enum(['embedded', 'etcd']),
    suspended: z.boolean().describe('Whether the responding node is unable to renew its lease.'),
    leader: z.string().nullable(),
    members: z.array(memberSchema),
    offline: offlineNodesSchema,
    differingSettings: z
      .array(z.object({ key: z.string(), groups: z.array(z.array(z.string())) }))
      .optional()
      .describe('The configuration keys that should agree and do not, each with the nodes grouped by value.'),
    failedOver: z
      .array(z.string())
      .optional()
      .describe('Nodes that have failed over, and have neither returned nor been forgotten.'),
    local: z
      .object({
        connections: z.number(),
        sessions: z.number(),
        queued: z
          .number()
          .describe(
            'Messages at QoS ≥ 1 for these clients and in this node’s durable queues, those in flight included.',
          ),
        subscriptions: z.number(),
        filters: z.number(),
      })
      .describe('Clients of the responding node.'),
    events: z.array(eventSchema).describe('The latest events of the cluster, oldest first.'),
    unresponsive: z
      .array(z.string())
      .optional()
      .describe(
        'Workers of the responding node that did not respond, and are missing from `local`; absent if all responded.',
      ),
  })
  .describe('The cluster as the responding node sees it.')

const tlsListenerSchema = z.object({
  url: z.string(),
  engine: z.enum(['native', 'node']),
  fallbackReason: z.string().optional().describe('Why the listener cannot use the native TLS engine.'),
})

const nodeStatusSchema = z
  .object({
    ready: z.boolean(),
    checks: z.array(readinessCheckSchema),
    cluster: clusterStatusSchema,
    tlsListeners: z
      .array(tlsListenerSchema)
      .optional()
      .describe('The TLS listeners of the responding node; absent before 0.4.0.'),
  })
  .describe('Readiness and cluster status.')

const callerSchema = responseSchema('The caller.', {
  name: z
    .string()
    .describe(
      'Name of the token: admin.token for the unnamed or generated token, loopback if no token is required. For a JWT, the name in it.',
    ),
  role: z.enum(['viewer', 'operator']).describe('A viewer has read-only access.'),
  subject: z.string().optional().describe('The claim sub, if the caller sent a JWT.'),
})

export type CallerView = z.output<typeof callerSchema>
export type ClusterStatusView = z.output<typeof clusterStatusSchema>
export type NodeStatusView = z.output<typeof nodeStatusSchema>

export const statusOps = {
  health: operation('GET /health', {
    summary: 'Liveness probe',
    scope: 'member',
    role: 'none',
    response: healthSchema,
  }),
  ready: operation('GET /ready', {
    summary: 'Readiness probe; the checks are listed only with a token',
    scope: 'member',
    role: 'none',
    response: readinessSchema,
    statuses: [200, 503],
  }),
  cluster: operation('GET /cluster/status', {
    summary: 'Show the cluster as this node sees it',
    scope: 'node',
    merge: mergeCluster,
    response: clusterStatusSchema,
  }),
  metrics: operation('GET /metrics', {
    summary: 'Metrics in Prometheus text format',
    scope: 'node',
    mergeText: mergedMetrics,
  }),
  show: operation('GET /api/v1/status', {
    summary: 'Show readiness and cluster status',
    scope: 'node',
    merge: mergeStatus,
    response: nodeStatusSchema,
  }),
  whoami: operation('GET /api/v1/whoami', {
    summary: 'Show the name and role of the caller',
    scope: 'member',
    tenant: { names: {}, others: [], response: {} },
    response: callerSchema,
  }),
  openApi: operation('GET /api/v1/openapi.json', { summary: 'Get this OpenAPI document', scope: 'member' }),
}

function mergeCluster(views: WorkerViews<ClusterStatusView>, unresponsive: string[]): ClusterStatusView {
  const locals = views.map(({ local }) => local)
  return {
    ...views[0],
    ...(unresponsive.length > 0 && { unresponsive }),
    suspended: views.some(({ suspended }) => suspended),
    local: totals(locals, 'connections', 'sessions', 'queued', 'subscriptions', 'filters'),
  }
}

function mergeStatus(views: WorkerViews<NodeStatusView>, unresponsive: string[]): NodeStatusView {
  const [own, ...others] = views
  const checks = own.checks.map(check => {
    const failing = views.flatMap(({ checks, cluster }) =>
      checks
        .filter(({ name, ok }) => name === check.name && !ok)
        .map(failed => ({ ...failed, detail: `${cluster.nodeId}: ${failed.detail}` })),
    )
    if (failing[0] !== undefined)
      return { ...failing[0], detail: failing.map(({ detail }) => detail).join('; ') }
    if (check.warns === true) return check
    const alike = views.flatMap(view => view.checks.filter(({ name }) => name === check.name))
    return alike.find(({ warns }) => warns) ?? check
  })
  const cluster = mergeCluster([own.cluster, ...others.map(view => view.cluster)], unresponsive)
  return { ...own, ready: checks.every(({ ok }) => ok), checks, cluster }
}
