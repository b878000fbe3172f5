/** Reads and writes the incarnation key and the replica record of a member that is not running. */
import {
  decodeIncarnation,
  encodeIncarnation,
  incarnationAt,
  type StoredIncarnation,
} from '../../coordination/records/incarnation-record.ts'
import {
  decodeReplicaRecord,
  encodeReplicaRecord,
  withDisk,
  type ReplicaRecord,
} from '../../coordination/records/replica-record.ts'
import { restoreFormerMember } from '../../coordination/members/former-members.ts'
import { isAbsent, isAtRevision, newNonce, resultOf } from '../../coordination/store/store-calls.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { CoordinationCompare } from '../../core/ports/coordination-store.ts'
import type { ClusterContext } from './session-records.ts'

/** What the coordination store knows about a member id. */
export interface MemberState {
  readonly member: NodeId
  /** True if a process or a promoted replica is registered under the id. */
  readonly isRunning: boolean
  /** The member's last incarnation record; undefined if the store has no valid one. */
  readonly last: StoredIncarnation | undefined
  readonly replicas: ReplicaRecord | undefined
  /** The host of the member's promoted replica, or else of its first listed replica; undefined if none, or if the member is retired. */
  readonly replicaHost: NodeId | undefined
  /** The store's revision at the time of reading. */
  readonly revision: number
  /** Transaction guards that fail if the member's records have changed since they were read, or if its last incarnation is registered. */
  readonly unchanged: readonly CoordinationCompare[]
}

/** Restores a former member's keys first, so that an import keeps its stale disks fenced. */
export async function readMember(context: ClusterContext, member: NodeId): Promise<MemberState> {
  const { store, keys } = context
  await restoreFormerMember(context, member)
  const [{ entry, revision }, { entry: copies }, { entries: registered }] = await Promise.all([
    store.get(keys.incarnation(member)),
    store.get(keys.replicaRecord(member)),
    store.range(keys.membersOf(member)),
  ])
  const last = entry && decodeIncarnation(entry, 1)
  const replicas = copies && decodeReplicaRecord(copies)
  return {
    member,
    last,
    replicas,
    revision,
    isRunning: registered.length > 0,
    replicaHost:
      last?.isRetired === true ? undefined : (replicas?.promotedReplica ?? replicas?.replicas[0]?.nodeId),
    unchanged: [
      isAtRevision(keys.incarnation(member), entry?.modRevision ?? 0),
      isAtRevision(keys.replicaRecord(member), copies?.modRevision ?? 0),
      isAbsent(keys.member(member, last?.incarnation ?? 0)),
    ],
  }
}

/**
 * Writes the records that the member would have left after running on this data directory, and returns the recorded incarnation.
 * No replica is listed, so none can be promoted over the directory (PROTOCOL 16.2). Rejects with COORDINATION_UNAVAILABLE.
 */
export async function registerDirectory(
  { store, keys, random }: ClusterContext,
  { member, replicas, revision, unchanged }: MemberState,
  { dataDirId, epoch }: { readonly dataDirId: string; readonly epoch: number },
): Promise<Incarnation> {
  const nonce = newNonce(random)
  const [disk = ''] = dataDirId.split('.')
  const { generation = 1, disks = [], promotedReplica } = replicas ?? {}
  // If a replica was promoted, a new generation invalidates it. Otherwise the member's earlier data directories (`disks`) stay valid.
  const validDisks =
    promotedReplica === undefined
      ? { generation, disks: withDisk(disks, disk) }
      : { generation: generation + 1, disks: [disk] }
  const incarnation = incarnationAt(epoch, revision)
  // Importing data implies that the member's earlier processes have exited; `overUpTo` records that (PROTOCOL 3.6).
  const value = encodeIncarnation({ nonce, epoch, incarnation, dataDirId, overUpTo: incarnation })
  const outcome = await store.transact({
    compare: unchanged,
    success: [
      { type: 'put', key: keys.incarnation(member), value },
      {
        type: 'put',
        key: keys.replicaRecord(member),
        value: encodeReplicaRecord({ nonce, epoch, ...validDisks, replicas: [] }),
      },
    ],
    failure: [],
  })
  if (resultOf(outcome).succeeded) return incarnation
  throw new GrapevineError('COORDINATION_UNAVAILABLE', `${member} is starting or failing over`)
}
