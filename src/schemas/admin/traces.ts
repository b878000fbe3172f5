import { z } from 'zod'
import { limits } from '../../../core/limits.ts'
import { operation } from './operation.ts'

const SECONDS_DEFAULT = 10
const COUNT_DEFAULT = 100
const NAME_LENGTH_MAX = 65_535

const attributesSchema = z.record(z.string(), z.union([z.string(), z.number(), z.boolean()]))
const atSchema = z
  .number()
  .describe('Unix time in milliseconds, with its fraction, by the clock of the node.')

const spanSchema = z
  .object({
    traceId: z.string(),
    spanId: z.string(),
    parentSpanId: z.string().nullable(),
    name: z
      .enum(['publish', 'forward', 'receive', 'deliver'])
      .describe(
        'publish: on the node of the publisher. forward: in transit to another node. receive: on that other node. ' +
          'deliver: an outcome for one recipient, in the attribute `grapevine.outcome`: sent, acknowledged, unacknowledged, queued or not-delivered.',
      ),
    nodeId: z.string(),
    startMs: atSchema,
    endMs: atSchema,
    attributes: attributesSchema,
    events: z.array(z.object({ name: z.string(), atMs: atSchema, attributes: attributesSchema })),
    complete: z.boolean().describe('False if the span was still open when the trace ended.'),
  })
  .describe('One step of a message, as an OpenTelemetry span.')

const traceStartedSchema = z
  .object({ nodeId: z.string().describe('The responding node, which collects the spans.'), name: z.string() })
  .describe('The trace has started.')

const tracePageSchema = z
  .object({
    nodeId: z.string(),
    name: z.string(),
    spans: z.array(spanSchema),
    next: z.number().describe('Pass this as `from` to read later spans.'),
    over: z.boolean().describe('True if the trace has ended.'),
    dropped: z.number().describe('Spans left out because there were too many.'),
    unresponsive: z.array(z.string()).optional().describe('Members that the trace did not reach.'),
    outdated: z
      .array(z.string())
      .optional()
      .describe('Members of an older release, which report no outcomes and do not trace a client.'),
  })
  .describe('The spans of a trace.')

const traceRequestSchema = z.strictObject({
  filter: z
    .string()
    .max(NAME_LENGTH_MAX)
    .optional()
    .describe('A topic filter without `$share/<group>/`, or a topic. Required without `clientId`.'),
  clientId: z
    .string()
    .min(1)
    .max(NAME_LENGTH_MAX)
    .optional()
    .describe('Only the messages that this client publishes or should receive.'),
  seconds: z
    .number()
    .min(0.1)
    .max(limits.traceSecondsMax)
    .default(SECONDS_DEFAULT)
    .describe('Duration of the trace.'),
  count: z
    .int()
    .min(1)
    .max(limits.traceCountMax)
    .default(COUNT_DEFAULT)
    .describe('Maximum number of messages traced per node.'),
})

const tracePathSchema = z.strictObject({ name: z.string().max(64) })
const traceQuerySchema = z.strictObject({
  from: z.int().min(0).default(0).describe('Number of spans to skip because they were already read.'),
})

export type TraceSpanView = z.output<typeof spanSchema>
export type TraceStartedView = z.output<typeof traceStartedSchema>
export type TracePageView = z.output<typeof tracePageSchema>

export const traceOps = {
  start: operation('POST /api/v1/traces', {
    summary: 'Start tracing the messages of a filter or a client, on all nodes',
    scope: 'member',
    role: 'viewer',
    body: traceRequestSchema,
    response: traceStartedSchema,
    statuses: [201],
  }),
  read: operation('GET /api/v1/traces/:name', {
    summary: 'Read the spans of a trace that was started on this node',
    scope: 'member',
    params: tracePathSchema,
    query: traceQuerySchema,
    response: tracePageSchema,
  }),
  stop: operation('DELETE /api/v1/traces/:name', {
    summary: 'Stop a trace',
    scope: 'member',
    role: 'viewer',
    params: tracePathSchema,
    response: traceStartedSchema,
  }),
}
