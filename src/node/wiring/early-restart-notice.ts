/** Keep this module's imports light: it runs before the broker's modules are loaded, which can take longer than a failover waits. */
import { randomUUID } from 'node:crypto'
import { access } from 'node:fs/promises'
import { join } from 'node:path'
import { readEtcdAccess } from '../../../coordination/etcd/etcd-access.ts'
import { putIfAbsent } from '../../../coordination/etcd/put-if-absent.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { encodeRestartNotice } from '../../../coordination/replication/restart-notice.ts'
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
export async function writeEarlyRestartNotice({ node, coordination, sessions }: NodeConfig): Promise<void> {
  if (coordination.store !== 'etcd' || sessions.replicationFactor === 1) return
  const { etcd, leaseTtlMs } = coordination
  try {
    // A replacement machine has no store yet, and must not delay the failover that it waits for.
    await access(join(node.dataDir, 'store'))
    // The configured etcd might be that of production, where the same node id is in use.
    if (await isTrialDirectory(node.dataDir)) return
    await putIfAbsent(etcd.endpoints, await readEtcdAccess(etcd, etcd.endpoints), {
      key: coordinationKeys(node.cluster).restarting(await lastJoinedName(node.dataDir, node.id)),
      value: encodeRestartNotice(0, PROCESS_ID),
      ttlMs: Math.min(sessions.restartGraceMs, LEASES * leaseTtlMs),
    })
  } catch {
    // Ignore the error: startup reports an unusable etcd or data directory later, with the remedy.
  }
}
