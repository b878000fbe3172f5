/** Keep this module's imports light: it runs before the broker's modules are loaded, which can take longer than a failover waits. */
import { randomUUID } from 'node:crypto'
import { access } from 'node:fs/promises'
import { join } from 'node:path'
import { readEtcdAccess } from '../../../coordination/etcd/etcd-access.ts'
import { putIfAbsent } from '../../../coordination/etcd/put-if-absent.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { encodeRestartNotice } from '../../../coordination/replication/restart-notice.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { lastJoinedName } from '../data-dir.ts'
import { isTrialDirectory } from './trial.ts'

/** The early notice lasts at most this many lease TTLs; on a busy machine, startup can take several. */
const LEASES = 5
/** Marks the restart notices that this process creates. */
export const PROCESS_ID = randomUUID()

/**
 * Postpones the failover of a node that is about to restart, to give the node time to write its own restart notice (PROTOCOL 16.10). An
 * existing notice is neither changed nor extended, so that a crash loop still ends in a failover. Never rejects.
 */
export async function writeEarlyRestartNotice(config: NodeConfig): Promise<void> {
  const { etcd, leaseTtlMs } = config.coordination
  try {
    const nodeId = await noticeOwner(config)
    if (nodeId === undefined) return
    await putIfAbsent(etcd.endpoints, await readEtcdAccess(etcd, etcd.endpoints), {
      key: coordinationKeys(config.node.cluster).restarting(nodeId),
      value: encodeRestartNotice(0, PROCESS_ID),
      ttlMs: Math.min(config.sessions.restartGraceMs, LEASES * leaseTtlMs),
    })
  } catch {
    // Ignore the error: startup reports an unusable etcd or data directory later, with the remedy.
  }
}

/** Returns the member id that this node's restart notice names, or undefined if the node has no use for one. Rejects if it has no store. */
export async function noticeOwner({ node, coordination, sessions }: NodeConfig): Promise<NodeId | undefined> {
  if (coordination.store !== 'etcd' || sessions.replicationFactor === 1) return undefined
  // A replacement machine has no store yet, and must not delay the failover that it waits for.
  await access(join(node.dataDir, 'store'))
  // The configured etcd might be that of production, where the same node id is in use.
  return (await isTrialDirectory(node.dataDir)) ? undefined : lastJoinedName(node.dataDir, node.id)
}
