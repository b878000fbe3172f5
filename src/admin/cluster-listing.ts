/** Combines the paginated listings of all nodes. The combined cursor is `NODE:CURSOR,…` for the nodes that have more pages. */
import type { ListingPage } from '../schemas/admin/common-schemas.ts'
import type { ClusterStatus } from '../schemas/admin/node-status.ts'
import type { Fields, Operation, ViewOf } from '../schemas/admin/operation.ts'
import { refuse } from './admin-error.ts'
import { adminNodes, type AskMembers } from './ask-members.ts'

export interface ListingQuery {
  readonly limit?: number
  readonly next?: string | undefined
  readonly all?: boolean | undefined
}

export type Listing = Operation<object, ListingPage & Fields> & { readonly items: string }

export function refusePage(): never {
  refuse('PAGE_UNKNOWN', 'the page does not exist or was already read; start a new listing')
}

/** Returns the query that asks one of `count` nodes or workers for its share of a page. */
export function pageShare(
  { limit = 0, ...query }: ListingQuery,
  count: number,
  next: string | undefined,
): ListingQuery {
  return { ...query, all: undefined, limit: Math.max(1, Math.floor(limit / count)), next }
}

/** Returns the next page of every node, adding `nodeId` to each item. A node that fails is named on this page and then left out. */
export async function clusterPage<Op extends Operation<object, ListingPage>>(
  operation: Op,
  query: ListingQuery,
  status: ClusterStatus,
  ask: AskMembers,
): Promise<ViewOf<Op>> {
  const listing = operation as Operation as Listing
  const nodes = adminNodes(status)
  const isFirst = query.next === undefined
  const cursors = new Map(
    query.next?.split(',').map(part => part.split(':', 2) as [string, string | undefined]),
  )
  if ([...cursors.values()].some(cursor => !cursor)) refusePage()
  const queryOf = (node: string) =>
    nodes.includes(node) ? pageShare(query, nodes.length, cursors.get(node)) : undefined
  const { each } = await ask(listing, queryOf, isFirst ? nodes : cursors.keys())
  const items: object[] = []
  const unfinished: string[] = []
  const outdated: string[] = []
  const unresponsive = failedNodes(status)
  for (const { nodeId, response, view } of each) {
    if (view !== undefined) {
      items.push(...(view[listing.items] as object[]).map(item => ({ ...item, nodeId })))
      unresponsive.push(...(view.unresponsive ?? []))
      if (view.next !== null) unfinished.push(`${nodeId}:${view.next}`)
    } else if (response === undefined || response.status >= 500) unresponsive.push(nodeId)
    else if (isFirst) outdated.push(nodeId)
    else refusePage()
  }
  return { [listing.items]: items, next: unfinished.join(',') || null, unresponsive, outdated }
}

/** Returns the nodes that have sessions but no admin API: those that are offline or failing over. */
export function failedNodes({ members, offline = [] }: ClusterStatus): string[] {
  return [...offline, ...members.filter(({ promotedReplica }) => promotedReplica !== undefined)].map(
    ({ nodeId }) => nodeId,
  )
}
