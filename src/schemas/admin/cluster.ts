import { z } from 'zod'
import { responderSchema, responseSchema, timeSchema, totals } from './common-schemas.ts'
import { operation, type WorkerViews, type Plain } from './operation.ts'
import { offlineNodesSchema, memberSchema } from './status.ts'

const NODE_ID_LENGTH_MAX = 64

const etcdMemberSchema = z.object({
  nodeId: z.string(),
  url: z.string().describe('The member’s client URL.'),
  state: z.enum(['leader', 'follower', 'learner', 'unreachable', 'no-quorum', 'not-joined', 'other-cluster']),
  memberId: z.string().optional().describe('etcd’s member id, in hexadecimal.'),
  version: z.string().optional(),
  sizeBytes: z.number().optional().describe('Size of the member’s database file.'),
  sizeInUseBytes: z.number().optional().describe('The part of that file that is not free.'),
})

const etcdSchema = z
  .object({
    members: z.array(etcdMemberSchema).describe('Empty unless etcd is managed.'),
    warnings: z.array(z.string()).describe('Problems, each with its remedy.'),
  })
  .describe('The managed etcd as the responding node sees it.')

const nodesSchema = z
  .object({
    cluster: z.string(),
    nodeId: responderSchema,
    nodes: z.array(memberSchema),
    offline: offlineNodesSchema,
  })
  .describe('The members of the cluster as the responding node sees them.')

const nodePathSchema = z.strictObject({
  nodeId: z.string().min(1).max(NODE_ID_LENGTH_MAX).describe('The configured node id.'),
})

const forgetQuerySchema = z.strictObject({
  force: z
    .boolean()
    .default(false)
    .describe('Forget the node even if it has an in-sync replica. Its sessions are then lost.'),
})

const forgottenSchema = responseSchema('The data kept for the offline node has been discarded.', {
  forgotten: z.string().describe('The node that was forgotten.'),
  hadNothing: z
    .boolean()
    .optional()
    .describe(
      'True if nothing was kept for the node: its sessions had migrated, or it was already forgotten.',
    ),
})

const leaderSchema = responseSchema('The leader of the cluster.', {
  leader: z.string().nullable().describe('The leader; null if there is none.'),
  term: z.number().nullable().describe('Increases with every change of leader.'),
  sinceMs: timeSchema
    .nullable()
    .describe('When the responding node learned of this leader, in Unix milliseconds.'),
  previous: z
    .array(z.object({ leader: z.string(), term: z.number(), sinceMs: timeSchema, untilMs: timeSchema }))
    .describe('Earlier terms that the responding node saw, oldest first.'),
  duties: z
    .object({
      bucketsRead: z.number().describe('Buckets of session records read; a full pass has 4096.'),
      sessionsEnded: z.number().describe('Ended sessions of dead nodes whose records were deleted.'),
      willsPublished: z.number().describe('Wills of clients of dead nodes, repeats included.'),
      willsLeftOut: z
        .number()
        .describe('Wills lost because a node of release 0.7.0 or earlier could not store them.'),
      keysDeleted: z.number().describe('Obsolete keys deleted.'),
      compactions: z.number(),
      compactionsFailed: z.number(),
    })
    .describe('Work that the responding node has done as leader since it started.'),
  census: z
    .object({
      sessions: z
        .array(z.object({ nodeId: z.string(), sessions: z.number() }))
        .nullable()
        .describe('Session records per node, live or not; null before the first count.'),
      countedAtMs: timeSchema.nullable().describe('When the records were counted, in Unix milliseconds.'),
      store: z
        .object({
          sizeBytes: z.number().describe('Size on disk, including history.'),
          sizeInUseBytes: z.number(),
          quotaBytes: z
            .number()
            .nullable()
            .describe('Size at which the store rejects writes; null if there is no quota.'),
          alarm: z.string().nullable().describe('Why the store rejects writes; null if it accepts them.'),
          version: z.string(),
        })
        .nullable()
        .describe('Status of the coordination store; null before the first query.'),
      dead: z
        .array(z.object({ nodeId: z.string(), incarnation: z.number(), atMs: timeSchema }))
        .describe('Dead nodes whose sessions, wills or keys still await cleanup, with the time of death.'),
    })
    .nullable()
    .describe('The census of the coordination store; null unless the responding node is the leader.'),
})

/** One member of a managed etcd, or a configured voter that is not a member. */
export type EtcdMemberStatus = Plain<z.output<typeof etcdMemberSchema>>
export type ManagedEtcdStatus = Plain<z.output<typeof etcdSchema>>
export type NodesView = z.output<typeof nodesSchema>
export type LeaderView = z.output<typeof leaderSchema>

export const clusterOps = {
  nodes: operation('GET /api/v1/nodes', {
    summary: 'List the members of the cluster',
    scope: 'member',
    response: nodesSchema,
  }),
  forgetNode: operation('DELETE /api/v1/nodes/:nodeId', {
    summary: 'Discard, on all members, the data kept for a permanently lost node',
    scope: 'member',
    params: nodePathSchema,
    query: forgetQuerySchema,
    response: forgottenSchema,
  }),
  leader: operation('GET /api/v1/leader', {
    summary: 'Show the leader of the cluster',
    scope: 'node',
    merge: mergeLeader,
    response: leaderSchema,
  }),
  etcd: operation('GET /api/v1/etcd', {
    summary: 'List the members of the managed etcd',
    scope: 'member',
    response: etcdSchema,
  }),
}

/** Any worker can be the leader, and only that worker has the census. */
function mergeLeader(views: WorkerViews<LeaderView>): LeaderView {
  const duties = views.map(view => view.duties)
  return {
    ...views[0],
    duties: totals(duties, ...leaderSchema.shape.duties.keyof().options),
    census: views.find(({ census }) => census !== null)?.census ?? null,
  }
}
