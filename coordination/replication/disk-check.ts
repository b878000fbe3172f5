/**
 * Decides, before a node joins, whether its disk or its replica has the better data, and requests a failover in the second case
 * (PROTOCOL 16.15). Invariant: the result is `unconfirmed` whenever the node goes on to start from a disk that a replica may be ahead of,
 * unless an operator asked for that.
 */
import { pause } from '../../core/backoff.ts'
import type { NamedReplica } from '../../core/ports/replication/in-sync-record.ts'
import { type DiskPosition, isAhead } from '../../core/store-position.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { type EarlierProcessContext, waitForEarlierProcess } from '../members/earlier-process.ts'
import { decodeIncarnation, type StoredIncarnation } from '../records/incarnation-record.ts'
import { decodeReplicaRecord } from '../records/replica-record.ts'
import { decodeEpoch } from '../store/cluster-epoch.ts'
import { withRetries } from '../store/store-calls.ts'
import { requestFailover } from './failover-request.ts'
import { findAvailableName, type NameHistory } from './node-name.ts'
import { queryPositions } from './position-query.ts'

type DiskCheckContext = CoordinationContext & EarlierProcessContext

export interface StartingDisk extends Omit<NameHistory, 'nodeId'> {
  /** Undefined if the node is not replicated. */
  readonly position: DiskPosition | undefined
  /** True after a power failure, or if the store's log ended in an incomplete write. */
  readonly mayLackWrites: boolean
  /** True if the operator wants to start from this disk even if the replica is newer. */
  readonly discardsReplica: boolean
  readonly leaseTtlMs: number
  /** How long to wait for a replica host to respond, and then for it to fail over. */
  readonly waitMaxMs: number
}

/** `settled`: the disk is current, or its data is obsolete and will be discarded. */
type Outcome = 'settled' | 'unconfirmed'
/** `crashed`: unconfirmed, but there is no reason to doubt the disk. */
type Finding = Outcome | 'crashed' | 'replica-ahead' | 'host-awaited'

interface NodeRecords {
  readonly last: StoredIncarnation | undefined
  /** The replicas that can be promoted in place of this disk. */
  readonly replicas: readonly NamedReplica[]
  /** True if a past or pending failover takes the place of this disk. */
  readonly isSuperseded: boolean
}

const RETRY_MS = 500
const STORE_RETRY_MS = 10_000

/** `given.nodeId` is the configured id. Rejects with COORDINATION_UNAVAILABLE, or with NODE_ID_TAKEN on a clone of a running node. */
export async function checkDisk(given: DiskCheckContext, start: StartingDisk): Promise<Outcome> {
  const { clock, logger, nodeId } = given
  const retried = <T>(read: () => Promise<T>): Promise<T> => withRetries(given, STORE_RETRY_MS, read)
  // An old disk does not know the member id that the node took later.
  const { name, isOnDisk } = await retried(() => findAvailableName(given, { ...start, nodeId }))
  // The node was failed over and starts empty. The records of an id that it may take say nothing about this disk.
  if (!isOnDisk && name !== start.lastName) return 'settled'
  const context = { ...given, nodeId: name }
  const { last } = await retried(() => readRecords(context, start.disk))
  // An unreplicated node that restarts in place stays registered while it loads its data.
  const isInPlace = start.position === undefined && last?.lockId === given.lockId
  if (last?.dataDirId?.split('.')[0] === start.disk && !isInPlace)
    await retried(() => waitForEarlierProcess(context, start.leaseTtlMs))
  if (start.discardsReplica) {
    logger.warn('starting from the local disk as requested; newer data in its replicas is discarded', {
      event: 'replica.discarded',
    })
    return 'settled'
  }

  const endMs = clock.now() + start.waitMaxMs
  let finding = await retried(() => examine(context, start))
  if (finding === 'host-awaited')
    logger.warn('this disk may lack acknowledged writes; waiting for a replica host to confirm it', {
      event: 'replica.awaited',
      waitMsMax: start.waitMaxMs,
    })
  while (finding === 'host-awaited' && clock.now() < endMs) {
    await pause(clock, RETRY_MS)
    finding = await retried(() => examine(context, start))
  }
  if (finding === 'settled') return finding
  if (finding === 'replica-ahead') await requestFailover(context, { ...start, nodeId: name })
  // A host that has promoted the replica in the meantime, even without a request, reports it as lost.
  if ((await retried(() => readRecords(context, start.disk))).isSuperseded) return 'settled'
  if (finding === 'crashed')
    logger.info('restarting from the local disk after a crash; no replica is available to compare it with', {
      event: 'replica.unconfirmed',
    })
  else
    logger.warn(
      'no replica has confirmed that this disk is current; starting from it, and a replica that proves to be newer will be set aside',
      { event: 'replica.unconfirmed' },
    )
  return 'unconfirmed'
}

async function examine(context: DiskCheckContext, start: StartingDisk): Promise<Finding> {
  const { store, keys, nodeId, lockId } = context
  const { position, mayLackWrites } = start
  const { last, replicas, isSuperseded } = await readRecords(context, start.disk)
  if (isSuperseded || last?.isRetired === true) return 'settled'
  if (mayLackWrites && replicas.length > 0) return 'replica-ahead'
  if (position === undefined) return 'settled'
  if (last === undefined) return position.incarnation === 0 ? 'settled' : 'unconfirmed'
  // The last incarnation kept no position: it ran an older release, or stands for a restore, which rolls back on purpose.
  if (last.lockId === undefined) return 'settled'
  const hasLastIncarnation = position.incarnation === last.incarnation
  if (hasLastIncarnation && position.isClosed) return 'settled'
  // A clean stop deletes the witness list.
  const hasCrashedHere = async (): Promise<boolean> =>
    hasLastIncarnation &&
    last.lockId === lockId &&
    (await store.get(keys.relies(nodeId, last.incarnation))).entry !== undefined
  if (replicas.length === 0) return !mayLackWrites && (await hasCrashedHere()) ? 'crashed' : 'unconfirmed'

  const reports = await queryPositions(context, replicas)
  const positions = reports.filter(report => typeof report === 'object')
  if (positions.some(replica => isAhead(replica, position))) return 'replica-ahead'
  // Each listed replica has every acknowledged write, so one suffices.
  if (positions.length > 0) return 'settled'
  if (reports.includes('untold')) return 'replica-ahead'
  if (reports.includes('silent')) return 'host-awaited'
  if (!reports.includes('down')) return 'unconfirmed'
  // The crash of a process loses no writes, so nodes that all crashed need not wait for each other.
  return (await hasCrashedHere()) ? 'crashed' : 'host-awaited'
}

async function readRecords({ store, keys, nodeId }: DiskCheckContext, disk: string): Promise<NodeRecords> {
  const [{ entry }, { entry: incarnation }, { entry: epoch }] = await Promise.all([
    store.get(keys.replicaRecord(nodeId)),
    store.get(keys.incarnation(nodeId)),
    store.get(keys.epoch),
  ])
  const record = entry && decodeReplicaRecord(entry)
  const { disks = [], replicas = [], promotedReplica } = record ?? {}
  return {
    last: incarnation && decodeIncarnation(incarnation, 1),
    replicas: disks.at(-1) === disk && record?.epoch === decodeEpoch(epoch) ? replicas : [],
    isSuperseded: !disks.includes(disk) && (promotedReplica !== undefined || replicas.length > 0),
  }
}
