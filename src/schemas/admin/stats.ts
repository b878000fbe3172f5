import { z } from 'zod'
import { coverageShape, responseSchema } from './common-schemas.ts'
import { operation, type WorkerViews } from './operation.ts'

const statsSchema = responseSchema('Resource use, and the history of message rates and connections.', {
  nodes: z
    .array(
      z.object({
        nodeId: z.string(),
        cpuPercent: z.number().describe('Sum over the workers; 100 is one core.'),
        memoryBytes: z.number().describe('Resident memory, summed over the workers.'),
        eventLoopDelayMs: z.number().describe('The longest delay of any worker.'),
        received: z.number().describe('Messages per second from clients.'),
        sent: z.number().describe('Messages per second to clients.'),
      }),
    )
    .describe('Each node during the last interval.'),
  intervalMs: z.number(),
  history: z
    .object({
      received: z.array(z.number()),
      sent: z.array(z.number()),
      dropped: z.array(z.number()),
      connections: z
        .array(z.number())
        .optional()
        .describe('Absent while a node runs a release before 0.4.0.'),
      propagationMs: z
        .array(z.number().nullable())
        .describe('99th percentile of the subscription propagation time; null if no subscription changed.'),
    })
    .describe('All nodes together, one value per interval, oldest first. Rates are messages per second.'),
  ...coverageShape,
})

const backupSchema = z.object({
  process: z.string().describe('Member id and incarnation.'),
  history: statsSchema.shape.history,
})

const nodeStatsSchema = statsSchema
  .extend({
    backups: z
      .array(backupSchema)
      .optional()
      .describe('The histories that this node keeps for stopped or unreachable members.'),
  })
  .describe('The resource use and history of one node.')

const querySchema = z.object({
  range: z.enum(['10m', '1h', '24h']).default('10m').describe('The length of the history.'),
})

export type HistoryBackup = z.output<typeof backupSchema>
export type StatsView = z.output<typeof statsSchema>

export const statsOps = {
  here: operation('GET /api/v1/stats/here', {
    summary: 'Show the resource use and recent message rates of this node',
    scope: 'node',
    merge: mergeStats,
    query: querySchema,
    response: nodeStatsSchema,
  }),
  show: operation('GET /api/v1/stats', {
    summary: 'Show the resource use and recent message rates of all nodes',
    scope: 'cluster',
    query: querySchema,
    response: statsSchema,
  }),
}

function mergeStats(views: WorkerViews<StatsView>): StatsView {
  const [own] = views
  const workers = views.flatMap(({ nodes }) => nodes)
  const node = {
    nodeId: own.nodeId,
    cpuPercent: sum(workers.map(({ cpuPercent }) => cpuPercent)),
    memoryBytes: sum(workers.map(({ memoryBytes }) => memoryBytes)),
    eventLoopDelayMs: Math.max(...workers.map(({ eventLoopDelayMs }) => eventLoopDelayMs)),
    received: sum(workers.map(({ received }) => received)),
    sent: sum(workers.map(({ sent }) => sent)),
  }
  return { ...own, nodes: [node], history: mergeHistories(views) }
}

/** Merges the histories, aligned at their newest value so that the nodes' clocks and uptimes do not matter. */
export function mergeHistories(views: readonly Pick<StatsView, 'history'>[]): StatsView['history'] {
  const length = Math.max(0, ...views.map(({ history }) => history.received.length))
  const columns = (name: keyof StatsView['history']): number[][] =>
    Array.from({ length }, (_, index) =>
      views.flatMap(({ history }) => history[name]?.at(index - length) ?? []),
    )
  return {
    received: columns('received').map(sum),
    sent: columns('sent').map(sum),
    dropped: columns('dropped').map(sum),
    ...(views.every(({ history }) => history.connections) && {
      connections: columns('connections').map(sum),
    }),
    propagationMs: columns('propagationMs').map(values => (values.length === 0 ? null : Math.max(...values))),
  }
}

function sum(values: readonly number[]): number {
  return Math.round(10 * values.reduce((total, value) => total + value, 0)) / 10
}
