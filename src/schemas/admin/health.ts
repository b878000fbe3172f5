import { z } from 'zod'
import { responseSchema, totals } from './common-schemas.ts'
import { operation, type WorkerViews } from './operation.ts'
import { memberSchema } from './status.ts'

const kindSchema = z.string().describe('A stable name, such as node-down. Later versions add kinds.')
const countsShape = { connections: z.number(), sessions: z.number() }

const reportSchema = responseSchema('The problems that one node observes, and its current client counts.', {
  ...countsShape,
  findings: z.array(z.object({ kind: kindSchema, detail: z.string() })),
  replica: memberSchema.shape.replica,
  unresponsive: z
    .array(z.string())
    .optional()
    .describe('Workers that did not respond; absent if all responded.'),
})

const warningSchema = z.object({
  kind: kindSchema,
  severity: z.enum(['critical', 'warning']),
  nodes: z
    .array(z.string())
    .describe('The affected nodes or workers; empty if it concerns no particular one.'),
  connector: z.string().optional().describe('The affected connector.'),
  queues: z.array(z.string()).optional().describe('The affected durable queues.'),
  message: z.string().describe('The condition, for people. Its wording may change.'),
  runbook: z.string().describe('The runbook entry, as a path in the package with an anchor.'),
  alert: z.string().describe('The supplied Prometheus alert for this condition.'),
})

const healthSchema = responseSchema('The health of the whole cluster.', {
  warnings: z.array(warningSchema).describe('Critical ones first; empty if the cluster is healthy.'),
  nodes: z
    .array(z.object({ nodeId: z.string(), ...countsShape }))
    .describe('The current client counts of each node that responded in full.'),
})

export type HealthReport = z.output<typeof reportSchema>
export type HealthWarning = z.output<typeof warningSchema>
export type HealthView = z.output<typeof healthSchema>

export const healthOps = {
  here: operation('GET /api/v1/health/here', {
    summary: 'Show the problems that this node observes',
    scope: 'node',
    merge: mergeReports,
    response: reportSchema,
  }),
  show: operation('GET /api/v1/health', {
    summary: 'List the health warnings of the whole cluster',
    scope: 'cluster',
    timeoutMs: 12_000,
    response: healthSchema,
  }),
}

/** Workers share a disk and a network, so each kind of finding is taken from the first worker that has it. */
function mergeReports(views: WorkerViews<HealthReport>): HealthReport {
  const findings: HealthReport['findings'] = []
  for (const view of views)
    findings.push(...view.findings.filter(({ kind }) => !findings.some(known => known.kind === kind)))
  return { ...views[0], ...totals(views, 'connections', 'sessions'), findings }
}
