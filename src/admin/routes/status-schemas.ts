import { z } from 'zod'
import type { ClusterStatus, ReadinessCheck } from '../../../core/ports/operator/node-status.ts'
import { responderSchema, timeSchema } from '../../schemas/admin/common-schemas.ts'

const readinessCheckSchema = z.object({
  name: z.string().describe('Name of the check.'),
  ok: z.boolean(),
  warns: z
    .boolean()
    .optional()
    .describe('True if the node serves clients but is degraded and needs attention.'),
  detail: z.string().describe('The current state and, if the check fails, the reason.'),
})

export const healthSchema = z.object({ status: z.literal('ok') }).describe('The process is alive.')

export const readinessSchema = z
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

const goneSchema = z.object({
  nodeId: z.string(),
  copyAt: z.string().nullable().describe('The host of its in-sync replica; null if there is none.'),
  isCopyAtHand: z
    .boolean()
    .describe(
      'Whether the replica host is a member, so that failover begins unless the node returns promptly.',
    ),
})

export const memberSchema = z.object({
  nodeId: z.string(),
  incarnation: z.number().describe('Identifies one run of the node; increases with every start.'),
  state: z.enum(['joining', 'ready', 'draining']),
  leader: z.boolean(),
  self: z.boolean().describe('Whether this is the responding node.'),
  linkUp: z.boolean().describe('Whether the responding node can exchange frames with it.'),
  interestKnown: z.boolean().describe('Whether the responding node knows all its subscriptions.'),
  filters: z.number().describe('Distinct topic filters of its clients.'),
  version: z.string(),
  mqttAddress: z.string().describe('host:port for clients.'),
  adminUrl: z.string(),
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
  health: z
    .string()
    .nullable()
    .describe('The shortage of disk or memory that the member last reported; null if there is none.'),
  accessDiffers: z.boolean().describe('Whether its users or ACLs differ from those of the responding node.'),
  zone: z.string().optional().describe('Its node.zone, if set.'),
  copy: replicaSchema
    .optional()
    .describe('The state of its replica, as last reported; absent if replication is off.'),
  standIn: z
    .string()
    .optional()
    .describe(
      'Set if this member is the promoted replica of a failed node: the node that hosts it during the failover.',
    ),
})

/** The `gone` field of a response: the offline nodes or workers for whose sessions messages are kept. */
export const goneNodesSchema = z
  .array(goneSchema)
  .optional()
  .describe('Offline nodes for whose sessions messages are kept.')

const eventSchema = z.object({
  atMs: timeSchema,
  event: z.string(),
  nodeId: z.string(),
  detail: z.string(),
})

export const clusterStatusSchema = z
  .object({
    cluster: z.string(),
    nodeId: responderSchema,
    coordination: z.enum(['embedded', 'etcd']),
    suspended: z.boolean().describe('Whether the responding node is unable to renew its lease.'),
    leader: z.string().nullable(),
    members: z.array(memberSchema),
    gone: goneNodesSchema,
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
    silent: z
      .array(z.string())
      .optional()
      .describe(
        'Workers of the responding node that did not respond, and are missing from `local`; absent if all responded.',
      ),
  })
  .describe('The cluster as the responding node sees it.')

export const nodeStatusSchema = z
  .object({ ready: z.boolean(), checks: z.array(readinessCheckSchema), cluster: clusterStatusSchema })
  .describe('Readiness and cluster status.')

export const callerSchema = z
  .object({
    nodeId: responderSchema,
    name: z
      .string()
      .describe('Name of the token: admin.token for the unnamed token, loopback if no token is required.'),
    role: z.enum(['viewer', 'operator']).describe('A viewer has read-only access.'),
  })
  .describe('The caller.')

export const errorSchema = z
  .object({ error: z.object({ code: z.string(), message: z.string() }) })
  .describe('An error.')

/** The response of `/api/v1/whoami`. */
export type CallerView = z.output<typeof callerSchema>
export type ReadinessView = z.output<typeof readinessSchema>
export type ClusterStatusView = z.output<typeof clusterStatusSchema>
/** The response of `/api/v1/status`. */
export type NodeStatusView = z.output<typeof nodeStatusSchema>

export function readinessView(checks: readonly ReadinessCheck[]): ReadinessView {
  return { ready: checks.every(check => check.ok), checks: [...checks] }
}

export function clusterStatusView({ gone, ...status }: ClusterStatus): ClusterStatusView {
  return {
    ...status,
    leader: status.leader ?? null,
    members: [...status.members],
    ...(gone === undefined ? {} : { gone: [...gone] }),
    events: [...status.events],
  }
}
