import { coordinationKeys } from '../../coordination/records/keys.ts'
import { clusterConflict, configError } from '../../core/errors.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { importSettings, planSettings, readSettings, type SettingsPlan } from '../backup/cluster-settings.ts'
import type { NodeConfig } from '../config/schema.ts'
import { Closers } from '../node/wiring/closers.ts'
import { connectEtcd } from '../node/wiring/open-coordination.ts'
import { systemPorts } from '../system/system-ports.ts'

/**
 * Copies the settings of a stopped cluster to an etcd that the cluster has never used. The nodes write all other records when they start
 * (PROTOCOL 14). Safe to repeat. Throws CONFIG_INVALID or CLUSTER_CONFLICT, or if either etcd is unusable.
 */
export async function copySettings(from: NodeConfig, to: NodeConfig, logger: Logger): Promise<SettingsPlan> {
  const { cluster } = to.node
  if (from.node.cluster !== cluster || [from, to].some(({ coordination }) => coordination.store !== 'etcd'))
    throw configError('both configurations must have coordination.store: etcd, and the same node.cluster')
  const closers = new Closers(logger)
  const connect = async (config: NodeConfig) => {
    const etcd = await connectEtcd(config, systemPorts(logger))
    closers.add(() => etcd.close())
    return etcd.coordinationStore
  }
  try {
    const keys = coordinationKeys(cluster)
    const source = await connect(from)
    const target = await connect(to)
    if ((await source.range(keys.incarnations)).entries.length === 0)
      throw clusterConflict(`the old etcd has no cluster named ${cluster}; check --from`)
    if ((await source.range(keys.members)).entries.length > 0)
      throw clusterConflict(
        'nodes are still registered in the old etcd; stop all of them, or they would form a second cluster',
      )
    if ((await target.range(keys.incarnations)).entries.length > 0)
      throw clusterConflict(`a cluster named ${cluster} has already used the new etcd; use an empty one`)
    const settings = await readSettings(source, keys)
    const plan = await planSettings(target, keys, settings)
    if (plan.hasConflictingDirectory)
      throw clusterConflict('the new etcd has the users of another cluster; use an empty one')
    await importSettings(target, keys, settings)
    return plan
  } finally {
    await closers.closeAll()
  }
}
