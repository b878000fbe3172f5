import { setTimeout as delay } from 'node:timers/promises'
import type { ConnectorStatus } from '../../../core/ports/connectors.ts'
import type { ConnectorDefinition, QueueControl, QueueDeclaration } from '../../../core/ports/queues.ts'
import { redactedText } from '../../../core/logging/inline-values.ts'
import { isDelay } from '../../../core/queues/delay-queue.ts'
import { partsOf } from '../../../core/queues/queue-partitions.ts'
import { topicFilterFault } from '../../../core/topic.ts'
import { configKeys } from '../../config/config-keys.ts'
import { parseQuantity, quantityForms } from '../../config/quantity.ts'
import { connectorSchema } from '../../connectors/types/connector-types.ts'
import { totals } from '../../schemas/admin/common-schemas.ts'
import {
  CONNECTOR_COUNTERS,
  connectorOps,
  connectorViewSchema,
  type ConnectorPartitionView,
  type ConnectorView,
} from '../../schemas/admin/connectors.ts'
import type { Fields } from '../../schemas/admin/operation.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import { checkTopic, refuse, refuseIssues } from '../admin-error.ts'
import type { AskMembers } from '../ask-members.ts'
import { hasPlaceholder, redactedView, withoutResponseBody, withStoredValues } from './connector-redaction.ts'
import { loadedQueues } from './queue-routes.ts'
import { overflowOf } from './queue-views.ts'

const ROUTED_TIMEOUT_MS = 5000
const POLL_MS = 50
const UNKNOWN = ['CONNECTOR_UNKNOWN', 'there is no connector of that name'] as const
const UNAVAILABLE = [
  'CONNECTOR_UNAVAILABLE',
  'the connector is loading its messages, or its owner did not respond; try again in a few seconds',
] as const
const REFUSALS = {
  conflict: 'CONNECTOR_CONFLICT',
  busy: 'QUEUE_BUSY',
  full: 'QUEUES_MAX',
} as const

/** Returns the state of every connector, collected from all nodes. */
export async function surveyConnectors(queues: QueueControl, ask: AskMembers): Promise<ConnectorView[]> {
  if (!queues.declared().some(isConnector)) return []
  const partitions = (await ask(connectorOps.here, {})).views.flatMap(view => view.partitions)
  return queues
    .declared()
    .filter(isConnector)
    .map(declaration => connectorViewOf(declaration, partitions))
}

export function addConnectorRoutes(api: AdminApi, { queues, connectors }: NodePorts): void {
  const declared = (): ConnectorDeclaration[] => loadedQueues(queues).filter(isConnector)
  const find = (name: string): ConnectorDeclaration | undefined => declared().find(one => one.name === name)
  const survey = async (ask: AskMembers) =>
    declared().length === 0 ? [] : await surveyConnectors(queues, ask)
  const viewOf = async (name: string, ask: AskMembers) => (await survey(ask)).find(view => view.name === name)

  api.serve(connectorOps, {
    async list({ redact }, { ask, caller }) {
      const views = await survey(ask)
      return { connectors: redact === true || caller?.role !== 'operator' ? views.map(redactedView) : views }
    },
    here(_, { caller }) {
      const partitions = connectors.here().map(partitionViewOf)
      return { partitions: caller?.role === 'operator' ? partitions : partitions.map(withoutResponseBody) }
    },
    async show({ name }, { ask, caller }) {
      const view = (await viewOf(name, ask)) ?? refuse(...UNKNOWN)
      return caller?.role === 'operator' ? view : redactedView(view)
    },
    async apply({ name, definition: given, revision, id, force, redact }, { ask }) {
      const draft = parseDefinition(name, given)
      const current = find(name)
      // Hidden values come from the cache, so the write must be conditional on the cached version.
      if (hasPlaceholder(draft) && !isVersion(current, id, revision))
        refuse(
          'CONNECTOR_CONFLICT',
          "keeping a hidden value needs the connector's current id and revision; review it and try again",
        )
      const definition = withStoredValues(draft, current?.connector)
      if (current !== undefined && force !== true) {
        const overflow = overflowOf(current, definition.maxBytes, await viewOf(name, ask))
        const advice = 'try again later, or use --force ("force": true) to drop the oldest messages'
        if (overflow !== undefined) refuse('QUEUE_TOO_LARGE', `${overflow}; ${advice}`)
      }
      const outcome = await connectors.apply(definition, revision, id)
      if (typeof outcome !== 'string') refuse(REFUSALS[outcome.refusal], outcome.message)
      for (const endMs = performance.now() + ROUTED_TIMEOUT_MS; ; await delay(POLL_MS)) {
        const connector = (await viewOf(name, ask)) ?? refuse(...UNKNOWN)
        if (connector.isRouted || performance.now() >= endMs)
          return { outcome, connector: redact === true ? redactedView(connector) : connector }
      }
    },
    async test({ name, definition: given, redact }) {
      const definition = given ? parseDefinition(name, given) : (find(name)?.connector ?? refuse(...UNKNOWN))
      const error = await connectors.test(definition)
      if (error === undefined) return { ok: true }
      return { ok: false, error: redact === true ? redactedText(error, definition) : error }
    },
    async resync({ name }, { ask }) {
      const view = (await viewOf(name, ask)) ?? refuse(...UNKNOWN)
      const owners = view.partitions.map(partition => partition.nodeId)
      const { views } = await ask(connectorOps.resyncHere, { name }, owners)
      const { partitions } = totals(views, 'partitions')
      const missed = Math.max(view.partitions.length, find(name)?.partitions ?? 1) - partitions
      return { partitions, ...(missed > 0 && { missed }) }
    },
    resyncHere: ({ name }) => ({ partitions: connectors.resync(name) }),
    async cancel({ name, filter }, { ask }) {
      checkTopic('topic or filter', topicFilterFault(filter, Infinity))
      if (!isDelay((find(name) ?? refuse(...UNKNOWN)).connector))
        refuse('BAD_REQUEST', 'only a connector of type delay has messages that can be cancelled')
      const owners = (await viewOf(name, ask))?.partitions.map(({ nodeId }) => nodeId) ?? []
      const [view] = (await ask(connectorOps.cancelHere, { name, filter }, owners)).views
      return { cancelled: view?.cancelled ?? refuse(...UNAVAILABLE) }
    },
    async cancelHere({ name, filter }) {
      checkTopic('topic or filter', topicFilterFault(filter, Infinity))
      return { cancelled: (await connectors.cancel(name, filter)) ?? refuse(...UNAVAILABLE) }
    },
    delete: async ({ name }) =>
      find(name) !== undefined && (await queues.delete(name)) ? { deleted: name } : refuse(...UNKNOWN),
  })
}

function parseDefinition(name: string, given: Fields): ConnectorDefinition {
  const { data, error } = connectorSchema.safeParse({ name, ...withParsedUnits(given) })
  if (error !== undefined) refuseIssues(error.issues, 'definition')
  if (data.name !== name) refuse('BAD_REQUEST', 'definition.name differs from the name in the path')
  return data
}

/** Converts sizes and durations such as `50GB`, which operators copy from configuration files. */
function withParsedUnits(given: Fields): Fields {
  const parsed = { ...given }
  for (const { path, unit } of configKeys().find(key => key.path === 'connectors')?.items ?? []) {
    const text = given[path]
    if (unit === undefined || typeof text !== 'string') continue
    parsed[path] =
      parseQuantity(text, unit) ??
      refuse('BAD_REQUEST', `definition.${path}: expected ${quantityForms(unit)}`)
  }
  return parsed
}

function isVersion(stored: QueueDeclaration | undefined, id?: string | null, revision?: number): boolean {
  return stored === undefined
    ? typeof id !== 'string'
    : id === stored.id && revision === (stored.revision ?? 0)
}

type ConnectorDeclaration = QueueDeclaration & { readonly connector: ConnectorDefinition }

function isConnector(declaration: QueueDeclaration): declaration is ConnectorDeclaration {
  return declaration.connector !== undefined
}

function partitionViewOf(status: ConnectorStatus): ConnectorPartitionView {
  const { state, inflight, failures, imported, importsDropped, lastError = null, queue } = status
  const { name, partition, nodeId, revision, isRouted, messages, bytes, parked, dropped, expired } = queue
  return {
    name,
    partition,
    nodeId,
    revision,
    state,
    isRouted,
    lastError,
    messages,
    bytes,
    inflight,
    parked,
    oldestMs: queue.oldestMs ?? null,
    sent: queue.done,
    rejected: queue.refused,
    failures,
    dropped,
    expired,
    imported,
    importsDropped,
  }
}

function connectorViewOf(
  declaration: ConnectorDeclaration,
  reported: readonly ConnectorPartitionView[],
): ConnectorView {
  const { name, id, connector, revision = 0 } = declaration
  const labels = partsOf(declaration).map(({ part }) => part?.label)
  const found = labels.map(label => reported.find(one => one.name === name && one.partition === label))
  const partitions = found.filter(one => one !== undefined)
  const states = found.map(one => one?.state ?? 'unavailable')
  const ages = partitions.flatMap(({ oldestMs }) => oldestMs ?? [])
  const errors = partitions.flatMap(({ lastError }) => lastError ?? []).sort((a, b) => b.atMs - a.atMs)
  return {
    name,
    id,
    definition: { ...connector },
    revision,
    ...totals(partitions, ...CONNECTOR_COUNTERS),
    partitions,
    state: connectorViewSchema.shape.state.options.find(state => states.includes(state)) ?? 'unavailable',
    oldestMs: ages.length === 0 ? null : Math.max(...ages),
    lastError: errors[0] ?? null,
    isRouted: found.every(one => one?.isRouted === true && one.revision >= revision),
  }
}
