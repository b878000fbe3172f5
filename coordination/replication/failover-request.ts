import { pause } from '../../core/backoff.ts'
import type { NodeId } from '../../core/ids.ts'
import { decodeIncarnation } from '../records/incarnation-record.ts'
import { decodeReplicaRecord, encodeReplicaRecord } from '../records/replica-record.ts'
import { isAtRevision, newNonce, withRetries } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

type FailoverRequestContext = Omit<CoordinationContext, 'nodeId'>

const POLL_MS = 250
const STORE_RETRY_MS = 10_000

/**
 * Asks the replica host to fail over immediately, because this disk may lack the latest acknowledged writes. Resolves as soon as the
 * replica is promoted, there is none to promote, or `waitMaxMs` has passed. Rejects with COORDINATION_UNAVAILABLE.
 */
export async function requestFailover(
  context: FailoverRequestContext,
  { nodeId, disk, waitMaxMs }: { readonly nodeId: NodeId; readonly disk: string; readonly waitMaxMs: number },
): Promise<void> {
  const { clock, logger } = context
  const ask = async (): Promise<NodeId | undefined> =>
    (await withRetries(context, STORE_RETRY_MS, () => askReplicaHost(context, nodeId, disk)))?.replicaHost
  const replicaHost = await ask()
  if (replicaHost === undefined) return
  logger.warn(
    'this disk may lack acknowledged writes that its replica has; recovering from the replica through a failover',
    { event: 'failover.requested', keeper: replicaHost },
  )
  const endMs = clock.now() + waitMaxMs
  while (clock.now() < endMs) {
    await pause(clock, POLL_MS)
    if ((await ask()) === undefined) return
  }
  logger.warn(
    'failover to the replica timed out; starting from the local disk, which may lack the latest writes',
    { event: 'failover.request-timed-out', keeper: replicaHost },
  )
}

/** Tries to record the failover request, and returns the replica host; undefined if this disk has no replica to promote. */
export async function askReplicaHost(
  { store, random, keys }: FailoverRequestContext,
  nodeId: NodeId,
  disk: string,
): Promise<{ readonly replicaHost: NodeId; readonly isRecorded: boolean } | undefined> {
  const { entry } = await store.get(keys.replicaRecord(nodeId))
  const { entry: last } = await store.get(keys.incarnation(nodeId))
  const record = entry && decodeReplicaRecord(entry)
  if (entry === undefined || last === undefined || record?.disks.at(-1) !== disk) return undefined
  // The replica of a retired node is never promoted. The node may have drained just before its machine went down.
  if (decodeIncarnation(last, 1)?.isRetired === true) return undefined
  const replicaHost = record.replicas[0]?.nodeId
  if (replicaHost === undefined) return undefined
  if (record.leftAt === last.modRevision) return { replicaHost, isRecorded: true }
  const value = encodeReplicaRecord({ ...record, nonce: newNonce(random), leftAt: last.modRevision })
  const written = await store.transact({
    compare: [isAtRevision(entry.key, entry.modRevision)],
    success: [{ type: 'put', key: entry.key, value }],
    failure: [],
  })
  return { replicaHost, isRecorded: written.outcome === 'done' && written.result.succeeded }
}
