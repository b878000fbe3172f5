import { setTimeout as delay } from 'node:timers/promises'
import { z } from 'zod'
import { commonKeys } from '../../connectors/types/common-keys.ts'
import { connectorSchema } from '../../connectors/types/connector-types.ts'
import type { ConnectorControl } from '../../../core/ports/connectors.ts'
import type { QueueControl, ConnectorDefinition } from '../../../core/ports/queues.ts'
import { askCluster } from '../ask-cluster.ts'
import type { Caller } from '../callers.ts'
import { errorBody, sendError } from '../route-schemas.ts'
import {
  appliedSchema,
  connectorsSchema,
  connectorViewOf,
  connectorViewSchema,
  definitionSchema,
  deletedSchema,
  hereSchema,
  isConnector,
  partitionViewOf,
  resyncSchema,
  testSchema,
  type ConnectorDeclaration,
  type ConnectorsHereView,
  type ConnectorView,
  type ResyncView,
} from './connector-views.ts'
import { overflowOf } from './queue-views.ts'
import type { AdminApi } from '../admin-api.ts'

const ROUTED_TIMEOUT_MS = 5000
const POLL_MS = 50
const UNKNOWN = errorBody('CONNECTOR_UNKNOWN', 'there is no connector of that name')
const REFUSALS = {
  conflict: 'CONNECTOR_CONFLICT',
  busy: 'QUEUE_BUSY',
  full: 'QUEUES_MAX',
  unsupported: 'CONNECTORS_UNSUPPORTED',
} as const

const nameSchema = z.strictObject({ name: commonKeys.name })
const applySchema = z.strictObject({
  definition: definitionSchema,
  revision: z.int().min(0).optional().describe('Refuse the update unless the connector has this revision.'),
  force: z.boolean().optional().describe('Lower maxBytes even if stored messages will be dropped.'),
})
const testRequestSchema = z.strictObject({
  definition: definitionSchema.optional().describe('Default: the stored definition.'),
})

export function addConnectorRoutes(api: AdminApi, queues: QueueControl, connectors: ConnectorControl): void {
  const declared = (): ConnectorDeclaration[] => queues.declared().filter(isConnector)
  const find = (name: string): ConnectorDeclaration | undefined => declared().find(one => one.name === name)
  const views = async (caller: Caller | undefined): Promise<ConnectorView[]> => {
    if (declared().length === 0) return []
    const url = '/api/v1/connector-partitions'
    const found = await askCluster<ConnectorsHereView & { silent?: string[] }>(api, url, caller)
    const partitions = found.views.flatMap(view => view.partitions)
    return declared().map(declaration => connectorViewOf(declaration, partitions))
  }
  const viewOf = async (name: string, caller: Caller | undefined): Promise<ConnectorView | undefined> =>
    (await views(caller)).find(view => view.name === name)

  // Reject changes to a connector's backlog queue, which would contradict its definition or remove unsent messages.
  api.server.addHook<{ Params?: { name?: string } }>(
    'preHandler',
    async ({ method, routeOptions: { url = '' }, params }, reply) => {
      if (method === 'GET' || method === 'HEAD' || !url.startsWith('/api/v1/queues/:name')) return
      if (find(params?.name ?? '') === undefined) return
      const message = 'this queue is the backlog of a connector; use grapevine connectors apply or delete'
      await sendError(reply, 'CONNECTOR_CONFLICT', message)
    },
  )
  api.get(
    '/api/v1/connectors',
    'Connectors of the cluster',
    { response: connectorsSchema },
    async ({ caller }) => ({ nodeId: api.nodeId(), connectors: await views(caller) }),
  )
  api.get(
    '/api/v1/connector-partitions',
    'Partitions of connectors on this node',
    { response: hereSchema },
    () => ({ nodeId: api.nodeId(), partitions: connectors.here().map(partitionViewOf) }),
  )
  api.get(
    '/api/v1/connectors/:name',
    'The definition and status of a connector',
    { params: nameSchema, response: connectorViewSchema },
    async ({ params: { name }, caller }, reply) =>
      (await viewOf(name, caller)) ?? reply.code(404).send(UNKNOWN),
  )
  api.put(
    '/api/v1/connectors/:name',
    'Create a connector, or replace its definition and keep its backlog; responds once every node routes to it',
    { params: nameSchema, body: applySchema, response: appliedSchema },
    async ({ params: { name }, body, caller }, reply) => {
      const definition = parseDefinition(name, body.definition)
      if ('error' in definition) return reply.code(400).send(definition)
      const current = find(name)
      const overflow =
        current && body.force !== true && overflowOf(current, definition.maxBytes, await viewOf(name, caller))
      if (typeof overflow === 'string') {
        const advice = 'try again later, or use --force ("force": true) to drop the oldest messages'
        return sendError(reply, 'QUEUE_TOO_LARGE', `${overflow}; ${advice}`)
      }
      const outcome = await connectors.apply(definition, body.revision)
      if (typeof outcome !== 'string') return sendError(reply, REFUSALS[outcome.refusal], outcome.message)
      for (const endMs = performance.now() + ROUTED_TIMEOUT_MS; ; await delay(POLL_MS)) {
        const connector = await viewOf(name, caller)
        if (connector === undefined) return reply.code(404).send(UNKNOWN)
        if (connector.isRouted || performance.now() >= endMs) return { outcome, connector }
      }
    },
  )
  api.post(
    '/api/v1/connectors/:name/test',
    'Connect to the destination from this node, without sending a message',
    { params: nameSchema, body: testRequestSchema, response: testSchema },
    async ({ params: { name }, body }, reply) => {
      const definition = body.definition ? parseDefinition(name, body.definition) : find(name)?.connector
      if (definition === undefined) return reply.code(404).send(UNKNOWN)
      if ('error' in definition) return reply.code(400).send(definition)
      const error = await connectors.test(definition)
      return { nodeId: api.nodeId(), ok: error === undefined, error }
    },
  )
  api.post(
    '/api/v1/connectors/:name/resync',
    'Send the retained messages that match a bridge or link again',
    { params: nameSchema, response: resyncSchema },
    async ({ params: { name }, caller }, reply) => {
      const view = await viewOf(name, caller)
      if (view === undefined || caller === undefined) return reply.code(404).send(UNKNOWN)
      const request = { method: 'POST', url: `/api/v1/connectors/${name}/resync/here`, body: {}, caller }
      const owners = new Set(view.partitions.map(partition => partition.nodeId))
      const responses = await Promise.all(Array.from(owners, owner => api.askMember(owner, request)))
      const counts = responses.map(one =>
        one?.status === 200 ? (JSON.parse(one.body) as ResyncView).partitions : 0,
      )
      const partitions = counts.reduce((sum, count) => sum + count, 0)
      const missed = Math.max(view.partitions.length, find(name)?.partitions ?? 1) - partitions
      return { nodeId: api.nodeId(), partitions, ...(missed > 0 && { missed }) }
    },
  )
  api.post(
    '/api/v1/connectors/:name/resync/here',
    'Resync only the partitions that this node or worker owns',
    { params: nameSchema, response: resyncSchema },
    ({ params: { name } }) => ({ nodeId: api.nodeId(), partitions: connectors.resync(name) }),
  )
  api.delete(
    '/api/v1/connectors/:name',
    'Delete a connector and its backlog',
    { params: nameSchema, response: deletedSchema },
    async ({ params: { name } }, reply) =>
      find(name) !== undefined && (await queues.delete(name))
        ? { nodeId: api.nodeId(), deleted: name }
        : reply.code(404).send(UNKNOWN),
  )
}

/** Returns the parsed definition, or an error body if it is invalid. Errors quote no values, which may be secrets. */
function parseDefinition(
  name: string,
  given: Readonly<Record<string, unknown>>,
): ConnectorDefinition | ReturnType<typeof errorBody> {
  const { data, error } = connectorSchema.safeParse({ name, ...given })
  if (data?.name === name) return data
  const faults = error?.issues.map(({ path, message }) => `${['definition', ...path].join('.')}: ${message}`)
  return errorBody('BAD_REQUEST', faults?.join('; ') ?? 'definition.name differs from the name in the path')
}
