import { access } from 'node:fs/promises'
import { join } from 'node:path'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { RestartNotice } from '../../../coordination/replication/restart-notice.ts'
import { systemErrorCode } from '../../../core/errors.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { BasePorts } from '../../../core/ports/base-ports.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { lastJoinedName } from '../data-dir.ts'
import { PROCESS_ID } from './early-restart-notice.ts'
import { connectEtcd } from './open-coordination.ts'
import { isTrialDirectory } from './trial.ts'

/**
 * Counts a start that failed before the node could write its own restart notice, as when its store cannot be opened. The notice of
 * an earlier stop or start would otherwise postpone the failover for its whole TTL (PROTOCOL 16.10). Never rejects.
 */
export async function countFailedStart(config: NodeConfig, ports: BasePorts, cause: unknown): Promise<void> {
  // The notice may belong to another process, which is healthy.
  if (systemErrorCode(cause) === 'DATA_DIR_LOCKED') return
  await changeNotice(config, ports, (notice, nodeId) => notice.countFailedStart(nodeId))
}

/**
 * Deletes the notice that this process has created for a start that was then refused. It would postpone the failover of a node that is
 * not returning, or of one that runs in another process. Never rejects.
 */
export async function withdrawRefusedStart(
  config: NodeConfig,
  ports: BasePorts,
  cause: unknown,
): Promise<void> {
  const code = systemErrorCode(cause)
  // The caller repeats such a start.
  if (code === 'ETCD_UNREACHABLE' || code === 'COORDINATION_UNAVAILABLE') return
  await changeNotice(config, ports, (notice, nodeId) => notice.withdrawIfCreated(nodeId))
}

async function changeNotice(
  config: NodeConfig,
  ports: BasePorts,
  change: (notice: RestartNotice, nodeId: NodeId) => Promise<void>,
): Promise<void> {
  const { node, coordination, sessions } = config
  if (coordination.store !== 'etcd' || sessions.replicationFactor === 1) return
  try {
    // The configured etcd might be that of production, where the same node id is in use.
    if (await isTrialDirectory(node.dataDir)) return
    // A node without a store has no notice.
    await access(join(node.dataDir, 'store'))
    const nodeId = await lastJoinedName(node.dataDir, node.id)
    const etcd = await connectEtcd(config, ports)
    const context = { ...ports, store: etcd.coordinationStore, keys: coordinationKeys(node.cluster) }
    await change(new RestartNotice(context, sessions.restartGraceMs, PROCESS_ID), nodeId)
    await etcd.close()
  } catch {
    // The caller reports the cause of the failed start, and the notice expires by itself.
  }
}
