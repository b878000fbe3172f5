import { votersOf } from './etcd-voters.ts'
import type { NodeConfig } from './schema.ts'
import { thisMachine } from './worker-count.ts'

/** The launcher's heap limit, as a share of the machine's memory. It is set before the configuration is read. */
const LAUNCHER_SHARE = 3 / 4
const ETCD_SHARE_MAX = 1 / 4
/** etcd maps its whole database, so it is given a configured quota, but at least this much. Few clusters approach the default quota. */
const ETCD_BYTES = 2 * 2 ** 30

/**
 * Returns the share of its heap limit that a process of this node may fill. A voter leaves the rest to etcd, unless the operator set the
 * limit.
 */
export function heapShare(
  { node: { id }, coordination: { etcd } }: NodeConfig,
  memoryBytes = thisMachine().memoryBytes,
  nodeOptions = process.env['NODE_OPTIONS'] ?? '',
): number {
  const isOnVoter = votersOf(etcd).some(({ nodeId }) => id === nodeId || id.startsWith(`${nodeId}.w`))
  if (!isOnVoter || /max.(old.space|heap).size/.test(nodeOptions)) return 1
  const etcdShare = Math.min(ETCD_SHARE_MAX, Math.max(ETCD_BYTES, etcd.quotaBytes ?? 0) / memoryBytes)
  return 1 - etcdShare / LAUNCHER_SHARE
}
