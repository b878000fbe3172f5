/** The responses of the connector routes. */
import { z } from 'zod'
import type { ConnectorStatus } from '../../../core/ports/connectors.ts'
import type { QueueDeclaration, ConnectorDefinition } from '../../../core/ports/queues.ts'
import { partsOf } from '../../../core/queues/queue-partitions.ts'
import { responderSchema } from '../../schemas/admin/common-schemas.ts'

const countersShape = {
  messages: z.number().describe('The backlog: messages that the destination has not accepted yet.'),
  bytes: z.number(),
  inflight: z.number().describe('Messages that await the acknowledgement of the destination.'),
  parked: z.number().describe('Rejected messages that the dead-letter queue has not accepted yet.'),
  sent: z.number().describe('This and the following counters restart when a node opens a partition.'),
  failures: z.number().describe('Failed attempts to connect or to send.'),
  rejected: z.number().describe('Messages that the destination rejected permanently.'),
  dropped: z
    .number()
    .describe('Dropped because the backlog was full, or rejected without a dead-letter queue.'),
  expired: z.number(),
  imported: z.number().describe('Inbound messages that a bridge published in this cluster.'),
  importsDropped: z.number().describe('Inbound messages that a bridge dropped.'),
}

const statusShape = {
  ...countersShape,
  oldestMs: z.number().nullable().describe('Age of the oldest message; null if the backlog is empty.'),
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

export const hereSchema = z
  .object({ nodeId: responderSchema, partitions: z.array(partitionSchema) })
  .describe('The partitions of connectors that the responding node owns.')

export const definitionSchema = z
  .looseObject({ type: z.string() })
  .describe('An entry of `connectors` in the configuration. Secrets are given as file names.')

export const connectorViewSchema = z
  .object({
    name: z.string(),
    definition: definitionSchema,
    revision: z.number().describe('Number of updates of the definition.'),
    state: z
      .enum(['unavailable', 'failing', 'stopped', 'connecting', 'connected'])
      .describe(
        'The worst state of its partitions. unavailable: an owner is unreachable or runs an older release, so the totals are incomplete. stopped: the cluster was restored with --trial.',
      ),
    ...statusShape,
    partitions: z.array(partitionSchema).describe('The reachable partitions.'),
  })
  .describe('A connector, with the totals of its partitions.')

export const connectorsSchema = z
  .object({ nodeId: responderSchema, connectors: z.array(connectorViewSchema) })
  .describe('Every connector of the cluster.')

export const appliedSchema = z
  .object({ outcome: z.enum(['created', 'updated', 'unchanged']), connector: connectorViewSchema })
  .describe('The definition is stored.')

export const testSchema = z
  .object({
    nodeId: responderSchema,
    ok: z.boolean(),
    error: z.string().optional().describe('Why the connection failed.'),
  })
  .describe('The result of connecting to the destination.')

export const resyncSchema = z
  .object({
    nodeId: responderSchema,
    partitions: z.number().describe('Partitions that have started to resend.'),
    missed: z.number().optional().describe('Partitions that have not; absent if there are none.'),
  })
  .describe('The retained messages are being sent again.')

export const deletedSchema = z
  .object({ nodeId: responderSchema, deleted: z.string() })
  .describe('The connector and its backlog were deleted.')

export type ConnectorPartitionView = z.output<typeof partitionSchema>
export type ConnectorsHereView = z.output<typeof hereSchema>
export type ConnectorView = z.output<typeof connectorViewSchema>
export type ConnectorsView = z.output<typeof connectorsSchema>
export type AppliedView = z.output<typeof appliedSchema>
export type ConnectorTestView = z.output<typeof testSchema>
export type ResyncView = z.output<typeof resyncSchema>

export type ConnectorDeclaration = QueueDeclaration & { readonly connector: ConnectorDefinition }

export function isConnector(declaration: QueueDeclaration): declaration is ConnectorDeclaration {
  return declaration.connector !== undefined
}

export function partitionViewOf(status: ConnectorStatus): ConnectorPartitionView {
  const { state, inflight, failures, imported, importsDropped, lastError = null, queue } = status
  const { name, partition, nodeId, revision, isRouted, messages, bytes, parked, dropped, expired } = queue
  return {
    ...{ name, partition, nodeId, revision, state, isRouted, lastError },
    ...{ messages, bytes, inflight, parked, oldestMs: queue.oldestMs ?? null },
    ...{ sent: queue.done, rejected: queue.refused, failures, dropped, expired, imported, importsDropped },
  }
}

export function connectorViewOf(
  declaration: ConnectorDeclaration,
  reported: readonly ConnectorPartitionView[],
): ConnectorView {
  const { name, connector, revision = 0 } = declaration
  const labels = partsOf(declaration).map(({ part }) => part?.label)
  const found = labels.map(label => reported.find(one => one.name === name && one.partition === label))
  const partitions = found.filter(one => one !== undefined)
  const states = found.map(one => one?.state ?? 'unavailable')
  const totals = Object.fromEntries(
    (Object.keys(countersShape) as (keyof typeof countersShape)[]).map(counter => [
      counter,
      partitions.reduce((sum, partition) => sum + partition[counter], 0),
    ]),
  ) as Record<keyof typeof countersShape, number>
  const ages = partitions.flatMap(({ oldestMs }) => oldestMs ?? [])
  const errors = partitions.flatMap(({ lastError }) => lastError ?? []).sort((a, b) => b.atMs - a.atMs)
  return {
    ...{ name, definition: { ...connector }, revision, ...totals, partitions },
    state: connectorViewSchema.shape.state.options.find(state => states.includes(state)) ?? 'unavailable',
    oldestMs: ages.length === 0 ? null : Math.max(...ages),
    lastError: errors[0] ?? null,
    isRouted: found.every(one => one?.isRouted === true && one.revision >= revision),
  }
}
