import { errorMessage } from '../../core/errors.ts'
import { clusterWarnings } from '../../src/health/cluster-warnings.ts'
import { reportOf } from '../../src/health/health-report.ts'
import { warningOf } from '../../src/health/warning-kinds.ts'
import { healthOps, type HealthView } from '../../src/schemas/admin/health.ts'
import { statusOps } from '../../src/schemas/admin/status.ts'
import type { AdminClient } from './admin-client.ts'

interface Health extends Omit<HealthView, 'nodeId'> {
  /** The reason why the warnings do not cover the connectors. */
  readonly connectorsError?: string
}

/** Returns the cluster's health. If the node cannot provide it, it is computed from that node's own view, without the connectors. */
export async function fetchHealth(client: AdminClient): Promise<Health> {
  const health = await client.call(healthOps.show).catch((error: unknown) => ({ error }))
  if ('warnings' in health) return health
  const { cluster, checks } = await client.call(statusOps.show)
  const warnings = clusterWarnings({ cluster, reports: [reportOf(cluster, checks)], connectors: [] })
  const connectorsError = errorMessage(health.error)
  const message = `${cluster.nodeId}: cannot report the health of the cluster: ${connectorsError}`
  warnings.unshift(warningOf('node-unresponsive', [cluster.nodeId], message))
  return { warnings, nodes: [], connectorsError }
}
