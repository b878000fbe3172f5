import { access } from 'node:fs/promises'
import { join } from 'node:path'
import { CoordinationKeys } from '../../../coordination/records/keys.ts'
import { RestartNotice } from '../../../coordination/replication/restart-notice.ts'
import { systemErrorCode } from '../../../core/errors.ts'
import type { NodeConfig } from '../../config/schema.ts'
import type { BasePorts } from '../broker-ports.ts'
import { lastJoinedName } from '../data-dir.ts'
import { connectEtcd } from './open-coordination.ts'
import { isTrialDirectory } from './trial.ts'

/**
 * Counts a start that failed before the node could write its own restart notice, as when its store cannot be opened. The early notice
 * would otherwise postpone the failover for its whole TTL (PROTOCOL 16.10). Never rejects.
 */
export async function countFailedStart(config: NodeConfig, ports: BasePorts, cause: unknown): Promise<void> {
  const { node, coordination, sessions } = config
  if (coordination.store !== 'etcd' || sessions.replicationFactor === 1) return
  try {
    // In both cases the notice may belong to another process, which is healthy.
    if (systemErrorCode(cause) === 'DATA_DIR_LOCKED' || (await isTrialDirectory(node.dataDir))) return
    // A node without a store has no notice.
    await access(join(node.dataDir, 'store'))
    const nodeId = await lastJoinedName(node.dataDir, node.id)
    const etcd = await connectEtcd(config, ports)
    const context = { ...ports, store: etcd.coordinationStore, keys: new CoordinationKeys(node.cluster) }
    await new RestartNotice(context, sessions.restartGraceMs).countFailedStart(nodeId)
    await etcd.close()
  } catch {
    // The caller reports the cause of the failed start, and the notice expires by itself.
  }
}
