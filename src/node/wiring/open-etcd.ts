import { checkMemberReleases } from '../../../coordination/members/unsupported-members.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { systemErrorCode } from '../../../core/errors.ts'
import { countFailedStart } from './failed-start.ts'
import { connectEtcd, type OpenedCoordination } from './open-coordination.ts'
import type { Startup } from './startup.ts'

/**
 * Connects to etcd and checks the releases of the running members; resolves with undefined if the node uses another store. Call it before
 * the local store is opened, so that a refused node can return to its former release. Throws CLUSTER_TOO_OLD.
 */
export async function openEtcd({
  config,
  components,
  ports,
  closers,
}: Startup): Promise<OpenedCoordination | undefined> {
  if (config.coordination.store !== 'etcd' || components.coordinationStore !== undefined) return undefined
  const etcd = await connectEtcd(config, ports)
  closers.add(() => etcd.close())
  const context = { ...ports, store: etcd.coordinationStore, keys: coordinationKeys(config.node.cluster) }
  try {
    await checkMemberReleases(context, config.coordination.leaseTtlMs)
  } catch (error) {
    if (systemErrorCode(error) === 'CLUSTER_TOO_OLD') await countFailedStart(config, ports, error)
    throw error
  }
  return etcd
}
