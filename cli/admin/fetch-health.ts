import { clusterWarnings } from '../../src/health/cluster-warnings.ts'
import { reportOf } from '../../src/health/health-report.ts'
import { connectorOps } from '../../src/schemas/admin/connectors.ts'
import { healthOps, type HealthView } from '../../src/schemas/admin/health.ts'
import { statusOps } from '../../src/schemas/admin/status.ts'
import { UnknownRouteError, type AdminClient } from './admin-client.ts'

/** Returns the cluster's health. If the node cannot provide it, like releases up to 0.4.0, it is computed from that node's own view. */
export async function fetchHealth(client: AdminClient): Promise<Omit<HealthView, 'nodeId'>> {
  try {
    return await client.call(healthOps.show)
  } catch (error) {
    const { cluster, checks } = await client.call(statusOps.show)
    const isOlder = error instanceof UnknownRouteError
    const list = isOlder ? await client.call(connectorOps.list).catch(() => undefined) : undefined
    const warnings = clusterWarnings({
      cluster,
      reports: [reportOf(cluster, checks)],
      silent: isOlder ? [] : [cluster.nodeId],
      connectors: list?.connectors ?? [],
    })
    return { warnings, nodes: [] }
  }
}
