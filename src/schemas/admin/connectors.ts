import { z } from 'zod'
import { REDACTED } from '../../../core/logging/redaction.ts'
import { connectorName } from '../queue-schema.ts'
import { responseSchema } from './common-schemas.ts'
import { operation } from './operation.ts'

const redact = z
  .boolean()
  .optional()
  .describe(
    `Respond with \`${REDACTED}\` for the header values, query values and path tokens of HTTP sinks. Always true for a viewer.`,
  )

const countersShape = {
  messages: z.number().describe('The backlog: messages that the destination has not accepted yet.'),
  bytes: z.number(),
  inflight: z.number().describe('Messages that await the acknowledgement of the destination.'),
  parked: z.number().describe('Rejected messages that the dead-letter queue has not accepted yet.'),
  sent: z.number().describe('This and the following counters restart when a node opens a partition.'),
  failures: z.number().describe('Failed attempts to connect or to send.'),
  rejected: z.number().describe('Messages that the destination rejected permanently.'),
  dropped: z.number().describe('Dropped because the backlog was full.'),
  expired: z.number(),
  imported: z.number().describe('Inbound messages that a bridge published in this cluster.'),
  importsDropped: z.number().describe('Inbound messages that a bridge dropped.'),
}

const statusShape = {
  ...countersShape,
  oldestMs: z
    .number()
    .nullable()
    .describe(
      'Age of the oldest message; null if the backlog is empty. A delay connector counts only the time since a message became due.',
    ),
  lastError: z.object({ text: z.string(), atMs: z.number() }).nullable().describe('Kept after recovery.'),
  isRouted: z.boolean().describe('Whether every node routes matching messages to it.'),
}

const partitionSchema = z.object({
  name: z.string(),
  partition: z.string().optional().describe('Absent if the connector has a single partition.'),
  nodeId: z.string().describe('The owner of the partition.'),
  revision: z.number().describe('The revision that the owner runs.'),
  state: z.enum(['connecting', 'connected', 'failing', 'stopped']),
  ...statusShape,
})

const hereSchema = responseSchema('The partitions of connectors that the responding node owns.', {
  partitions: z.array(partitionSchema),
})

const definitionSchema = z
  .looseObject({ type: z.string() })
  .describe('An entry of `connectors` in the configuration. Secrets are given as file names.')

export const connectorViewSchema = z
  .object({
    name: z.string(),
    id: z.string().optional().describe('Differs from that of any deleted connector of this name.'),
    definition: definitionSchema,
    revision: z.number().describe('Number of updates of the definition.'),
    state: z
      .enum(['unavailable', 'failing', 'stopped', 'connecting', 'connected'])
      .describe(
        'The worst state of its partitions. unavailable: an owner is unreachable, so the totals are incomplete. stopped: the cluster was restored with --trial.',
      ),
    ...statusShape,
    partitions: z.array(partitionSchema).describe('The reachable partitions.'),
  })
  .describe('A connector, with the totals of its partitions.')

const connectorsSchema = responseSchema('Every connector of the cluster.', {
  connectors: z.array(connectorViewSchema),
})

const appliedSchema = z
  .object({ outcome: z.enum(['created', 'updated', 'unchanged']), connector: connectorViewSchema })
  .describe('The definition is stored.')

const testSchema = responseSchema('The result of connecting to the destination.', {
  ok: z.boolean(),
  error: z.string().optional().describe('Why the connection failed.'),
})

const resyncSchema = responseSchema('The retained messages are being sent again.', {
  partitions: z.number().describe('Partitions that have started to resend.'),
  missed: z.number().optional().describe('Partitions that have not; absent if there are none.'),
})

const cancelSchema = z.strictObject({
  filter: z
    .string()
    .describe("A topic or filter, without `$delayed/N/`. A tenant's topics begin with `$tenant/NAME/`."),
})

const cancelledSchema = responseSchema('The matching messages were removed.', {
  cancelled: z.number().describe('Messages that will not be published.'),
})

const deletedSchema = responseSchema('The connector and its backlog were deleted.', { deleted: z.string() })

const applySchema = z.strictObject({
  definition: definitionSchema,
  revision: z.int().min(0).optional().describe('Refuse the update unless the connector has this revision.'),
  id: z
    .string()
    .nullable()
    .optional()
    .describe(
      `Refuse unless the connector has this id; null if it must not exist. With id and revision, \`${REDACTED}\` keeps a stored value.`,
    ),
  redact,
  force: z.boolean().optional().describe('Lower maxBytes even if stored messages will be dropped.'),
})

export type ConnectorPartitionView = z.output<typeof partitionSchema>
export type ConnectorView = z.output<typeof connectorViewSchema>
export type ConnectorsView = z.output<typeof connectorsSchema>
export type AppliedView = z.output<typeof appliedSchema>
export type ConnectorTestView = z.output<typeof testSchema>

export const CONNECTOR_COUNTERS = z.object(countersShape).keyof().options

const params = z.strictObject({ name: connectorName })
/** Long, because the node first queries the other nodes or connects to the destination. */
const timeoutMs = 30_000
const clusterWide = { scope: 'cluster', params, timeoutMs } as const

export const connectorOps = {
  list: operation('GET /api/v1/connectors', {
    summary: 'Connectors of the cluster',
    scope: 'cluster',
    query: z.object({ redact }),
    response: connectorsSchema,
    timeoutMs,
  }),
  here: operation('GET /api/v1/connector-partitions', {
    summary: 'Partitions of connectors on this node',
    scope: 'node',
    merge: views => ({ ...views[0], partitions: views.flatMap(({ partitions }) => partitions) }),
    response: hereSchema,
  }),
  show: operation('GET /api/v1/connectors/:name', {
    summary: 'The definition and status of a connector',
    ...clusterWide,
    response: connectorViewSchema,
  }),
  apply: operation('PUT /api/v1/connectors/:name', {
    summary:
      'Create a connector, or replace its definition and keep its backlog; responds once every node routes to it',
    ...clusterWide,
    body: applySchema,
    response: appliedSchema,
  }),
  test: operation('POST /api/v1/connectors/:name/test', {
    summary: 'Connect to the destination from this node, without sending a message',
    scope: 'member',
    params,
    body: z.strictObject({
      definition: definitionSchema.optional().describe('Default: the stored definition.'),
      redact,
    }),
    response: testSchema,
    timeoutMs,
  }),
  resync: operation('POST /api/v1/connectors/:name/resync', {
    summary: 'Send the retained messages that match a bridge or link again',
    ...clusterWide,
    response: resyncSchema,
  }),
  resyncHere: operation('POST /api/v1/connectors/:name/resync/here', {
    summary: 'Resync only the partitions that this node or worker owns',
    scope: 'member',
    params,
    response: resyncSchema,
  }),
  cancel: operation('POST /api/v1/connectors/:name/cancel', {
    summary: 'Cancel the delayed messages whose topic matches a filter',
    ...clusterWide,
    body: cancelSchema,
    response: cancelledSchema,
  }),
  cancelHere: operation('POST /api/v1/connectors/:name/cancel/here', {
    summary: 'Cancel delayed messages only if this node or worker owns the connector',
    scope: 'member',
    params,
    body: cancelSchema,
    response: cancelledSchema,
  }),
  delete: operation('DELETE /api/v1/connectors/:name', {
    summary: 'Delete a connector and its backlog',
    scope: 'member',
    params,
    response: deletedSchema,
  }),
}
