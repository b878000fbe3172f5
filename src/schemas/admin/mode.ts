import { z } from 'zod'
import { coverageShape, responseSchema, timeSchema, totals } from './common-schemas.ts'
import { operation } from './operation.ts'

const modeSchema = z
  .enum(['gossip', 'etcd'])
  .describe('How subscription changes propagate: by gossip, or through the coordination store.')

const modeStatusSchema = responseSchema(
  'The subscription mode of the cluster, and the state of any switch.',
  {
    mode: modeSchema.describe('The mode in force; during a switch, the old one.'),
    epoch: z.number().describe('Increases with every phase of every switch.'),
    switch: z
      .object({
        from: modeSchema,
        to: modeSchema,
        phase: z.enum(['write-both', 'compare', 'cut-over', 'stop-old']),
        startedAtMs: timeSchema,
        phaseAtMs: timeSchema.describe('When the phase began, Unix time in milliseconds.'),
        requestedBy: z.string().describe('The node that received the request.'),
        done: z.array(z.string()).describe('Members that have completed the phase.'),
        members: z.array(z.string()),
      })
      .nullable()
      .describe('The switch in progress, or null.'),
    last: z
      .object({
        epoch: z.number().describe('The epoch in which it ended.'),
        from: modeSchema,
        to: modeSchema,
        outcome: z.enum(['switched', 'aborted']),
        reason: z.string().nullable().describe('Why it was aborted.'),
        startedAtMs: timeSchema,
        endedAtMs: timeSchema,
      })
      .nullable()
      .describe('The last finished switch, or null.'),
    paused: z
      .string()
      .optional()
      .describe(
        'Why the responding member has paused its subscription writes to etcd; absent if it has not.',
      ),
  },
)

const modeAnswerSchema = responseSchema('The switch that was started.', {
  to: modeSchema,
  change: z.boolean().describe('False if the cluster is already in that mode.'),
  epoch: z.number().describe('The switch has ended when `last.epoch` of the status is greater.'),
})

const loadShape = {
  members: z.number().describe('The members that were measured; each worker is one.'),
  windowMs: z
    .number()
    .describe('The period over which subscription changes were counted: a minute, or the shortest uptime.'),
  snapshotBytes: z.number().describe('Space in etcd for the current subscriptions.'),
  historyBytes: z
    .number()
    .describe('Space in etcd for the ten minutes of changes that accumulate until compaction.'),
}

const modeLoadSchema = responseSchema('The load that this node puts on etcd in etcd mode.', {
  ...loadShape,
  writesPerSecond: z.number().describe('Transactions.'),
  logWritesPerSecond: z.number().describe('The transactions that every other member watches.'),
  unresponsive: z.array(z.string()).optional().describe('Workers that did not respond.'),
})

const figureSchema = z.object({ estimate: z.number(), limit: z.number().nullable() })

const modeEstimateSchema = responseSchema(
  'A dry run of a switch. The figures describe etcd mode, whichever mode `to` is.',
  {
    mode: modeSchema.describe('The mode in force.'),
    to: modeSchema,
    fits: z
      .boolean()
      .nullable()
      .describe('Whether etcd can carry mode `to`; null if an incomplete estimate is within the limits.'),
    complete: z.boolean().describe('False if a member or the size of etcd is missing from the estimate.'),
    refusal: z.string().nullable().describe('Why the switch would be refused now, without `force`.'),
    ...loadShape,
    inUseBytes: z.number().nullable().describe('The current size of etcd; null if etcd hides it.'),
    quota: z.object({
      bytes: z.number().nullable().describe('Null if there is no quota, or etcd hides it.'),
      source: z.enum(['reported', 'configured', 'assumed', 'hidden']),
    }),
    sizeBytes: figureSchema.describe(
      'The size of etcd just before a compaction. The limit is 70 % of the quota.',
    ),
    writesPerSecond: figureSchema.describe('Transactions for subscriptions. The limit is a guideline.'),
    watchEventsPerSecond: figureSchema.describe(
      'Events that etcd sends to members. The limit is a guideline.',
    ),
    ...coverageShape,
    down: z.array(z.string()).describe('Nodes that are offline or failing over, whose data is missing.'),
  },
)

export type ModeLoadView = z.output<typeof modeLoadSchema>
export type ModeEstimateView = z.output<typeof modeEstimateSchema>
export type ModeStatusView = z.output<typeof modeStatusSchema>
export type ModeAnswerView = z.output<typeof modeAnswerSchema>

export const modeOps = {
  show: operation('GET /api/v1/mode', {
    summary: 'Show the subscription mode and the progress of a switch',
    scope: 'member',
    response: modeStatusSchema,
  }),
  set: operation('POST /api/v1/mode', {
    summary: 'Start switching the subscription mode of the whole cluster',
    scope: 'cluster',
    body: z.strictObject({
      mode: modeSchema,
      force: z.boolean().optional().describe('Switch to etcd even if the estimated size exceeds its limit.'),
    }),
    response: modeAnswerSchema,
    statuses: [200, 202],
  }),
  // A separate GET route, so that no version can mistake a dry run for a switch.
  estimate: operation('GET /api/v1/mode/estimate', {
    summary: 'Estimate the load of etcd mode on etcd, and check a switch without starting it',
    scope: 'cluster',
    query: z.strictObject({ to: modeSchema.default('etcd') }),
    response: modeEstimateSchema,
  }),
  load: operation('GET /api/v1/mode/estimate/here', {
    summary: 'Estimate the load that this node puts on etcd in etcd mode',
    scope: 'node',
    merge: views => ({ ...views[0], ...totalLoad(views) }),
    response: modeLoadSchema,
  }),
}

export function totalLoad(views: readonly ModeLoadView[]): Omit<ModeLoadView, 'nodeId' | 'unresponsive'> {
  return {
    windowMs: views.length === 0 ? 0 : Math.min(...views.map(({ windowMs }) => windowMs)),
    ...totals(views, 'members', 'snapshotBytes', 'historyBytes', 'writesPerSecond', 'logWritesPerSecond'),
  }
}
