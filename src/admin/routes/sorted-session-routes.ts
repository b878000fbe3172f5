import type { NodeControl } from '../../schemas/admin/node-control.ts'
import type { NodeStatusSource } from '../../schemas/admin/node-status.ts'
import { PAGE_SESSIONS_MAX, sessionOps } from '../../schemas/admin/sessions.ts'
import {
  mergeSorted,
  sessionOrder,
  sortedSessionOps,
  type SortedSessionsQuery,
  type SortedSessionsView,
} from '../../schemas/admin/sorted-sessions.ts'
import type { AdminApi } from '../admin-api.ts'
import { refuse } from '../admin-error.ts'
import { adminNodes, type AskMembers } from '../ask-members.ts'
import { failedNodes } from '../cluster-listing.ts'
import { validTarget } from './client-address.ts'

/** Bounds the work that one request causes on a node that cannot sort. */
const UNSORTED_PAGES_MAX = 50

interface Ports {
  readonly source: NodeStatusSource
  readonly control: NodeControl
}

export function addSortedSessionRoutes(api: AdminApi, { source, control }: Ports): void {
  api.serve(sortedSessionOps, {
    here: async query => ({ ...(await control.sortedSessions(validQuery(query))), silent: [], outdated: [] }),
    async list({ node, ...query }, { ask }) {
      const status = source.clusterStatus()
      const isWanted = (nodeId: string): boolean => nodeId === (node ?? nodeId)
      const nodes = adminNodes(status).filter(isWanted)
      const failed = failedNodes(status).filter(isWanted)
      if (nodes.length + failed.length === 0) refuse('BAD_REQUEST', `the cluster has no node ${node}`)
      const { views, silent, outdated } = await ask(sortedSessionOps.here, validQuery(query), nodes)
      views.push(...(await Promise.all(outdated.map(nodeId => fromUnsortedListing(nodeId, query, ask)))))
      for (const { nodeId, sessions } of views) for (const session of sessions) session.nodeId = nodeId
      return {
        ...mergeSorted(views, query),
        silent: [...new Set([...failed, ...silent, ...views.flatMap(view => view.silent)])],
        outdated: views.flatMap(view => view.outdated),
      }
    },
  })
}

/** Reads a release before 0.4.0. The node is reported as outdated if its listing is cut short, or if the order needs drop counts. */
async function fromUnsortedListing(
  nodeId: string,
  { sort, after, afterValue = 0, limit, ...filters }: SortedSessionsQuery,
  ask: AskMembers,
): Promise<SortedSessionsView> {
  const compare = sessionOrder(sort)
  const start = after === undefined ? undefined : { clientId: after, queued: afterValue, dropped: afterValue }
  const page: SortedSessionsView = { nodeId, sessions: [], total: 0, offset: 0, silent: [], outdated: [] }
  let next: string | null | undefined
  for (let left = UNSORTED_PAGES_MAX; left > 0 && next !== null; left--) {
    const { views, silent } = await ask(sessionOps.list, { ...filters, limit: PAGE_SESSIONS_MAX, next }, [
      nodeId,
    ])
    page.silent.push(...silent)
    if (views[0] === undefined) break
    const { sessions } = views[0]
    const later = sessions.filter(session => start === undefined || compare(session, start) > 0)
    page.total += sessions.length
    page.offset += sessions.length - later.length
    page.sessions = [...page.sessions, ...later].sort(compare).slice(0, limit)
    next = views[0].next
  }
  if (next !== null || sort === 'dropped') page.outdated.push(nodeId)
  return page
}

function validQuery(query: SortedSessionsQuery): SortedSessionsQuery {
  const { sort, after, afterValue, address } = query
  if (sort !== 'clientId' && (after === undefined) !== (afterValue === undefined))
    refuse(
      'BAD_REQUEST',
      `give both after and afterValue: the clientId and ${sort} of the previous page's last session`,
    )
  return address === undefined
    ? query
    : { ...query, address: validTarget({ by: 'address', value: address }).value }
}
