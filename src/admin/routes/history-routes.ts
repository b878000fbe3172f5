import { z } from 'zod'
import type { ClientHistoryEvent, ClientHistorySource } from '../../../core/ports/operator/client-history.ts'
import { sessionPathSchema } from './control-schemas.ts'
import { askCluster } from '../ask-cluster.ts'
import { responderSchema } from '../../schemas/admin/common-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

const eventSchema = z.object({
  atMs: z.number().describe('Unix time in milliseconds, by the clock of that node.'),
  nodeId: z.string().describe('The node where the event occurred.'),
  event: z
    .enum([
      'connected',
      'disconnected',
      'taken-over',
      'refused',
      'dropping',
      'dropped',
      'limited',
      'session-ended',
    ])
    .describe(
      'taken-over: replaced by a new connection with the same client id. dropping, dropped: start and end of a period in which messages for the client were dropped. limited: the client hit a rate limit.',
    ),
  remote: z.string().nullable().describe('Address and port of the client.'),
  username: z.string().nullable(),
  cause: z
    .string()
    .nullable()
    .describe(
      'Why the connection ended, as in logs and metrics; left means that the client sent DISCONNECT.',
    ),
  detail: z.string().describe('Human-readable explanation.'),
})

const clientHistorySchema = z
  .object({
    nodeId: responderSchema,
    clientId: z.string(),
    events: z.array(eventSchema).describe('Oldest first. Each node keeps only recent events.'),
    silent: z.array(z.string()).describe('Members that did not respond, whose events are missing.'),
  })
  .describe('The recent history of a client.')

export type ClientHistoryView = z.output<typeof clientHistorySchema>

/** Adds the routes for a client's history, on this node and across the cluster. */
export function addHistoryRoutes(api: AdminApi, history: ClientHistorySource): void {
  const here = (clientId: string): ClientHistoryView => {
    const nodeId = api.nodeId()
    const events = history.historyOf(clientId).map(({ atMs, event }) => ({ atMs, nodeId, ...viewOf(event) }))
    return { nodeId, clientId, events, silent: [] }
  }
  const spec = { query: sessionPathSchema, response: clientHistorySchema }
  api.get(
    '/api/v1/history/here',
    'Show the recent history of a client on this node',
    spec,
    ({ query: { clientId } }) => here(clientId),
  )
  api.get(
    '/api/v1/history',
    'Show the recent history of a client on all nodes',
    spec,
    async ({ query: { clientId }, caller }) => {
      // The former path, which members of every release serve.
      const url = `/api/v1/story/here?${new URLSearchParams({ clientId })}`
      const { views, silent, outdated } = await askCluster<ClientHistoryView>(api, url, caller)
      const events = views.flatMap(view => view.events).sort((a, b) => a.atMs - b.atMs)
      return { nodeId: api.nodeId(), clientId, events, silent: [...silent, ...outdated] }
    },
  )
}

const NO_CONNECTION = { remote: null, username: null, cause: null }

function viewOf(
  event: ClientHistoryEvent['event'],
): Omit<ClientHistoryView['events'][number], 'atMs' | 'nodeId'> {
  switch (event.kind) {
    case 'connected': {
      const { remote, username = null, protocolVersion, sessionPresent } = event
      const version = { 3: '3.1', 4: '3.1.1', 5: '5.0' }[protocolVersion] ?? String(protocolVersion)
      const detail = `MQTT ${version}, ${sessionPresent ? 'session resumed' : 'with a new session'}`
      return { event: event.kind, remote, username, cause: null, detail }
    }
    case 'dropping':
    case 'dropped':
    case 'limited':
      return { ...NO_CONNECTION, event: event.kind, detail: event.detail }
    case 'session-ended': {
      const why = {
        connection: 'the connection ended',
        expired: 'the session expired',
        deleted: 'an operator deleted the session',
        anew: 'the client started a new session',
      }
      return { ...NO_CONNECTION, event: event.kind, detail: why[event.why] }
    }
    default: {
      const { kind, remote, username = null, cause, detail, dropped } = event
      const lost = dropped === 0 ? '' : `; ${dropped} messages at QoS 0 had been dropped`
      return { event: kind, remote, username, cause, detail: detail + lost }
    }
  }
}
