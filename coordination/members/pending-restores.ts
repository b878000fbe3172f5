/**
 * The nodes of a cluster backup that have not been restored yet. No node starts while there are any: it would acknowledge messages
 * without storing them for the sessions of those nodes, and create their queue partitions empty (PROTOCOL 14.3).
 */
import { pause } from '../../core/backoff.ts'
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { isAbsent, resultOf } from '../store/store-calls.ts'

type Cluster = Pick<CoordinationContext, 'store' | 'keys'>

export interface PendingRestore {
  readonly nodeId: NodeId
  /** Identifies the node's backup file. */
  readonly takenAtMs: number
}

const POLL_INTERVAL_MS = 1000

/** Does nothing if the store already has an epoch, so that restoring one node never blocks an existing cluster. */
export async function addPendingRestores(
  { store, keys }: Cluster,
  nodes: readonly PendingRestore[],
): Promise<void> {
  const puts = nodes.map(({ nodeId, takenAtMs }) => ({
    type: 'put' as const,
    key: keys.restoring + nodeId,
    value: Buffer.from(String(takenAtMs)),
  }))
  while (puts.length > 0) {
    const success = puts.splice(0, limits.coordinationTransactionOpsMax)
    resultOf(await store.transact({ compare: [isAbsent(keys.epoch)], success, failure: [] }))
  }
}

export async function readPendingRestores({ store, keys }: Cluster): Promise<PendingRestore[]> {
  const { entries } = await store.range(keys.restoring)
  return entries.map(({ key, value }) => ({
    nodeId: key.slice(keys.restoring.length),
    takenAtMs: Number(new TextDecoder().decode(value)),
  }))
}

/** Returns the nodes that remain. */
export async function removePendingRestore(cluster: Cluster, nodeId: NodeId): Promise<NodeId[]> {
  const success = [{ type: 'delete', key: cluster.keys.restoring + nodeId }] as const
  resultOf(await cluster.store.transact({ compare: [], success, failure: [] }))
  return (await readPendingRestores(cluster)).map(pending => pending.nodeId)
}

export async function waitForRestores(context: Omit<CoordinationContext, 'nodeId'>): Promise<void> {
  let loggedCount = 0
  for (;;) {
    const pending = (await readPendingRestores(context)).map(({ nodeId }) => nodeId)
    if (pending.length === 0) return
    if (pending.length !== loggedCount)
      context.logger.warn(
        'the node starts when all nodes are restored; run "grapevine restore DIR" on the pending ones, or continue without one with "grapevine restore DIR --skip NODE"',
        { event: 'restore.incomplete', pending },
      )
    loggedCount = pending.length
    await pause(context.clock, POLL_INTERVAL_MS)
  }
}
