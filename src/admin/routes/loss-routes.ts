import { limits } from '../../../core/limits.ts'
import { receiverOf, shortened } from '../../../core/losses/loss-text.ts'
import type { LossRecord } from '../../../core/ports/storage/loss-journal.ts'
import {
  lossOps,
  mergeRecords,
  recordViewOf,
  sumRecords,
  type LossesView,
} from '../../schemas/admin/losses.ts'
import type { InputOf } from '../../schemas/admin/operation.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import type { AskMembers } from '../ask-members.ts'

export function addLossRoutes(api: AdminApi, { lossRecords, source }: NodePorts): void {
  api.serve(lossOps, {
    here({ clientId, queue }) {
      const storedId = clientId && shortened(clientId)
      const matches = (record: LossRecord): boolean => {
        if (clientId === undefined && queue === undefined) return true
        const { type, name } = receiverOf(record)
        return (type === 'client' && name === storedId) || (type === 'queue' && name === queue)
      }
      const records = lossRecords.find(matches, limits.listedLossesMax + 1).map(recordViewOf)
      const view = { records, isTruncated: false, completeSinceMs: lossRecords.completeSinceMs ?? null }
      return { ...mergeRecords([view]), unresponsive: [], outdated: [] }
    },
    list: (query, { ask }) => askLosses(ask, source, query),
  })
}

export async function askLosses(
  ask: AskMembers,
  source: NodePorts['source'],
  query: InputOf<typeof lossOps.here>,
): Promise<Omit<LossesView, 'nodeId'>> {
  // Records are on a node's disk, and reach another node only at the end of a failover.
  const { offline = [], members } = source.clusterStatus()
  const absent = [...offline, ...members.filter(({ promotedReplica }) => promotedReplica !== undefined)]
  const { views, unresponsive, outdated } = await ask(lossOps.here, query)
  const missing = new Set([...unresponsive, ...absent.map(({ nodeId }) => nodeId)])
  const { records, ...completeness } = mergeRecords(views)
  return { losses: sumRecords(records), ...completeness, unresponsive: [...missing], outdated }
}
