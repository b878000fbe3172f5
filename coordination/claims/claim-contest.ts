/**
 * Runs one claim to completion: a compare-and-swap of the session record, after asking a live owner for consent. It is
 * bounded by a deadline and by the number of lost races.
 *
 * Invariant: `claimed` is returned only if the swap was confirmed and this node noticed no loss of its lease or replacement of the store
 * meanwhile. Every swap compares the record's revision and the claimant's member key; a swap from another node that is dead also requires
 * that owner's member key to be absent.
 */
import type { FencingToken, Incarnation, NodeId } from '../../core/ids.ts'
import type { CoordinationTransaction } from '../../core/ports/coordination-store.ts'
import type { ClaimAnswer, ClaimRefusal, ClaimRequest } from '../../core/ports/session-ownership.ts'
import { Backoff, pause } from '../../core/backoff.ts'
import { isBoundToAnotherUser, RELEASED, type UserCheck } from '../../core/user-binding.ts'
import type { BatchedOutcome } from './claim-batcher.ts'
import type { ContestContext } from './contest-context.ts'
import { awaitsReplica, holderOf, judgeDead, mayStillExist } from './owner-status.ts'
import { observationReads, toObservation, UNSEEN, type RecordObservation } from './record-observation.ts'
import { swapTransaction, type ClaimKind, type PreviousWill } from './claim-swap.ts'
import type { IncarnationRef } from '../records/keys.ts'
import { isAbandoned } from '../transfer/session-transfer-claimant.ts'
import type { StoredOwnership } from '../records/session-record.ts'
import { newNonce } from '../store/store-calls.ts'

/** The session state that becomes usable on this node if a swap succeeds. */
interface Gain {
  readonly resumableToken: FencingToken | undefined
  readonly isTransferred: boolean
  /** If the owner consented: the record revision that the swap replaces. */
  readonly consentedAt?: number
  /** The will that the swap marks, and that the claim must publish. */
  readonly dueWill?: PreviousWill | undefined
}

/**
 * One client id's unsettled swaps, by nonce. A swap is unsettled if its outcome is unknown, or if the lease was lost or the store
 * replaced during it. It may have been applied, or may still be, so its `Gain` is remembered for a later attempt that finds its nonce in
 * the record.
 */
export type UnsettledWrites = ReadonlyMap<string, Gain>

const NOTHING_UNSETTLED: UnsettledWrites = new Map()
const NO_GAIN: Gain = { resumableToken: undefined, isTransferred: false }
/** Refusals that another attempt within `CONTEST_MS` would not change. */
const FINAL_REFUSALS: ReadonlySet<ClaimRefusal> = new Set(['suspended', 'owner-lost', 'quota', 'bound'])

const CONTEST_MS = 3000
/** Timeout for the owner's response; snapshot frames restart it, up to `limits.transferMs`. Consent after `CONTEST_MS` is still used. */
const CONSENT_MS = 4000
/** Interval between attempts while the owner has no link or is not fenced yet. */
const REREAD_INTERVAL_MS = 1000
const RACES_LOST_MAX = 8
/** Records are released lazily, so one that names another user is read again after this time, in case its session has just ended. */
const RELEASE_WAIT_MS = 200

export class ClaimContest {
  unsettled: UnsettledWrites
  /** The owner whose failover or restart caused the claim to be refused, if any. */
  awaited: NodeId | undefined
  /** The dead owner from which a successful claim took the session, if any. */
  takenFrom: NodeId | undefined
  readonly #context: ContestContext
  readonly #request: ClaimRequest
  readonly #will: Uint8Array | undefined
  readonly #endMs: number
  #backoff: Backoff | undefined
  readonly #epoch: number
  #observation: RecordObservation = UNSEEN
  #racesLost = 0
  #rereadAtMs: number
  #skipsBackoff = false
  /** When a remote owner was first asked, by `Clock.now`. */
  #askedAtMs: number | undefined
  #hasAwaitedRelease = false

  /**
   * `will` is the encoded will to store. `unsettled` comes from earlier contests for this client id. `previous` is this claim's contest
   * before it waited for the owner. Starting from the record that it read spares the store a read per waiting client.
   */
  constructor(
    context: ContestContext,
    request: ClaimRequest,
    will: Uint8Array | undefined,
    unsettled = NOTHING_UNSETTLED,
    previous?: ClaimContest,
  ) {
    this.unsettled = unsettled
    this.#context = context
    this.#request = request
    this.#will = will
    this.#endMs = context.clock.now() + CONTEST_MS
    this.#rereadAtMs = context.clock.now()
    this.#epoch = context.self().epoch
    if (previous !== undefined && previous.#isOfThisEpoch()) {
      const { modRevision, owner } = previous.#observation
      this.#observation = { ...UNSEEN, modRevision, owner }
    }
  }

  /** The binding after a successful claim. A session that may be resumed and has no user yet is bound later, by its login. */
  get user(): string | undefined {
    const { user, keepsUser, cleanStart } = this.#request
    const { owner } = this.#observation
    const isOpen = owner !== undefined && !cleanStart && (owner.user ?? RELEASED) === RELEASED
    return keepsUser === true || isOpen ? owner?.user : user
  }

  get #userCheck(): UserCheck | undefined {
    const { user } = this.#request
    return user === undefined ? undefined : { user, boundTo: this.#observation.owner?.user }
  }

  get isAbandoned(): boolean {
    return isAbandoned(this.#request)
  }

  /** Retries until the session is claimed or the claim is refused. Never rejects. */
  async run(): Promise<ClaimAnswer> {
    for (;;) {
      if (this.isAbandoned || this.#isOfferObsolete()) return { status: 'refused', reason: 'contended' }
      const step = await this.#step()
      if (typeof step === 'object') {
        this.#noteTakeover(step)
        return step
      }
      const isFinal = FINAL_REFUSALS.has(step) || this.awaited !== undefined
      const isOver = this.#context.clock.now() >= this.#endMs
      if (isFinal || isOver || this.#racesLost > RACES_LOST_MAX) return { status: 'refused', reason: step }
      if (!this.#skipsBackoff) await this.#pause()
      this.#skipsBackoff = false
    }
  }

  #isOfferObsolete(): boolean {
    const { offeredBy } = this.#request
    const { owner } = this.#observation
    if (offeredBy === undefined || owner === undefined) return false
    return (
      owner.node !== offeredBy &&
      owner.node !== this.#context.nodeId &&
      holderOf(this.#context, owner, this.#observation) !== undefined
    )
  }

  #pause(): Promise<void> {
    const { clock, random } = this.#context
    this.#backoff ??= new Backoff(clock, random, 10, 200)
    return this.#backoff.pause()
  }

  #noteTakeover({ status }: ClaimAnswer): void {
    if (status !== 'claimed' || this.#askedAtMs === undefined) return
    this.#context.stats.takeovers.add(this.#context.clock.now() - this.#askedAtMs)
  }

  /** Makes one claim attempt. Returns the claim's result, or the reason the attempt failed. */
  #step(): ClaimRefusal | Promise<ClaimAnswer | ClaimRefusal> {
    if (!this.#context.isActive()) return 'suspended'
    if (!this.#isOfThisEpoch()) return 'unavailable'
    const { owner } = this.#observation
    if (owner === undefined) return this.#takeUnowned()
    if (this.#belongsToAnotherUser(owner)) return this.#hasAwaitedRelease ? 'bound' : this.#awaitRelease()
    if (owner.node === this.#context.nodeId) return this.#takeOwn(owner)
    const holder = holderOf(this.#context, owner, this.#observation)
    return holder === undefined ? this.#takeFromDead(owner) : this.#takeFromLiveOwner(holder, owner)
  }

  /** The record decides only if the session's owner cannot. A record can outlive its session, and then binds nobody. */
  #belongsToAnotherUser(owner: StoredOwnership): boolean {
    const { clientId } = this.#request
    const check = this.#userCheck
    if (check === undefined) return false
    const isOwn = owner.node === this.#context.nodeId
    const verdict = isOwn ? this.#context.judgeUser(clientId, check) : undefined
    if (verdict !== undefined) return verdict === 'refuse'
    if (!isBoundToAnotherUser(check)) return false
    if (isOwn) return this.#context.hasState(clientId)
    const holder = holderOf(this.#context, owner, this.#observation)
    if (holder !== undefined && this.#context.checksUsers(holder.nodeId)) return this.#isStillStaged()
    return mayStillExist(this.#context, owner, this.#observation)
  }

  async #awaitRelease(): Promise<ClaimRefusal> {
    this.#hasAwaitedRelease = true
    await pause(this.#context.clock, RELEASE_WAIT_MS)
    return this.#rereadAndRefuse('contended', true)
  }

  #takeUnowned(): ClaimRefusal | Promise<ClaimAnswer | ClaimRefusal> {
    const isAwaiting = !this.#request.cleanStart && this.#context.isAwaitingOwners()
    if (isAwaiting && !this.#observation.wasRead) return this.#rereadAndRefuse('contended', true)
    const isRefusable = this.#request.expiryIntervalSeconds > 0 && this.#observation.modRevision === 0
    if (isRefusable && this.#context.isNearlyFull()) {
      return this.#observation.wasRead ? 'quota' : this.#rereadAndRefuse('contended', true)
    }
    return this.#swap('unowned')
  }

  /**
   * Claims a record that names this node. An earlier incarnation on another data directory may still be serving under
   * peer leases; once `mayTakeFrom` is true it is fenced permanently, as it cannot register alongside this one.
   */
  #takeOwn({ node, incarnation }: StoredOwnership): ClaimRefusal | Promise<ClaimAnswer | ClaimRefusal> {
    const isSelf = incarnation === this.#context.self().incarnation
    if (isSelf || this.#context.mayTakeFrom(node, incarnation)) return this.#swap('own')
    return this.#onUnfenced()
  }

  /** Ends an attempt for which `mayTakeFrom` was false. That check needs the store too, so frequent reads would delay it. */
  #onUnfenced(): ClaimRefusal | Promise<ClaimRefusal> {
    const isDue = this.#context.clock.now() - this.#rereadAtMs >= REREAD_INTERVAL_MS
    return isDue ? this.#rereadAndRefuse('owner-unreachable') : 'owner-unreachable'
  }

  async #takeFromLiveOwner(
    holder: IncarnationRef,
    owner: StoredOwnership,
  ): Promise<ClaimAnswer | ClaimRefusal> {
    // A later incarnation may consent for an earlier one only once that one is fenced.
    const isEarlier = owner.incarnation !== holder.incarnation
    if (isEarlier && !this.#context.mayTakeFrom(owner.node, owner.incarnation)) return this.#onUnfenced()
    if (this.#isStillStaged()) return this.#swap('consented', holder.incarnation)
    this.#askedAtMs ??= this.#context.clock.now()
    if (this.#request.offeredBy === undefined) this.#context.batcher.noteTakeover()
    else this.#context.batcher.noteOffer()
    const answer = await this.#context.ask(holder, this.#request, owner.token, CONSENT_MS, this.#userCheck)
    if (answer === 'bound') return answer
    if (answer === 'consent') return this.#swap('consented', holder.incarnation)
    if (this.isAbandoned) return 'contended'
    return answer === 'retry' ? this.#rereadAndRefuse('contended') : this.#onUnreachable(holder.nodeId)
  }

  async #onUnreachable(nodeId: NodeId): Promise<ClaimRefusal> {
    if (this.#context.isArriving(nodeId)) {
      this.awaited = nodeId
      return 'owner-unreachable'
    }
    const leftMs = Math.max(0, this.#endMs - this.#context.clock.now())
    const linking = this.#context.awaitLink(nodeId, Math.min(leftMs, REREAD_INTERVAL_MS))
    if (linking === undefined && this.#observation.isOwnerRegistered)
      return this.#rereadAndRefuse('owner-unreachable')
    // The membership watch tells the next attempt whether the owner has left.
    await linking
    return 'owner-unreachable'
  }

  /**
   * True if a swap for the staged state may still be applied. Asking the owner again would discard the state that this swap needs,
   * and is unnecessary because consent is revoked only by rewriting the record.
   */
  #isStillStaged(): boolean {
    if (this.#request.cleanStart || !this.#context.isStaged(this.#request.clientId)) return false
    const { modRevision } = this.#observation
    return [...this.unsettled.values()].some(({ consentedAt }) => consentedAt === modRevision)
  }

  async #takeFromDead(owner: StoredOwnership): Promise<ClaimAnswer | ClaimRefusal> {
    const { isOwnerKnown, deathRecord } = this.#observation
    const mustWait = (): boolean => awaitsReplica(this.#context, owner, this.#observation)
    if (this.#context.policy.hasJustLeft(owner) && mustWait()) return this.#awaitFailover(owner)
    if (!this.#context.mayTakeFrom(owner.node, owner.incarnation)) {
      if (!isOwnerKnown) return this.#rereadAndRefuse('owner-unreachable')
      if (deathRecord?.drained === true || !mustWait()) return this.#onUnfenced()
      return this.#awaitFailover(owner)
    }
    const isStateWanted = !this.#request.cleanStart && owner.expiry > 0
    if (!isStateWanted) return mustWait() ? this.#awaitFailover(owner) : this.#swap('dead')
    if (!isOwnerKnown) return this.#rereadAndRefuse('contended', true)
    const verdict = judgeDead(this.#context, owner, this.#observation)
    if (verdict === 'refuse')
      return this.#context.failureStatusOf(owner.node) === 'failing-over'
        ? this.#awaitFailover(owner)
        : 'owner-lost'
    const answer = await this.#swap('dead')
    const isTaken = typeof answer === 'object' && answer.status === 'claimed'
    if (isTaken && verdict === 'give-up') this.#context.stats.sessionsLost++
    return answer
  }

  /** Ends the contest. `SessionClaims` starts another one after the failover. */
  #awaitFailover({ node }: StoredOwnership): ClaimRefusal {
    this.awaited = node
    return 'owner-lost'
  }

  /** `holder` is the incarnation that consented, if it is another node's. */
  async #swap(kind: ClaimKind, holder?: Incarnation): Promise<ClaimAnswer | ClaimRefusal> {
    const { random, clock, keys, nodeId, stats, previousWills } = this.#context
    const observation = this.#observation
    const { owner, modRevision } = observation
    const startedIn = this.#context.generation()
    const self = { nodeId, ...this.#context.self() }
    const nonce = newNonce(random)
    const willDecision = previousWills.decide(
      this.#request,
      kind,
      holder ?? self.incarnation,
      this.#observation,
      this.#context.hasState(this.#request.clientId),
    )
    const dueWill = willDecision === 'due' ? previousWills.dueWillOf(this.#observation) : undefined
    const gain = { dueWill, ...this.#gain(kind, owner) }
    if (this.#mayBeElsewhere(kind, gain) && this.#context.isAwaitingOwners()) return 'owner-lost'
    const recording = willDecision === 'due' ? previousWills.recordDeath(this.#observation) : undefined
    if (recording !== undefined && !(await recording)) return 'unavailable'
    const isSettling = owner !== undefined && this.unsettled.has(owner.nonce)
    const sinceMs = clock.wallNow()
    const swap = {
      self,
      request: this.#request,
      will: this.#will,
      kind,
      observation,
      willDecision,
      dueWill,
      isSettling,
      nonce,
      sinceMs,
      user: this.user,
    }
    const outcome = await this.#submit(() =>
      this.#maySwap(kind, owner) ? swapTransaction(keys, swap) : undefined,
    )
    if (outcome.outcome === 'unavailable' || outcome.outcome === 'suspended') return outcome.outcome
    if (outcome.outcome === 'done' && !outcome.result.succeeded) {
      this.#onLost(toObservation(owner, outcome.result))
      return 'contended'
    }
    if (outcome.outcome === 'unknown') this.unsettled = new Map([...this.unsettled, [nonce, gain]])
    const revision = outcome.outcome === 'done' ? outcome.result.revision : await this.#readBack(nonce)
    if (revision === undefined) return 'unavailable'
    if (gain.dueWill !== undefined)
      await previousWills.publish(gain.dueWill, isSettling ? modRevision : revision)
    // The lease was lost or the store replaced meanwhile, so another node may own the session. Keep migrated state for a later attempt.
    if (this.#context.generation() !== startedIn) {
      this.unsettled = new Map([...this.unsettled, [nonce, gain]])
      return this.#rereadAndRefuse('contended')
    }
    stats.claimed++
    if (kind === 'dead') this.takenFrom = owner?.node
    const { resumableToken, isTransferred } = gain
    return { status: 'claimed', token: { epoch: self.epoch, revision }, resumableToken, isTransferred }
  }

  /** Rechecks the preconditions when the batch is sent, since they may have changed. */
  #maySwap(kind: ClaimKind, owner: StoredOwnership | undefined): boolean {
    if (!this.#isOfThisEpoch()) return false
    return kind !== 'dead' || owner === undefined || this.#context.mayTakeFrom(owner.node, owner.incarnation)
  }

  /** False if the store was replaced since this claim began: earlier reads are then invalid, and existing owners must reclaim first. */
  #isOfThisEpoch(): boolean {
    return this.#context.self().epoch === this.#epoch
  }

  /** Returns the session state that this node may resume if its swap replaces the observed record. */
  #gain(kind: ClaimKind, owner: StoredOwnership | undefined): Gain {
    if (kind === 'consented') {
      const isTransferred = !this.#request.cleanStart && this.#context.isStaged(this.#request.clientId)
      return { resumableToken: undefined, isTransferred, consentedAt: this.#observation.modRevision }
    }
    if (owner === undefined || kind !== 'own') return NO_GAIN
    const check = this.#userCheck
    if (check && this.#context.judgeUser(this.#request.clientId, check) === 'replace') return NO_GAIN
    const own = { resumableToken: owner.token, isTransferred: false }
    const earlier = this.unsettled.get(owner.nonce) ?? own
    // A freeze adopts the record's token, so the session no longer has the one that an unsettled swap replaced.
    return this.#context.isLeaving(this.#request.clientId, owner.token) ? { ...earlier, ...own } : earlier
  }

  /**
   * True if a client without Clean Start would get an empty session although, if the store was replaced, another node may hold its state:
   * there is no record, or the record is from an earlier epoch and the session is not resumed from this node's disk.
   */
  #mayBeElsewhere(kind: ClaimKind, { isTransferred }: Gain): boolean {
    const { cleanStart, clientId } = this.#request
    if (cleanStart || isTransferred) return false
    const { owner } = this.#observation
    if (owner === undefined) return true
    const isHeld = kind === 'own' && this.#context.isHeld(clientId)
    return owner.token.epoch < this.#epoch && !isHeld
  }

  #onLost(observation: RecordObservation): void {
    const isRace = observation.modRevision !== this.#observation.modRevision
    if (isRace) this.#racesLost++
    if (isRace && this.#observation.wasRead) this.#context.stats.racesLost++
    // Back off only from the second lost race on: the first attempt assumes that there is no record, so one loss is normal.
    this.#skipsBackoff = isRace ? this.#racesLost === 1 : !this.#observation.isOwnerKnown
    this.#observation = observation
  }

  /** Rereads the record. Returns `reason` on success, otherwise the reason the read failed. */
  async #rereadAndRefuse(reason: ClaimRefusal, skipsBackoff = false): Promise<ClaimRefusal> {
    const outcome = await this.#reread()
    if (outcome !== 'done') return outcome
    this.#skipsBackoff = skipsBackoff
    return reason
  }

  /** Rereads the record, along with the member key, death record and will of its last seen owner. */
  async #reread(): Promise<'done' | 'suspended' | 'unavailable'> {
    const asked = this.#observation.owner
    const { keys } = this.#context
    const success = observationReads(keys, this.#request.clientId, asked)
    const outcome = await this.#submit(() => ({ compare: [], success, failure: [] }))
    if (outcome.outcome === 'suspended') return 'suspended'
    if (outcome.outcome !== 'done') return 'unavailable'
    this.#observation = toObservation(asked, outcome.result)
    this.#rereadAtMs = this.#context.clock.now()
    return 'done'
  }

  #submit(write: () => CoordinationTransaction | undefined): Promise<BatchedOutcome> {
    const { batcher, clock } = this.#context
    return batcher.submit(this.#request.clientId, write, clock.now() + CONTEST_MS)
  }

  /** Returns the revision of a write of unknown outcome, or undefined if the record cannot be read or does not carry `nonce`. */
  async #readBack(nonce: string): Promise<number | undefined> {
    if ((await this.#reread()) !== 'done') return undefined
    const { owner, modRevision } = this.#observation
    return owner?.nonce === nonce ? modRevision : undefined
  }
}
