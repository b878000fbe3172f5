import type { QueueControl } from '../../../core/ports/queues.ts'
import { keptDeadLetters } from '../../../core/queues/dead-letter-queue.ts'
import { unconsumedQueues } from '../../../core/queues/unconsumed.ts'
import { clusterWarnings } from '../../health/cluster-warnings.ts'
import { healthOps } from '../../schemas/admin/health.ts'
import { queueOps } from '../../schemas/admin/queues.ts'
import type { AdminApi } from '../admin-api.ts'
import type { AskMembers } from '../ask-members.ts'
import { redactedView } from './connector-redaction.ts'
import { surveyConnectors } from './connector-routes.ts'
import { ownReport, type StatusPorts } from './status-routes.ts'

export function addHealthRoutes(api: AdminApi, ports: StatusPorts): void {
  api.serve(healthOps, {
    here: () => ownReport(ports),
    async show(_, { ask }) {
      const [{ views: reports, unresponsive }, connectors, queues, etcd] = await Promise.all([
        // Asks every node over the mesh, which does not need etcd.
        ask(healthOps.here, {}),
        surveyConnectors(ports.queues, ask),
        surveyQueues(ports.queues, ask),
        // This fails only for unusable certificate files, which the node's report names.
        ports.etcdStatus?.().catch(() => undefined),
      ])
      const cluster = ports.source.clusterStatus()
      return {
        warnings: clusterWarnings({
          cluster,
          reports,
          unresponsive,
          etcd,
          connectors: connectors.map(redactedView),
          ...queues,
        }),
        nodes: reports.filter(report => report.unresponsive === undefined),
      }
    },
  })
}

async function surveyQueues(queues: QueueControl, ask: AskMembers) {
  if (queues.declared().every(({ connector }) => connector !== undefined)) return {}
  const partitions = (await ask(queueOps.here, {})).views.flatMap(view => view.queues)
  return {
    unconsumed: [...unconsumedQueues(queues.declared(), partitions)],
    deadLetters: keptDeadLetters(queues.declared(), partitions),
  }
}
