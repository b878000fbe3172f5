import type { FencedView } from '../../src/admin/routes/recovery-routes.ts'
import type { BanAnswer, BanRequest, BansView, ReloadedView } from '../../src/admin/routes/access-routes.ts'
import type {
  DrainRequest,
  DrainStatusView,
  ForgottenView,
  LeaderView,
  NodesView,
  SessionDetailsView,
} from '../../src/admin/routes/control-schemas.ts'
import type { PublishedView } from '../../src/admin/routes/message-schemas.ts'
import type { ExplanationView, HoldersView, RoutesView } from '../../src/schemas/admin/routing-schemas.ts'
import type { ClientHistoryView } from '../../src/admin/routes/history-routes.ts'
import type { NodeStatusView } from '../../src/admin/routes/status-schemas.ts'
import type { TracePageView, TraceStart, TraceStartedView } from '../../src/admin/routes/trace-schemas.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { BanTarget } from '../../core/ports/operator/bans.ts'
import type { AdminClient } from './admin-client.ts'

export function fetchStatus(client: AdminClient): Promise<NodeStatusView> {
  return client.ask({ path: '/api/v1/status', mark: 'cluster' })
}

export function fetchNodes(client: AdminClient): Promise<NodesView> {
  return client.ask({ path: '/api/v1/nodes', mark: 'nodes' })
}

/**
 * Returns a client for every member, including `client` itself. Promoted replicas have no admin API and are skipped.
 */
export async function fetchMemberClients(client: AdminClient): Promise<AdminClient[]> {
  const { nodes } = await fetchNodes(client)
  return nodes
    .filter(({ standIn }) => standIn === undefined)
    .map(({ self, adminUrl }) => (self ? client : client.at(adminUrl)))
}

/** Reloads every member except promoted replicas. Checks each responder's id, since a loopback admin URL may reach the wrong node. */
export async function reloadAll(client: AdminClient): Promise<PromiseSettledResult<ReloadedView>[]> {
  const { nodes } = await fetchNodes(client)
  const reload = async (member: NodesView['nodes'][number]): Promise<ReloadedView> => {
    const reloaded = await reloadFiles(member.self ? client : await reach(client, member))
    if (member.self || reloaded.nodeId === member.nodeId) return reloaded
    throw new GrapevineError(
      'ADMIN_UNREACHABLE',
      `${member.nodeId} was not reloaded, because ${member.adminUrl} leads to ${reloaded.nodeId}; run grapevine reload on its machine`,
    )
  }
  return Promise.allSettled(nodes.filter(({ standIn }) => standIn === undefined).map(reload))
}

export function forgetNode(client: AdminClient, nodeId: string, isForced: boolean): Promise<ForgottenView> {
  const path = `/api/v1/nodes/${encodeURIComponent(nodeId)}${isForced ? '?force=true' : ''}`
  return client.ask({ path, method: 'DELETE', mark: 'forgotten' })
}

export function fenceEarlierProcesses(client: AdminClient): Promise<FencedView> {
  return client.ask({ path: '/api/v1/fence', method: 'POST', mark: 'fenced' })
}

export function reloadFiles(client: AdminClient): Promise<ReloadedView> {
  return client.ask({ path: '/api/v1/reload', method: 'POST', mark: 'disconnected' })
}

export function kick(client: AdminClient, body: BanTarget): Promise<BanAnswer> {
  return client.ask({ path: '/api/v1/kick', method: 'POST', body, mark: 'by' })
}

export function fetchBans(client: AdminClient): Promise<BansView> {
  return client.ask({ path: '/api/v1/bans', mark: 'bans' })
}

export function addBan(client: AdminClient, body: BanRequest): Promise<BanAnswer> {
  return client.ask({ path: '/api/v1/bans', method: 'POST', body, mark: 'by' })
}

export function liftBan(client: AdminClient, { by, value }: BanTarget): Promise<BanAnswer> {
  return client.ask({
    path: `/api/v1/bans?${new URLSearchParams({ by, value })}`,
    method: 'DELETE',
    mark: 'by',
  })
}

export function publish(client: AdminClient, body: object): Promise<PublishedView> {
  return client.ask({ path: '/api/v1/publish', method: 'POST', body, mark: 'accepted' })
}

export function fetchLeader(client: AdminClient): Promise<LeaderView> {
  return client.ask({ path: '/api/v1/leader', mark: 'previous' })
}

export function fetchSession(client: AdminClient, clientId: string): Promise<SessionDetailsView> {
  return client.ask({ path: `/api/v1/session?${new URLSearchParams({ clientId })}`, mark: 'owner' })
}

export function fetchClientHistory(client: AdminClient, clientId: string): Promise<ClientHistoryView> {
  return client.ask({ path: `/api/v1/story?${new URLSearchParams({ clientId })}`, mark: 'silent' })
}

export function fetchDrain(client: AdminClient): Promise<DrainStatusView> {
  return client.ask({ path: '/api/v1/drain', mark: 'state' })
}

export function startDrain(client: AdminClient, body: DrainRequest): Promise<DrainStatusView> {
  return client.ask({ path: '/api/v1/drain', method: 'POST', body, mark: 'state' })
}

export function cancelDrain(client: AdminClient): Promise<DrainStatusView> {
  return client.ask({ path: '/api/v1/drain', method: 'DELETE', mark: 'state' })
}

export function fetchExplanation(
  client: AdminClient,
  question: { readonly topic: string; readonly qos: string; readonly publisher: string },
): Promise<ExplanationView> {
  return client.ask({ path: `/api/v1/explain?${new URLSearchParams(question)}`, mark: 'waitsFor' })
}

/**
 * Fetches a page of the wildcard, shared and queue filters of `node`, or of all nodes if it is undefined. Filters that the responding
 * node knows only through another node's Bloom filter are not listed.
 */
export function fetchRoutes(
  client: AdminClient,
  node: string | undefined,
  offset: number,
  limit: number,
): Promise<RoutesView> {
  const query = new URLSearchParams({ offset: String(offset), limit: String(limit) })
  if (node !== undefined) query.set('node', node)
  return client.ask({ path: `/api/v1/routes?${query}`, mark: 'patterns' })
}

export function fetchHolders(client: AdminClient, filter: string): Promise<HoldersView> {
  return client.ask({ path: `/api/v1/routes/holders?${new URLSearchParams({ filter })}`, mark: 'holders' })
}

export function startTrace(client: AdminClient, body: TraceStart): Promise<TraceStartedView> {
  return client.ask({ path: '/api/v1/traces', method: 'POST', body, mark: 'name' })
}

/** Fetches a trace's spans, skipping the first `from`. */
export function readTrace(client: AdminClient, name: string, from: number): Promise<TracePageView> {
  return client.ask({ path: `/api/v1/traces/${name}?from=${from}`, mark: 'spans' })
}

export function stopTrace(client: AdminClient, name: string): Promise<TraceStartedView> {
  return client.ask({ path: `/api/v1/traces/${name}`, method: 'DELETE', mark: 'name' })
}

/**
 * Returns a client for the named member. Another member is reached through the node of `client` or, if a proxied health check fails, at
 * its own admin URL. Throws NODE_UNKNOWN if the id is not listed or belongs to a promoted replica.
 */
export async function clientOf(client: AdminClient, nodeId: string): Promise<AdminClient> {
  const { nodes, cluster } = await fetchNodes(client)
  const member = nodes.find(node => node.nodeId === nodeId)
  if (member === undefined) {
    const names = nodes.map(node => node.nodeId).join(', ')
    throw new GrapevineError(
      'NODE_UNKNOWN',
      `cluster ${cluster} has no member ${nodeId}; its members are ${names}`,
    )
  }
  if (member.self) return client
  if (member.standIn !== undefined)
    throw new GrapevineError(
      'NODE_UNKNOWN',
      `${nodeId} is down and failing over: its replica was promoted on ${member.standIn}; see grapevine status`,
    )
  return reach(client, member)
}

async function reach(client: AdminClient, member: NodesView['nodes'][number]): Promise<AdminClient> {
  const through = client.viaProxy(member.nodeId)
  const isReachable = await through.ask({ path: '/health', mark: 'status' }).then(
    () => true,
    () => false,
  )
  return isReachable ? through : client.at(member.adminUrl)
}
