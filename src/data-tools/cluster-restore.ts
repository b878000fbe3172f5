/** Restores one node from the directory of a cluster backup, or leaves one out. */
import { readPendingRestores, removePendingRestore } from '../../coordination/members/pending-restores.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { backupInvalid, clusterConflict, configError } from '../../core/errors.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { openBackup } from '../backup/backup-file.ts'
import { nodeFile, readManifest } from '../backup/manifest.ts'
import type { NodeConfig } from '../config/schema.ts'
import { connectEtcd } from '../node/wiring/open-coordination.ts'
import { systemPorts } from '../system/system-ports.ts'
import { restore, type RestoreOptions, type RestoreReport } from './restore.ts'

/** Rejects like `restore`. */
export async function restoreFromDirectory(
  dir: string,
  config: NodeConfig,
  options: RestoreOptions,
): Promise<RestoreReport> {
  const { nodes } = await readManifest(dir)
  const own = nodes.length === 1 ? nodes[0] : nodes.find(({ nodeId }) => nodeId === config.node.id)
  if (own === undefined)
    throw backupInvalid(
      `${dir} has no backup of ${config.node.id}; set node.id to one of ${nodes.map(({ nodeId }) => nodeId).join(', ')}. A new node needs no restore`,
    )
  const file = nodeFile(dir, own.nodeId)
  const backup = await openBackup(file)
  backup.close()
  if (backup.header.node !== own.nodeId || backup.header.takenAtMs !== own.takenAtMs)
    throw backupInvalid(`${file} is not the file that the manifest lists; copy the directory again`)
  return restore(file, config, { ...options, clusterNodes: nodes })
}

/** Lets the cluster start without restoring `nodeId`, and returns the nodes that remain. Throws CLUSTER_CONFLICT unless it is pending. */
export async function skipRestore(nodeId: string, config: NodeConfig, logger: Logger): Promise<string[]> {
  if (config.coordination.store !== 'etcd')
    throw configError("--skip needs coordination.store: etcd; pass a node's configuration with --config")
  const etcd = await connectEtcd(config, systemPorts(logger))
  try {
    const cluster = { store: etcd.coordinationStore, keys: coordinationKeys(config.node.cluster) }
    const pending = (await readPendingRestores(cluster)).map(node => node.nodeId)
    if (pending.includes(nodeId)) return await removePendingRestore(cluster, nodeId)
    throw clusterConflict(
      `the cluster is not waiting for a restore of ${nodeId}; pending nodes: ${pending.join(', ') || 'none'}`,
    )
  } finally {
    await etcd.close()
  }
}
