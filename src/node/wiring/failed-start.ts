import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { RestartNotice } from '../../../coordination/replication/restart-notice.ts'
import { systemErrorCode } from '../../../core/errors.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { BasePorts } from '../../../core/ports/base-ports.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { noticeOwner, PROCESS_ID } from './early-restart-notice.ts'
import { connectEtcd } from './open-coordination.ts'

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
  const { node, sessions } = config
  try {
    const nodeId = await noticeOwner(config)
    if (nodeId === undefined) return
    const etcd = await connectEtcd(config, ports)
    const context = { ...ports, store: etcd.coordinationStore, keys: coordinationKeys(node.cluster) }
    await change(new RestartNotice(context, sessions.restartGraceMs, PROCESS_ID), nodeId)
    await etcd.close()
  } catch {
    // The caller reports the cause of the failed start, and the notice expires by itself.
  }
}
