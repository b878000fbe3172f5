/** Tells a claimant, without a request to the store or to a peer, what has become of the owner that a session's record names. */
import type { IncarnationRef } from '../records/keys.ts'
import type { StoredOwnership } from '../records/session-record.ts'
import { isLeftToJournal } from '../records/will-record.ts'
import { FAILOVER_GRACE_MS } from '../replication/replica-record-watcher.ts'
import type { ClaimPolicy } from './claim-policy.ts'
import type { ContestContext } from './contest-context.ts'
import type { RecordObservation } from './record-observation.ts'

type StatusContext = Pick<ContestContext, 'policy' | 'isLive' | 'liveIncarnation' | 'failureStatusOf'>

/** Returns the live incarnation to ask, if any: the owner, or a later incarnation of its node, which may have the session on disk. */
export function holderOf(
  context: StatusContext,
  { node, incarnation }: StoredOwnership,
  { isOwnerRegistered }: RecordObservation,
): IncarnationRef | undefined {
  if (isOwnerRegistered || context.isLive(node, incarnation)) return { nodeId: node, incarnation }
  const later = context.liveIncarnation(node)
  return later !== undefined && later > incarnation ? { nodeId: node, incarnation: later } : undefined
}

/** Decides whether a claim may give up the session of an owner that is down. */
export function judgeDead(
  context: StatusContext,
  owner: StoredOwnership,
  { deathRecord }: RecordObservation,
): ReturnType<ClaimPolicy['judge']> {
  const status = context.failureStatusOf(owner.node)
  if (status === 'retired') return 'nothing-held'
  return context.policy.judge(owner, deathRecord, status === 'failing-over')
}

/** False if the record, which names another node, is known to have outlived its session. */
export function mayStillExist(
  context: StatusContext,
  owner: StoredOwnership,
  observation: RecordObservation,
): boolean {
  const holder = holderOf(context, owner, observation)
  if (owner.expiry === 0) return holder?.incarnation === owner.incarnation
  if (holder !== undefined || !observation.isOwnerKnown) return true
  return judgeDead(context, owner, observation) !== 'nothing-held'
}

/** True if even a Clean Start must wait for the failed node's replica, which may have the will. A stalled failover ends the wait. */
export function awaitsReplica(
  context: StatusContext,
  owner: StoredOwnership,
  { will, deathRecord }: RecordObservation,
): boolean {
  const isJournaled = owner.expiry > 0 || (will !== undefined && isLeftToJournal(will.value))
  if (!isJournaled || context.failureStatusOf(owner.node) !== 'failing-over') return false
  return context.policy.downForMs(owner, deathRecord) < FAILOVER_GRACE_MS
}
