/** Combines the paginated listings of all nodes. The combined cursor is `NODE:CURSOR,…` for the nodes that have more pages. */
import type { FastifyReply, FastifyRequest } from 'fastify'
import type { ClusterStatus } from '../../core/ports/operator/node-status.ts'
import { adminNodes } from './ask-cluster.ts'
import { sendError } from './route-schemas.ts'
import type { AdminApi } from './admin-api.ts'

/** The route of one node's listing, and the field of its response that has the items. */
interface NodeListing<Field extends string> {
  readonly path: string
  readonly field: Field
}

type NodePage<Field extends string> = Record<Field, object[]> & { next: string | null; silent?: string[] }

export function sendPageUnknown(reply: FastifyReply): FastifyReply {
  return sendError(reply, 'PAGE_UNKNOWN', 'the page does not exist or was already read; start a new listing')
}

/** Responds with the next page of every node, adding `nodeId` to each item. A node that fails is named on this page and then left out. */
export async function sendClusterPage<Field extends string>(
  api: AdminApi,
  { path, field }: NodeListing<Field>,
  { query, caller }: FastifyRequest,
  reply: FastifyReply,
): Promise<FastifyReply> {
  const { next, limit, all: _, ...filters } = query as Record<string, string>
  const status = api.clusterStatus()
  const nodes = adminNodes(status)
  const cursors = new Map(
    next?.split(',').map(part => part.split(':', 2) as [string, string | undefined]) ??
      nodes.map(node => [node, '']),
  )
  if (next !== undefined && [...cursors.values()].some(cursor => !cursor)) return await sendPageUnknown(reply)
  const share = String(Math.max(1, Math.floor(Number(limit) / nodes.length)))
  const responses = await Promise.all(
    Array.from(cursors, async ([nodeId, cursor]) => {
      const url = `${path}?${new URLSearchParams({ ...filters, limit: share, ...(cursor && { next: cursor }) })}`
      return {
        nodeId,
        response: caller && nodes.includes(nodeId) ? await api.askMember(nodeId, { url, caller }) : undefined,
      }
    }),
  )
  const items: object[] = []
  const unfinished: string[] = []
  const outdated: string[] = []
  const silent = failedNodes(status)
  for (const { nodeId, response } of responses) {
    if (response?.status === 200) {
      const page = JSON.parse(response.body) as NodePage<Field>
      items.push(...page[field].map(item => ({ ...item, nodeId })))
      silent.push(...(page.silent ?? []))
      if (page.next !== null) unfinished.push(`${nodeId}:${page.next}`)
    } else if (response === undefined || response.status >= 500) silent.push(nodeId)
    else if (next === undefined) outdated.push(nodeId)
    else return await sendPageUnknown(reply)
  }
  return await reply.send({
    nodeId: status.nodeId,
    [field]: items,
    next: unfinished.join(',') || null,
    silent,
    outdated,
  })
}

/** Returns the nodes that have sessions but no admin API: those that are offline or failing over. */
function failedNodes({ members, gone = [] }: ClusterStatus): string[] {
  return [...gone, ...members.filter(({ standIn }) => standIn !== undefined)].map(({ nodeId }) => nodeId)
}
