import type { StatusWarning } from '../../admin/routes/status-routes.ts'
import type { BrokerNode } from '../broker-node.ts'
import type { CrashHistory } from '../crash-history.ts'
import type { CertificateMonitor } from './certificate-monitor.ts'
import type { EtcdMonitor } from './etcd-monitor.ts'
import type { ModeDrift } from './mode-drift.ts'
import type { Startup } from './startup.ts'

const TRIAL =
  'this cluster was restored with --trial, so its connectors and webhooks are stopped; to run them, restore the backup again without --trial'

const SET_ASIDE =
  'has set aside a replica that was newer than the disk its node started from, so acknowledged messages may be missing'

/**
 * Logs the ways in which the node departs from its configuration. Returns a function that lists them, and a crash loop, for
 * `grapevine status`.
 */
export async function watchWarnings(
  { config, components: { worker }, ports: { logger } }: Startup,
  { coordinator }: BrokerNode,
  etcd: EtcdMonitor,
  certificates: CertificateMonitor,
  modeDrift: ModeDrift,
  crashes: CrashHistory,
  isTrial: boolean,
): Promise<() => StatusWarning[]> {
  const crashWarnings = () =>
    crashes
      .findings(worker === undefined ? undefined : config.node.id)
      .map(finding => ({ name: 'crashes', ...finding }))
  // All workers have the same configuration, and the first one responds for the node.
  if (worker !== undefined && worker.workers[0] !== config.node.id) return crashWarnings
  if (isTrial) logger.warn(TRIAL, { event: 'restore.trial' })
  const trial = isTrial ? [{ name: 'trial', detail: TRIAL }] : []
  await certificates.start()
  return () => [
    ...crashWarnings(),
    ...trial,
    ...coordinator.members
      .filter(({ replicasSetAside = 0 }) => replicasSetAside > 0)
      .map(({ nodeId }) => ({
        name: 'replica',
        kind: 'replica-set-aside' as const,
        detail: `${nodeId} ${SET_ASIDE}`,
      })),
    ...etcd
      .warnings()
      .map(detail => ({ name: 'etcd certificate', kind: 'etcd-certificate' as const, detail })),
    ...etcd
      .memberWarnings()
      .map(detail => ({ name: 'etcd member', kind: 'etcd-member-down' as const, detail })),
    ...certificates.warnings().map(warning => ({ ...warning, kind: 'certificate' as const })),
    ...modeDrift.warnings().map(detail => ({ name: 'configuration', detail })),
  ]
}
