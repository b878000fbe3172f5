/**
 * Registers this node in the cluster: allocates its incarnation and maintains its member key.
 *
 * Invariant, unless the store was replaced: a member key is created only for the node's newest incarnation, and only when no other is
 * registered. The incarnation key is rewritten first (its revision gives the incarnation), then the member key is created in a
 * transaction that finds the incarnation key unchanged. An earlier incarnation that held this process's lock on the data
 * directory cannot be running, so its member key is removed without waiting.
 */
import { GrapevineError } from '../../core/errors.ts'
import type { Incarnation } from '../../core/ids.ts'
import type {
  CoordinationCompare,
  CoordinationEntry,
  CoordinationOperation,
  CoordinationTransactionResult,
} from '../../core/ports/coordination-store.ts'
import type { MemberDescription } from '../../core/ports/membership.ts'
import { Backoff } from '../../core/backoff.ts'
import {
  decodeIncarnation,
  encodeIncarnation,
  incarnationAt,
  type IncarnationRecord,
  type StoredIncarnation,
} from '../records/incarnation-record.ts'
import type { StartWrites, DiskAuthority } from '../replication/disk-authority.ts'
import type { IncarnationRef } from '../records/keys.ts'
import { decodeReplicaRecord } from '../records/replica-record.ts'
import { encodeDrained } from '../records/death-record.ts'
import { encodeMember } from '../records/member-record.ts'
import { entryOf, isAtRevision, isPresent, newNonce, resultOf } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { restoreFormerMember } from './former-members.ts'
import {
  type EarlierProcessContext,
  findRunningIncarnations,
  nodeIdTaken,
  usedSameDirectory,
  waitForEarlierProcess,
} from './earlier-process.ts'

interface RegistrationContext extends CoordinationContext, EarlierProcessContext {
  /** Decides whether an incarnation may start from the data on this disk. */
  readonly diskAuthority: Pick<DiskAuthority, 'begin'>
  readonly interestSequence: () => number
}

export class Registration {
  readonly #context: RegistrationContext
  #incarnation: Incarnation = 0
  /** Mod revision of the incarnation key as last written by us. */
  #claimRevision = 0
  /** First of this node's consecutive incarnations on this data directory; 0 without a data directory. */
  #sameDirSince: Incarnation = 0
  #sameDirSinceMs = 0
  #wasDirEmpty = false
  /** Incarnations of this node up to and including this number are recorded as ended; see `IncarnationRecord.overUpTo`. */
  #overUpTo: Incarnation = 0
  /** See `IncarnationRecord.protocolLevel`. */
  #protocolLevel: number | undefined
  #rejoinSequence: number | undefined
  /** The fields that the incarnation key has only while this incarnation is pending. */
  #pendingMarks: Pick<IncarnationRecord, 'isPending' | 'isNew' | 'isRetired' | 'isForgotten'> = {}
  #description: MemberDescription | undefined
  /** Mod revision of the member key as last written by us, even if the key has since expired; 0 before the first write. */
  #revision = 0
  #writtenDescription: MemberDescription | undefined
  #isWriting = false
  #isStopped = false

  constructor(context: RegistrationContext) {
    this.#context = context
  }

  /** This process's incarnation; 0 before it is allocated. */
  get incarnation(): Incarnation {
    return this.#incarnation
  }

  /** How long ago this node began to use its data directory, including downtime. Valid once the incarnation is allocated. */
  get dirAgeMs(): number {
    return Math.max(0, this.#context.clock.wallNow() - this.#sameDirSinceMs)
  }

  get key(): string {
    return this.#context.keys.member(this.#context.nodeId, this.#incarnation)
  }

  get description(): MemberDescription | undefined {
    return this.#description
  }

  get revision(): number {
    return this.#revision
  }

  describe(description: MemberDescription): void {
    const { dataDirId, lockId } = this.#context
    this.#description = {
      ...description,
      ...(dataDirId !== undefined && { dataDirId }),
      ...(lockId !== undefined && { lockId }),
    }
  }

  /** True for this node's consecutive earlier incarnations on this data directory. A promoted replica counts as the same directory. */
  isProvenDead({ nodeId, incarnation }: IncarnationRef): boolean {
    const isEarlier = nodeId === this.#context.nodeId && incarnation < this.#incarnation
    return isEarlier && this.#sameDirSince > 0 && incarnation >= this.#sameDirSince
  }

  /**
   * Waits up to a lease TTL (plus slack) until no incarnation of this node is running, then allocates a new one.
   * Throws NODE_ID_TAKEN, COORDINATION_UNAVAILABLE if it should be retried, or COORDINATION_CLOSED.
   */
  async allocate(leaseTtlMs: number, epoch: number): Promise<void> {
    do {
      await waitForEarlierProcess(this.#context, leaseTtlMs, () => this.#isStopped)
      if (this.#isStopped) throw leftMeanwhile()
      await this.#claimIncarnation(epoch)
      // Check again: an earlier incarnation may have registered just before the incarnation key was rewritten, but cannot any more.
    } while ((await findRunningIncarnations(this.#context)).length > 0)
  }

  /**
   * Creates the member key on `leaseId`, or moves it to that lease. Throws NODE_ID_TAKEN if another process has taken
   * the node id, or COORDINATION_UNAVAILABLE if it should be retried.
   */
  async register(leaseId: string): Promise<void> {
    const { store, keys, nodeId } = this.#context
    const description = this.#description
    if (description === undefined) throw new Error('cannot register without a member description')
    // Compare the current revision, so that an earlier attempt of unknown outcome cannot be applied after this one.
    const { entry } = await store.get(this.key)
    const incarnationKey = keys.incarnation(nodeId)
    if (entry === undefined && this.#revision > 0) {
      // Other nodes may have stored this incarnation's interest as final, and may be down when it changes.
      this.#rejoinSequence = this.#context.interestSequence()
      await this.#claimAgain((await store.get(incarnationKey)).entry)
    }
    const result = resultOf(
      await store.transact({
        compare: [
          isAtRevision(incarnationKey, this.#claimRevision),
          isAtRevision(this.key, entry?.modRevision ?? 0),
        ],
        success: [
          { type: 'put', key: this.key, value: encodeMember(description), leaseId },
          this.#joinMark(),
        ],
        failure: [{ type: 'get', key: incarnationKey }],
      }),
    )
    if (!result.succeeded) {
      const [found] = result.results
      if (found?.type === 'get' && found.entry?.modRevision !== this.#claimRevision) {
        await this.#claimAgain(found.entry)
      }
      throw new GrapevineError(
        'COORDINATION_UNAVAILABLE',
        'the member key changed while it was being written',
      )
    }
    this.#revision = result.revision
    this.#writtenDescription = description
  }

  /** Updates the member description in the background. Each attempt uses the current result of `leaseId()`. */
  change(change: Partial<MemberDescription>, leaseId: () => string | undefined): void {
    if (this.#description === undefined)
      throw new Error('cannot update the member description before joining')
    this.#description = { ...this.#description, ...change }
    if (!this.#isWriting) void this.#writeDescription(leaseId)
  }

  /** Removes the marks of a pending incarnation from the incarnation key. Throws like `register`. */
  async clearPendingMarks(): Promise<void> {
    const { store, keys, nodeId } = this.#context
    this.#pendingMarks = {}
    await this.#claimAgain((await store.get(keys.incarnation(nodeId))).entry)
  }

  /** Returns comparisons that hold while this incarnation is registered. */
  registered(): readonly CoordinationCompare[] {
    const { keys, nodeId } = this.#context
    return [isAtRevision(keys.incarnation(nodeId), this.#claimRevision), isPresent(this.key)]
  }

  /**
   * Records this node as drained and retired, so that nothing need be kept for it. If the write fails, the leader records an ordinary
   * death.
   */
  noteDrained(): Promise<void> {
    const { keys, nodeId, clock } = this.#context
    const endedAtMs = clock.wallNow()
    const death = {
      type: 'put',
      key: keys.dead(nodeId, this.#incarnation),
      value: encodeDrained(endedAtMs),
    } as const
    return this.#noteEnd({ overUpTo: this.#incarnation, isRetired: true, endedAtMs }, death)
  }

  /**
   * Records that all sessions have migrated, which postpones this node's failover. The node is not retired, because its outboxes may hold
   * messages. If the write fails, the normal delay applies.
   */
  noteMoved(): Promise<void> {
    return this.#noteEnd({ hasMoved: true })
  }

  async #noteEnd(how: Partial<IncarnationRecord>, ...others: CoordinationOperation[]): Promise<void> {
    const { store, keys, nodeId, random } = this.#context
    const value = encodeIncarnation({ nonce: newNonce(random), ...this.#currentFields, ...how })
    const put = { type: 'put', key: keys.incarnation(nodeId), value } as const
    await store.transact({ compare: this.registered(), success: [...others, put], failure: [] })
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Writes the description until it is current. Revision checks keep delayed writes from undoing it. Never rejects. */
  async #writeDescription(leaseId: () => string | undefined): Promise<void> {
    const { store, clock, random } = this.#context
    this.#isWriting = true
    const backoff = new Backoff(clock, random, 100, 3000)
    while (this.#writtenDescription !== this.#description && !this.#isStopped) {
      const description = this.#description
      const lease = leaseId()
      // Without a lease the node re-registers first, which writes the current description.
      if (description !== undefined && lease !== undefined && this.#revision > 0) {
        const expected = this.#revision
        const isJoin = this.#writtenDescription?.isPending !== description.isPending
        const outcome = await store.transact({
          compare: [isAtRevision(this.key, expected)],
          success: [
            { type: 'put', key: this.key, value: encodeMember(description), leaseId: lease },
            ...(isJoin ? [this.#joinMark()] : []),
          ],
          failure: [{ type: 'get', key: this.key }],
        })
        if (outcome.outcome === 'done') this.#noteWrite(outcome.result, expected, description)
        if (this.#writtenDescription === description) continue
      }
      await backoff.pause()
    }
    this.#isWriting = false
  }

  #noteWrite(
    { succeeded, revision, results }: CoordinationTransactionResult,
    expected: number,
    description: MemberDescription,
  ): void {
    if (this.#revision !== expected) return
    if (succeeded) {
      this.#revision = revision
      this.#writtenDescription = description
    } else {
      // An earlier write of unknown outcome may have been applied after all, so the retry must compare the key's current revision.
      this.#revision = entryOf(results[0])?.modRevision ?? expected
    }
  }

  /** Returns the write that accompanies every join. A mode switch compares its key, so that it overlooks no member. */
  #joinMark(): CoordinationOperation {
    const { keys, nodeId } = this.#context
    return { type: 'put', key: keys.generation, value: new TextEncoder().encode(nodeId) }
  }

  /** The fields of the incarnation record that say where this process runs, and whether it is pending. */
  get #ownFields(): Omit<IncarnationRecord, 'nonce'> {
    const { dataDirId, lockId } = this.#context
    return {
      dataDirId,
      lockId,
      sameDirSinceMs: this.#sameDirSinceMs,
      wasDirEmpty: this.#wasDirEmpty,
      addresses: this.#description?.addresses,
      protocolLevel: this.#protocolLevel,
      rejoinSequence: this.#rejoinSequence,
      ...this.#pendingMarks,
    }
  }

  /** The fields with which an allocated incarnation rewrites its record. */
  get #currentFields(): Omit<IncarnationRecord, 'nonce'> {
    const sameDirSince = this.#sameDirSince > 0 ? this.#sameDirSince : undefined
    return { incarnation: this.#incarnation, ...this.#ownFields, sameDirSince, overUpTo: this.#overUpTo }
  }

  /**
   * Decides whether a node that holds no data starts as a pending member. It does not if it has been a member on this data directory and
   * is expected back, because it may have a replica and wills; nor if there is no member to reach.
   */
  async #decidePending(previous: StoredIncarnation | undefined, isSameDir: boolean): Promise<void> {
    const { store, keys, nodeId } = this.#context
    if (this.#description?.isPending !== true) return
    const { isRetired = false, isForgotten = false, isPending = false, isNew = true } = previous ?? {}
    const isOther = ({ key }: CoordinationEntry): boolean => !key.startsWith(keys.membersOf(nodeId))
    const mayBePending = !isSameDir || isRetired || isPending
    if (mayBePending && (await store.range(keys.members)).entries.some(isOther)) {
      this.#pendingMarks = { isPending: true, isNew, isRetired, isForgotten }
    } else {
      this.#pendingMarks = {}
      this.#description = { ...this.#description, isPending: undefined }
    }
  }

  async #claimIncarnation(epoch: number): Promise<void> {
    const { store, keys, nodeId, clock, random, dataDirId } = this.#context
    const key = keys.incarnation(nodeId)
    const before = (await store.get(key)).entry ?? (await this.#restoreKey())
    const previous = before && decodeIncarnation(before, epoch)
    const isPromoted = this.#description?.promotedReplica !== undefined
    this.#protocolLevel = (isPromoted ? previous : this.#description)?.protocolLevel
    const isSameDir = previous !== undefined && usedSameDirectory(this.#context, previous)
    const sameDirSince = isSameDir ? previous.sameDirSince : undefined
    this.#sameDirSinceMs = (isSameDir ? previous.sameDirSinceMs : undefined) ?? clock.wallNow()
    // A node asks to be pending if it holds nothing.
    this.#wasDirEmpty = isSameDir ? previous.wasDirEmpty : this.#description?.isPending === true
    await this.#decidePending(previous, isSameDir)
    const nonce = newNonce(random)
    const overUpTo = previous?.overUpTo ?? 0
    const value = encodeIncarnation({ nonce, epoch, ...this.#ownFields, sameDirSince, overUpTo })
    const beginning = await this.#context.diskAuthority.begin(epoch)
    const revision = await this.#putIncarnation(key, before, value, nonce, beginning)
    this.#claimRevision = revision
    this.#overUpTo = overUpTo
    this.#incarnation = incarnationAt(epoch, revision)
    this.#sameDirSince = dataDirId === undefined ? 0 : (sameDirSince ?? this.#incarnation)
  }

  /** Returns the missing incarnation key if this node is a former member; see `restoreFormerMember`. */
  async #restoreKey(): Promise<CoordinationEntry | undefined> {
    const { store, keys, nodeId } = this.#context
    await restoreFormerMember(this.#context, nodeId)
    return (await store.get(keys.incarnation(nodeId))).entry
  }

  /**
   * Handles an incarnation key that changed since this process wrote it. Throws NODE_ID_TAKEN if the key is unreadable, names a later
   * incarnation or has ended this one. Otherwise (for example, the store was replaced or the node was forgotten) rewrites it for this
   * incarnation.
   */
  async #claimAgain(entry: CoordinationEntry | undefined): Promise<void> {
    const { keys, nodeId, random } = this.#context
    const incarnation = this.#incarnation
    const found = entry ?? (await this.#restoreKey())
    if (found !== undefined) {
      const last = decodeIncarnation(found, 1)
      if (last === undefined || last.incarnation > incarnation || last.overUpTo >= incarnation)
        throw await this.#taken(last !== undefined && last.overUpTo >= last.incarnation)
    }
    const nonce = newNonce(random)
    const value = encodeIncarnation({ nonce, ...this.#currentFields })
    this.#claimRevision = await this.#putIncarnation(keys.incarnation(nodeId), found, value, nonce)
  }

  /** Builds the NODE_ID_TAKEN error: the id was taken by another process or by a failover, or all its incarnations have ended. */
  async #taken(hasEnded: boolean): Promise<GrapevineError> {
    const { store, keys, nodeId } = this.#context
    const { entry } = await store.get(keys.replicaRecord(nodeId))
    const promotedReplica = entry && decodeReplicaRecord(entry)?.promotedReplica
    if (promotedReplica === undefined && !hasEnded) return nodeIdTaken(nodeId)
    return new GrapevineError(
      'NODE_ID_TAKEN',
      promotedReplica === undefined
        ? `${nodeId} was paused or unreachable for longer than coordination.memberHorizonMs and cannot resume; restart it`
        : `${nodeId} failed over to its replica on ${promotedReplica} because it was paused or unreachable for too long; restart it: no acknowledged data is lost`,
    )
  }

  /** Returns the new mod revision. Throws COORDINATION_UNAVAILABLE on a conflict, or if the write cannot be confirmed. */
  async #putIncarnation(
    key: string,
    before: CoordinationEntry | undefined,
    value: Uint8Array,
    nonce: string,
    { compare, operations }: StartWrites = { compare: [], operations: [] },
  ): Promise<number> {
    const { store } = this.#context
    const outcome = await store.transact({
      compare: [isAtRevision(key, before?.modRevision ?? 0), ...compare],
      success: [{ type: 'put', key, value }, ...operations],
      failure: [],
    })
    if (outcome.outcome === 'unknown') {
      const { entry } = await store.get(key)
      if (entry !== undefined && decodeIncarnation(entry, 1)?.nonce === nonce) return entry.modRevision
    }
    const { succeeded, revision } = resultOf(outcome)
    if (succeeded) return revision
    throw new GrapevineError('COORDINATION_UNAVAILABLE', 'another process with this node id is starting')
  }
}

/** Returns the error for a node that was stopped before it had joined. */
export function leftMeanwhile(): GrapevineError {
  return new GrapevineError(
    'COORDINATION_CLOSED',
    'the node left the cluster before it had joined; it is stopping',
  )
}
