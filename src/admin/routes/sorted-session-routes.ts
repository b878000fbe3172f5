import type { NodeControl } from '../../schemas/admin/node-control.ts'
import type { NodeStatusSource } from '../../schemas/admin/node-status.ts'
import {
  mergeSorted,
  sortedSessionOps,
  type SortedSessionsQuery,
} from '../../schemas/admin/sorted-sessions.ts'
import type { AdminApi } from '../admin-api.ts'
import { refuse } from '../admin-error.ts'
import { adminNodes } from '../ask-members.ts'
import { failedNodes } from '../cluster-listing.ts'
import { validTarget } from './client-address.ts'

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
      for (const { nodeId, sessions } of views) for (const session of sessions) session.nodeId = nodeId
      return {
        ...mergeSorted(views, query),
        silent: [...new Set([...failed, ...silent, ...views.flatMap(view => view.silent)])],
        outdated,
      }
    },
  })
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
