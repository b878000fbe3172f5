/**
 * Failover: promotes an in-sync replica hosted here when its node has failed.
 *
 * It decides on and records the promotion; the listener starts the promoted replica. Invariant: one transaction checks
 * that the record lists this replica, that the node is unregistered and that no new incarnation is starting. It makes
 * the replica the node's disk and fences the last incarnation. Of two hosts that try at once, one succeeds, and the other's replica stays
 * listed.
 */
import { errorMessage } from '../../core/errors.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import type { HostedReplica, PromotedReplicas } from '../../core/ports/replication/store-replication.ts'
import { isAhead, isStorePosition } from '../../core/store-position.ts'
import { parseRecord } from '../records/json-record.ts'
import { type ReplicaRecord, decodeReplicaRecord, encodeReplicaRecord } from '../records/replica-record.ts'
import {
  decodeIncarnation,
  encodeIncarnation,
  type StoredIncarnation,
} from '../records/incarnation-record.ts'
import type { ClusterEpoch } from '../store/cluster-epoch.ts'
import { isAbsent, isAtRevision, newNonce } from '../store/store-calls.ts'
import { postponesFailover } from './restart-notice.ts'
import type { CoordinationContext } from '../coordination-context.ts'

export interface FailoverContext extends CoordinationContext {
  readonly epoch: Pick<ClusterEpoch, 'current' | 'isCurrent'>
  readonly isMember: (nodeId: NodeId) => boolean
  /** True if the node's machine has joined under another member id, and so will not return under this one. */
  readonly isReplaced: (nodeId: NodeId) => boolean
  /** Silence required before failover, unless the node itself requested it; a node heard from more recently may be alive. */
  readonly failoverAfterMs: number
  /** Time allowed for a cleanly stopped or paused node to return before failover begins, unless the node itself requested failover. */
  readonly returnGraceMs: number
  mayTakeFrom(nodeId: NodeId, incarnation: Incarnation): boolean
  isActive(): boolean
  /** How long this node was paused during the last `periodMs`. */
  pausedWithin(periodMs: number): number
  ownIncarnation(): Incarnation
  held(): readonly HostedReplica[]
  /** Called for a newly or previously promoted replica; `held` must then no longer return it. */
  onPromoted(replica: HostedReplica): void
  isOwnerRunning: PromotedReplicas['isOwnerRunning']
  isDamaged(replica: HostedReplica): Promise<boolean>
}

const FAILURE_CHECK_INTERVAL_MS = 100
/** Applies while the owners of all hosted replicas are members. */
const IDLE_CHECK_INTERVAL_MS = 250
/**
 * Failover delay for a node that migrated all its sessions, unless its machine has joined under another id. It is long, as only outboxes
 * for down nodes remain: a promoted replica would hold the node's id until those nodes return, so the node could not restart under it.
 */
const MIGRATED_RETURN_GRACE_MS = 600_000
/** Failover delay for a replica that has lost writes, in which its node may return or its other replica be promoted. */
const OUTDATED_REPLICA_GRACE_MS = 600_000

export class Failover {
  readonly #context: FailoverContext
  readonly #checking = new Set<NodeId>()
  /** Per non-member: the revision of its incarnation key, and when that was seen to change. */
  readonly #incarnations = new Map<NodeId, { readonly revision: number; readonly begunMs: number }>()
  /** Non-members whose replica was reported as outdated. */
  readonly #outdated = new Set<NodeId>()
  /** Per non-member: when its replica here could first have been promoted, had it not been damaged. */
  readonly #deferredMs = new Map<NodeId, number>()
  #checkTimer: Timer | undefined

  constructor(context: FailoverContext) {
    this.#context = context
  }

  /** Call once this node is a member. */
  start(): void {
    this.#checkEvery(FAILURE_CHECK_INTERVAL_MS, this.#context.clock.now())
  }

  #checkEvery(intervalMs: number, startedMs: number): void {
    const { clock, isMember } = this.#context
    this.#checkTimer?.cancel()
    this.#checkTimer = clock.repeat(intervalMs, () => {
      const held = this.#context.held()
      for (const replica of held) {
        const { nodeId, heardMs = startedMs } = replica
        if (!isMember(nodeId) && !this.#checking.has(nodeId))
          void this.#check(replica, this.#runningMsSince(heardMs))
      }
      for (const byOwner of [this.#incarnations, this.#outdated, this.#deferredMs])
        for (const owner of byOwner.keys())
          if (isMember(owner) || !held.some(({ nodeId }) => nodeId === owner)) byOwner.delete(owner)
      const isIdle = held.every(({ nodeId }) => isMember(nodeId))
      const nextMs = isIdle ? IDLE_CHECK_INTERVAL_MS : FAILURE_CHECK_INTERVAL_MS
      if (nextMs !== intervalMs) this.#checkEvery(nextMs, startedMs)
    })
  }

  stop(): void {
    this.#checkTimer?.cancel()
  }

  /** Leaves out this node's own pauses, during which it could not have heard from the other node. */
  #runningMsSince(sinceMs: number): number {
    const elapsedMs = this.#context.clock.now() - sinceMs
    return elapsedMs - this.#context.pausedWithin(elapsedMs)
  }

  async #check(replica: HostedReplica, silentMs: number): Promise<void> {
    this.#checking.add(replica.nodeId)
    try {
      if (await this.#tryPromote(replica, silentMs)) this.#context.onPromoted(replica)
    } catch (error) {
      this.#context.logger.debug('failover check failed; retrying', {
        event: 'failover.check-failed',
        for: replica.nodeId,
        reason: errorMessage(error),
      })
    }
    this.#checking.delete(replica.nodeId)
  }

  async #tryPromote(replica: HostedReplica, silentMs: number): Promise<boolean> {
    const { store, keys, epoch, failoverAfterMs, returnGraceMs } = this.#context
    const { nodeId } = replica
    const isAsked = silentMs >= failoverAfterMs && silentMs < returnGraceMs
    const isOwnerRunning = isAsked ? this.#context.isOwnerRunning(replica) : Promise.resolve(false)
    // Check the epoch first: a restored store may list replicas that have since fallen out of sync.
    if (!(await epoch.isCurrent())) return false
    const [{ entry }, { entry: last }, { entry: notice }, { entry: checkpoint }] = await Promise.all([
      store.get(keys.replicaRecord(nodeId)),
      store.get(keys.incarnation(nodeId)),
      store.get(keys.restarting(nodeId)),
      store.get(keys.checkpoint(nodeId)),
    ])
    const record = entry && decodeReplicaRecord(entry)
    if (entry === undefined || record === undefined || !this.#context.isActive()) return false
    const latest = last && decodeIncarnation(last, epoch.current)
    const isBeginning = last !== undefined && this.#isRestarting(nodeId, last.modRevision)
    if (record.disks.includes(replica.disk)) {
      // This replica was promoted earlier and may have lost writes if this host crashed, so give its own in-sync replica time to take over.
      const isReplicated = record.epoch === epoch.current && record.replicas.length > 0
      const hasRestarted = record.promotedBy !== this.#context.ownIncarnation()
      return latest?.isRetired !== true && (!isReplicated || !hasRestarted || silentMs >= 2 * returnGraceMs)
    }
    const awayMs = last !== undefined && record.leftAt === last.modRevision ? Infinity : silentMs
    // Match by replica name only: the host's node id may have changed.
    const isNamed = record.replicas.some(({ name }) => name === replica.name)
    if (!isNamed || record.epoch !== epoch.current || awayMs < failoverAfterMs || isBeginning) return false
    if (last === undefined || latest === undefined || latest.isRetired || !latest.mindsCopies) return false
    if (latest.hasMoved && awayMs < MIGRATED_RETURN_GRACE_MS && !this.#context.isReplaced(nodeId))
      return false
    if (awayMs !== Infinity && postponesFailover(notice)) return false
    const mayHaveBetterCopy = awayMs !== Infinity || record.replicas.length > 1
    if (this.#isOutdated(replica, checkpoint) && mayHaveBetterCopy && silentMs < OUTDATED_REPLICA_GRACE_MS)
      return false
    if (record.promotedBy !== undefined && (await this.#isPromoterRegistered(record))) return false
    // Start this asynchronous check early; its result is read below.
    this.#context.mayTakeFrom(nodeId, latest.incarnation)
    // A node that stopped cleanly (it deleted its witness list) or whose process still runs gets `returnGraceMs` to come back.
    const { entry: relied } = await store.get(keys.relies(nodeId, latest.incarnation))
    if (awayMs < returnGraceMs && (relied === undefined || (await isOwnerRunning))) return false
    if (!this.#context.mayTakeFrom(nodeId, latest.incarnation)) return false
    if (record.replicas.length > 1 && (await this.#defersToOther(replica))) return false
    return this.#write(replica, { entry, record }, { entry: last, latest }, notice?.modRevision ?? 0)
  }

  /** True if the replica's log was cut short, or it is behind its node's checkpoint, as after a start from a snapshot. Logs that once. */
  #isOutdated(
    { nodeId, position, mayLackWrites }: HostedReplica,
    entry: CoordinationEntry | undefined,
  ): boolean {
    const checkpoint = entry && parseRecord(entry.value)
    const isBehind = position !== undefined && isStorePosition(checkpoint) && isAhead(checkpoint, position)
    if (!isBehind && mayLackWrites !== true) return false
    if (!this.#outdated.has(nodeId))
      this.#context.logger.error(
        'the replica of an offline node may have lost acknowledged writes; start that node, or the replica is promoted without them',
        { event: 'replica.outdated', of: nodeId, waitMsMax: OUTDATED_REPLICA_GRACE_MS },
      )
    this.#outdated.add(nodeId)
    return true
  }

  /** A damaged replica gives the other one `returnGraceMs` to be promoted first, because the promoted one's losses spread to the other. */
  async #defersToOther(replica: HostedReplica): Promise<boolean> {
    if (!(await this.#context.isDamaged(replica))) return false
    const sinceMs = this.#deferredMs.getOrInsert(replica.nodeId, this.#context.clock.now())
    return this.#runningMsSince(sinceMs) < this.#context.returnGraceMs
  }

  /** A promoted replica is silent and unregistered while it loads. Its host's registration shows that the failover is still in progress. */
  async #isPromoterRegistered({ promotedReplica: host, promotedBy }: ReplicaRecord): Promise<boolean> {
    if (host === undefined || promotedBy === undefined) return false
    const { store, keys } = this.#context
    return (await store.get(keys.member(host, promotedBy))).entry !== undefined
  }

  /** True if the incarnation key was seen to change within `failoverAfterMs`: the node is restarting and has yet to register. */
  #isRestarting(nodeId: NodeId, revision: number): boolean {
    const { clock, failoverAfterMs } = this.#context
    const seen = this.#incarnations.get(nodeId)
    const begunMs = seen === undefined ? -Infinity : seen.revision === revision ? seen.begunMs : clock.now()
    this.#incarnations.set(nodeId, { revision, begunMs })
    return this.#runningMsSince(begunMs) < failoverAfterMs
  }

  async #write(
    { nodeId, name, disk }: HostedReplica,
    { entry, record }: { readonly entry: CoordinationEntry; readonly record: ReplicaRecord },
    last: { readonly entry: CoordinationEntry; readonly latest: StoredIncarnation },
    noticeRevision: number,
  ): Promise<boolean> {
    const { store, random, keys, epoch, logger, nodeId: host } = this.#context
    const nonce = newNonce(random)
    const remaining = record.replicas.filter(replica => replica.name !== name)
    const next = {
      nonce,
      epoch: epoch.current,
      generation: record.generation + 1,
      disks: [disk],
      promotedReplica: host,
      ...(remaining.length > 0 && { promotedBy: this.#context.ownIncarnation() }),
      replicas: remaining,
    }
    // Treat the failed disk's incarnations as having run on the replica's disk: they are fenced, and their sessions are here.
    const { sameDirSince, incarnation, overUpTo, protocolLevel } = last.latest
    const fence = encodeIncarnation({
      nonce,
      epoch: epoch.current,
      dataDirId: disk,
      sameDirSince,
      overUpTo,
      protocolLevel,
    })
    const outcome = await store.transact({
      compare: [
        isAtRevision(entry.key, entry.modRevision),
        isAtRevision(last.entry.key, last.entry.modRevision),
        isAbsent(keys.member(nodeId, incarnation)),
        isAtRevision(keys.restarting(nodeId), noticeRevision),
      ],
      success: [
        { type: 'put', key: entry.key, value: encodeReplicaRecord(next) },
        { type: 'put', key: last.entry.key, value: fence },
      ],
      failure: [],
    })
    // After an unknown outcome, the next check finds out whether the record lists this disk.
    const isDone = outcome.outcome === 'done' && outcome.result.succeeded
    if (isDone)
      logger.warn(
        'failover: promoted the replica of a failed node; its sessions will migrate from here to other members',
        {
          event: 'failover.started',
          standsInFor: nodeId,
        },
      )
    return isDone
  }
}
