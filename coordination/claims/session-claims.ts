/**
 * Session ownership: claims by compare-and-swap on the record of a client id, and releases.
 *
 * It decides who owns; holding clients is the `SessionHolder`'s business. What this node owns is in `OwnedSessions`.
 */
import {
  compareTokens,
  type ClientId,
  type FencingToken,
  type Incarnation,
  type NodeId,
} from '../../src/core/ids.ts'
import { limits } from '../../src/core/limits.ts'
import type { Clock } from '../../src/core/ports/clock.ts'
import type { CoordinationStore } from '../../src/core/ports/coordination-store.ts'
import type { Logger } from '../../src/core/ports/logger.ts'
import type { Random } from '../../src/core/ports/random.ts'
import type { WillRecord } from '../../src/core/ports/session-journal.ts'
import type { ClaimAnswer, ClaimRequest, SessionHolder } from '../../src/core/ports/session-ownership.ts'
import { Admission } from './admission.ts'
import { ClaimBatcher } from './claim-batcher.ts'
import { ClaimContest, type ContestContext, type UnsettledWrites } from './claim-contest.ts'
import type { OwnedRecord } from './claim-owned.ts'
import { ClaimPolicy, type OwnerLostPolicy } from './claim-policy.ts'
import { reclaim } from './claim-reclaim.ts'
import { ClaimRewrites } from './claim-rewrites.ts'
import { countWrites, type ClaimStats } from './claim-stats.ts'
import { firstClaim } from './claim-swap.ts'
import type { CoordinationKeys } from '../records/keys.ts'
import type { Membership } from '../members/membership.ts'
import type { Presence } from '../members/presence.ts'
import type { OwnedSessions } from './owned-sessions.ts'
import type { OwnedSession } from './session-readback.ts'
import { SessionReleases, type Release } from './session-releases.ts'
import { newNonce } from '../store/store-calls.ts'
import { SuccessorWaits } from './successor-waits.ts'

interface ClaimsContext extends Pick<ContestContext, 'ask' | 'isStaged' | 'mayTakeFrom' | 'isNearlyFull'> {
  readonly store: CoordinationStore
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly keys: CoordinationKeys
  readonly nodeId: NodeId
  readonly owned: OwnedSessions
  readonly held: SessionHolder
  readonly presence: Pick<Presence, 'isActive' | 'generation'>
  readonly membership: Pick<Membership, 'isLive' | 'list'>
  readonly onOwnerLost: OwnerLostPolicy
  /** How long state of a dead owner is waited for though it may be given up. */
  readonly ownerLostGraceMs: number
  /** The store was replaced so lately that owners may not have claimed again what is theirs. */
  readonly isSettling?: () => boolean
  /** Whether nodes are waited for that may own sessions of which the store does not know since it was replaced. */
  readonly isAwaitingOwners?: () => boolean
  /** As `ContestContext.fateOf`; undefined: nothing is known of anybody. */
  readonly fateOf?: ContestContext['fateOf']
  /** As `ContestContext.isArriving`; undefined: nobody is. */
  readonly isArriving?: ContestContext['isArriving']
}

/** Clients give up waiting for CONNACK after half a minute, as a rule. */
const SUCCESSOR_MS = 25_000
/** For so long a link with who stands in is waited for, before it is asked by another way. */
const LINK_MS = 2000

export class SessionClaims {
  readonly stats: ClaimStats
  readonly #context: ClaimsContext
  readonly #contest: ContestContext
  readonly #releases: SessionReleases
  readonly #rewrites: ClaimRewrites
  readonly #policy: ClaimPolicy
  readonly #owned: OwnedSessions
  readonly #held: SessionHolder
  readonly #successors: SuccessorWaits
  readonly #admission = new Admission(limits.claimsUnderWayMax, limits.claimsWaitingMax)
  /** Of claims that were refused while a write of theirs may still be carried out. */
  readonly #unsettled = new Map<ClientId, UnsettledWrites>()
  #self: { readonly incarnation: Incarnation; readonly epoch: number } = { incarnation: 0, epoch: 0 }

  constructor(context: ClaimsContext) {
    const { clock, keys, nodeId, presence, membership, onOwnerLost, ownerLostGraceMs } = context
    this.#context = context
    this.#owned = context.owned
    this.#held = context.held
    this.stats = context.owned.stats
    this.#policy = new ClaimPolicy(clock, onOwnerLost, ownerLostGraceMs)
    const self = (): { readonly incarnation: Incarnation; readonly epoch: number } => this.#self
    const memberKey = (): string => keys.member(nodeId, this.#self.incarnation)
    const { stats } = this
    const batcher = new ClaimBatcher(context, memberKey, stats)
    this.#contest = {
      ...context,
      batcher,
      stats,
      self,
      policy: this.#policy,
      isAwaitingOwners: () => context.isAwaitingOwners?.() === true,
      fateOf: node => context.fateOf?.(node),
      isArriving: node => context.isArriving?.(node) === true,
      isHeld: clientId => this.#held.expiryOf(clientId) !== undefined,
      isActive: () => presence.isActive(),
      generation: () => presence.generation,
      isLive: (node, incarnation) => membership.isLive(node, incarnation),
      liveIncarnation: node => membership.list().find(member => member.nodeId === node)?.incarnation,
    }
    this.#rewrites = new ClaimRewrites({
      ...this.#contest,
      owned: clientId => this.#owned.get(clientId),
    })
    this.#releases = new SessionReleases(context, keys)
    const contest = this.#contest
    this.#successors = new SuccessorWaits(clock, node =>
      contest.liveIncarnation(node) === undefined
        ? contest.fateOf(node) === 'goes-on'
        : contest.isArriving(node),
    )
  }

  /** From now on claims are made under this name. */
  start(incarnation: Incarnation, epoch: number): void {
    this.#self = { incarnation, epoch }
  }

  /** The membership watch has something new. */
  onMembersChanged(): void {
    this.#policy.onMembersChanged(this.#context.membership.list())
    this.#successors.review()
  }

  /** There is a link with another member. */
  onLinked(): void {
    this.#successors.review()
  }

  /**
   * As `SessionOwnership.claim`. Thousands come at once and wait here: what one of them costs is the promises and objects it holds
   * meanwhile, so nothing is awaited that is not needed. Who waits for an owner that goes on elsewhere holds nobody else's place.
   */
  async claim(request: ClaimRequest, endMs = this.#context.clock.now() + SUCCESSOR_MS): Promise<ClaimAnswer> {
    const { clientId } = request
    let awaited: NodeId | undefined
    if (this.#owned.claiming.has(clientId))
      throw new Error(`client id claimed while a claim for it is under way`)
    if (!this.#context.presence.isActive()) return this.#refused('suspended')
    let isAdmitted = false
    this.#owned.claiming.add(clientId)
    try {
      const owned = this.#owned.get(clientId)
      if (owned !== undefined) return await this.#keep(request, owned)
      if (this.#context.isSettling?.() === true) return this.#refused('unavailable')
      this.stats.claims++
      isAdmitted = this.#admission.tryEnter() || (await this.#admission.wait())
      if (!isAdmitted) return this.#refused('unavailable')
      if (this.#releases.isUnderWay(clientId)) await this.#releases.settled(clientId)
      const released = this.#releases.callBack(clientId)
      const will = this.#owned.wills.take(request.will)
      const contest = new ClaimContest(this.#contest, request, will, this.#unsettled.get(clientId))
      const answer = await contest.run()
      if (answer.status === 'claimed') {
        this.#own(request, will, answer.token, released)
        return answer
      }
      this.#giveUp(clientId, will, contest.unsettled, released)
      awaited = contest.awaited
      const isOver = this.#successors.isClosed || this.#context.clock.now() >= endMs
      if (awaited === undefined || isOver) return this.#refused(answer.reason)
    } finally {
      this.#owned.claiming.delete(clientId)
      if (isAdmitted) this.#admission.leave()
    }
    const isThere = this.#contest.liveIncarnation(awaited) !== undefined
    const leftMs = endMs - this.#context.clock.now()
    await this.#successors.of(awaited, isThere ? Math.min(leftMs, LINK_MS) : leftMs)
    return this.claim(request, endMs)
  }

  /**
   * As `SessionOwnership.claimAtOnce`: the first attempt of a contest, in a store that answers at once, for a session that leaves nothing
   * behind.
   */
  claimAtOnce(request: ClaimRequest): FencingToken | undefined {
    const { clientId, cleanStart, will, expiryIntervalSeconds } = request
    const { store, presence, keys, nodeId, random, clock, isSettling, isAwaitingOwners } = this.#context
    if (store.transactAtOnce === undefined || will !== undefined || expiryIntervalSeconds > 0)
      return undefined
    if (!presence.isActive() || isSettling?.() === true) return undefined
    if (!cleanStart && isAwaitingOwners?.() === true) return undefined
    if (this.#owned.get(clientId) !== undefined || this.#owned.claiming.has(clientId)) return undefined
    if (this.#unsettled.has(clientId) || this.#releases.isPending(clientId)) return undefined
    const self = { nodeId, ...this.#self }
    const origin = { self, wish: request, nonce: newNonce(random), sinceMs: clock.wallNow() }
    const transaction = firstClaim(keys, origin)
    const result = store.transactAtOnce(transaction)
    if (result?.succeeded !== true) return undefined
    const token = { epoch: self.epoch, revision: result.revision }
    this.stats.claims++
    this.stats.claimed++
    countWrites(this.stats, transaction.success)
    this.#own(request, undefined, token, undefined)
    return token
  }

  /** As `SessionOwnership.setWill`. */
  setWill(
    clientId: ClientId,
    token: FencingToken,
    will: WillRecord | undefined,
    dueAtMs?: number,
  ): Promise<boolean> {
    const owned = this.#owned.under(clientId, token)
    if (owned === undefined) return Promise.resolve(false)
    this.#owned.wills.giveBack(owned.willBytes)
    const value = this.#owned.wills.take(will, dueAtMs)
    owned.willBytes = value?.length ?? 0
    if (value !== undefined) return this.#rewrites.putWill(clientId, owned, value)
    if (owned.hasWill) this.#rewrites.deleteWill(clientId, owned)
    return Promise.resolve(true)
  }

  /** As `SessionOwnership.setExpiry`. */
  setExpiry(clientId: ClientId, token: FencingToken, seconds: number): void {
    const owned = this.#owned.under(clientId, token)
    if (owned !== undefined) this.#rewrites.setExpiry(clientId, owned, seconds)
  }

  /** As `SessionOwnership.release`. */
  release(clientId: ClientId, token: FencingToken): void {
    const owned = this.#owned.get(clientId)
    if (owned !== undefined && compareTokens(owned.token, token) !== 0) return
    this.#owned.remove(clientId)
    this.#addRelease(clientId, this.#releaseOf(clientId, token, owned))
  }

  /** Whether a write of a refused claim may still be carried out. */
  isUnsettled(clientId: ClientId): boolean {
    return this.#unsettled.has(clientId)
  }

  /** Gives up sessions others have taken. */
  surrender(clientIds: readonly ClientId[]): void {
    for (const clientId of clientIds) {
      const owned = this.#owned.remove(clientId)
      // Its record is another's, but its will is still this node's to clear away.
      if (owned?.hasWill === true) this.#addRelease(clientId, this.#releaseOf(clientId, owned.token, owned))
      this.#held.surrender(clientId)
    }
  }

  /**
   * After the store was restored or emptied, and `start` was called anew: writes the records of everything owned again, and
   * of what is on this node's disk without having been claimed in this life, or was just leaving it, under their tokens, and
   * the wills of what is owned; what has been given away only where the store has an older record of it. Answers what others own
   * by now, which the caller is to surrender; what was leaving is not among it, since its move finds that out. Rejects with
   * COORDINATION_UNAVAILABLE; repeating is harmless.
   */
  async reclaimAll(): Promise<ClientId[]> {
    const willOf = (clientId: ClientId, owned: OwnedRecord): Uint8Array | undefined =>
      this.#willOf(clientId, owned)
    const leaving = this.#held.leaving()
    const given = new Set(leaving.flatMap(({ clientId, departure }) => (departure.isGiven ? clientId : [])))
    const isGiven = (clientId: ClientId): boolean => given.has(clientId)
    const kept = this.#unowned([...this.#held.unclaimed(), ...leaving])
    const moving = new Set(leaving.map(({ clientId }) => clientId))
    // A claim that has begun is refused by now, and does not say who has the session.
    const begun = new Set(
      [...this.#owned.claiming].filter(clientId => this.#owned.get(clientId) === undefined),
    )
    const taken = await reclaim({ ...this.#contest, willOf, isGiven }, [...this.#owned.records, ...kept])
    return taken.filter(clientId => !moving.has(clientId) && !begun.has(clientId))
  }

  /** Sessions on this node's disk that it has not claimed in this life, and of which no claim of it can be under way. */
  unclaimed(): readonly OwnedSession[] {
    const isClaimed = ({ clientId }: OwnedSession): boolean =>
      this.#owned.claiming.has(clientId) ||
      this.#unsettled.has(clientId) ||
      this.#owned.get(clientId) !== undefined
    return [...this.#held.unclaimed()].filter(session => !isClaimed(session))
  }

  /** Sends the releases that wait. */
  close(): Promise<void> {
    this.#successors.close()
    this.#rewrites.close()
    return this.#releases.close()
  }

  /**
   * Clients here whose wills the leader has published, who took this life for dead: to be asked once it is registered again, when
   * no more can be. Rejects with COORDINATION_UNAVAILABLE.
   */
  async findPublishedWills(): Promise<readonly ClientId[]> {
    const isKept = ([clientId, { hasWill }]: [ClientId, OwnedRecord]): boolean =>
      hasWill && !this.#rewrites.isPending(clientId) && !this.#owned.claiming.has(clientId)
    const kept = [...this.#owned.records].filter(isKept).map(([clientId]) => clientId)
    if (kept.length === 0) return []
    const { store, keys, nodeId } = this.#context
    const prefix = keys.willsOf(nodeId, this.#self.incarnation)
    const { entries } = await store.range(prefix)
    const there = new Set(entries.map(({ key }) => key.slice(prefix.length)))
    return kept.filter(clientId => !there.has(clientId))
  }

  #refused(reason: Extract<ClaimAnswer, { status: 'refused' }>['reason']): ClaimAnswer {
    this.stats.refused[reason]++
    return { status: 'refused', reason }
  }

  /** Nothing here is claimed, but it is not to be taken for nobody's. Its will is pending here alone. */
  *#unowned(sessions: Iterable<OwnedSession>): Iterable<readonly [ClientId, OwnedRecord]> {
    for (const { clientId, token } of sessions) {
      const expirySeconds = this.#held.expiryOf(clientId) ?? 0
      const record = { token, modRevision: token.revision, expirySeconds, hasWill: false, willBytes: 0 }
      if (this.#owned.get(clientId) === undefined) yield [clientId, record]
    }
  }

  /** The will of an owned session's client as it is now, to be kept again. */
  #willOf(clientId: ClientId, owned: OwnedRecord): Uint8Array | undefined {
    const kept = owned.hasWill ? this.#held.willOf(clientId) : undefined
    if (kept === undefined) return undefined
    this.#owned.wills.giveBack(owned.willBytes)
    const value = this.#owned.wills.take(kept.will, kept.dueAtMs)
    owned.willBytes = value?.length ?? 0
    return value
  }

  #releaseOf(clientId: ClientId, token: FencingToken, owned: OwnedRecord | undefined): Release {
    const { keys, nodeId } = this.#context
    const willKey = keys.will(nodeId, this.#self.incarnation, clientId)
    const modRevision = owned?.modRevision ?? token.revision
    return { token, modRevision, willKey: owned?.hasWill === true ? willKey : undefined }
  }

  #addRelease(clientId: ClientId, release: Release): void {
    if (this.#releases.add(clientId, release)) return
    this.#context.logger.debug('too many releases wait; a session record stays until it is claimed', {
      clientId,
    })
  }

  /** A session that is owned already: its record need not be asked for, only what it says may change. */
  async #keep(
    { clientId, will, expiryIntervalSeconds }: ClaimRequest,
    owned: OwnedRecord,
  ): Promise<ClaimAnswer> {
    const { token } = owned
    const { generation } = this.#context.presence
    const isExpiryKept = this.#changeExpiry(clientId, owned, expiryIntervalSeconds)
    const isWillKept = await this.setWill(clientId, token, will)
    const isKept = (await isExpiryKept) && isWillKept
    if (!isKept || this.#owned.get(clientId) !== owned) return this.#refused('unavailable')
    // The lease was lost meanwhile: the leader may have published this will.
    if (will !== undefined && this.#context.presence.generation !== generation)
      return this.#refused('suspended')
    return { status: 'claimed', token, resumableToken: token, isTransferred: false }
  }

  /**
   * Lazily, but where a record that says "ends with its connection" is concerned: anybody might take such a session from a
   * dead node at once, though its client had been told that it is kept.
   */
  async #changeExpiry(clientId: ClientId, owned: OwnedRecord, seconds: number): Promise<boolean> {
    if (seconds === this.#rewrites.expiryOf(clientId, owned)) return true
    if (owned.expirySeconds === 0) return this.#rewrites.putExpiry(clientId, owned, seconds)
    this.#rewrites.setExpiry(clientId, owned, seconds)
    return true
  }

  #own(
    { clientId, expiryIntervalSeconds }: ClaimRequest,
    will: Uint8Array | undefined,
    token: FencingToken,
    released: Release | undefined,
  ): void {
    const hasOldWill = will === undefined && released?.willKey !== undefined
    const hasWill = will !== undefined || hasOldWill
    const modRevision = token.revision
    const willBytes = will?.length ?? 0
    const owned = { token, modRevision, expirySeconds: expiryIntervalSeconds, hasWill, willBytes }
    this.#owned.add(clientId, owned)
    this.#unsettled.delete(clientId)
    if (hasOldWill) this.#rewrites.deleteWill(clientId, owned)
  }

  #giveUp(
    clientId: ClientId,
    will: Uint8Array | undefined,
    unsettled: UnsettledWrites,
    released: Release | undefined,
  ): void {
    this.#owned.wills.giveBack(will?.length ?? 0)
    if (released !== undefined) this.#addRelease(clientId, released)
    const isRemembered = this.#unsettled.has(clientId) || this.#unsettled.size < limits.claimsWaitingMax
    if (unsettled.size > 0 && isRemembered) this.#unsettled.set(clientId, unsettled)
  }
}
