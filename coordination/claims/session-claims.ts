/**
 * Claims and releases session ownership by compare-and-swap on each client id's record.
 *
 * It also updates stored expiry intervals. `SessionHolder` holds the sessions, and `OwnedSessions` tracks what this node owns.
 */
import { supports } from '../../core/capabilities.ts'
import {
  compareTokens,
  type ClientId,
  type FencingToken,
  type Incarnation,
  type NodeId,
} from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import type { Member } from '../../core/ports/membership.ts'
import type {
  ClaimAnswer,
  ClaimRequest,
  SessionHolder,
  ClaimRefusal,
} from '../../core/ports/session-ownership.ts'
import { ClaimSlots } from './claim-slots.ts'
import { ClaimBatcher } from './claim-batcher.ts'
import { ClaimContest, type UnsettledWrites } from './claim-contest.ts'
import type { ContestContext } from './contest-context.ts'
import { ClaimPolicy, type PolicyContext } from './claim-policy.ts'
import { reclaim } from './claim-reclaim.ts'
import { ClaimRewrites } from './claim-rewrites.ts'
import { countWrites, type ClaimStats } from './claim-stats.ts'
import { firstClaim } from './claim-swap.ts'
import { OwnRecordScan } from './own-record-scan.ts'
import type { StoredOwnership } from '../records/session-record.ts'
import type { Membership } from '../members/membership.ts'
import type { Presence } from '../members/presence.ts'
import type { OwnedSessions, OwnedRecord } from './owned-sessions.ts'
import type { OwnedSession } from './session-readback.ts'
import { SessionReleases, type Release } from './session-releases.ts'
import { newNonce } from '../store/store-calls.ts'
import { StoredWills } from '../wills/stored-wills.ts'
import type { WillPublisherSource } from '../wills/due-will.ts'
import { OwnerWaits } from './owner-waits.ts'
import { PreviousWills } from '../wills/previous-will.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface ClaimsContext
  extends
    CoordinationContext,
    PolicyContext,
    Pick<
      ContestContext,
      | 'ask'
      | 'isStaged'
      | 'isLeaving'
      | 'mayTakeFrom'
      | 'isNearlyFull'
      | 'isAwaitingOwners'
      | 'failureStatusOf'
    > {
  readonly owned: OwnedSessions
  readonly held: SessionHolder
  readonly presence: Pick<Presence, 'isActive' | 'generation'>
  readonly membership: Pick<Membership, 'isLive' | 'withPending'>
  readonly willPublisher: WillPublisherSource
  readonly isFromBackup: (entry: CoordinationEntry) => boolean
  /** True if the store was replaced so recently that owners may not have reclaimed their sessions. */
  readonly isSettling: () => boolean
  /** True if the link to the node is up. */
  readonly isLinked: (nodeId: NodeId) => boolean
}

/**
 * How long a claim is retried while its owner fails over or restarts. Clients typically stop waiting for CONNACK after 30 s. The last wait
 * can overrun this if it shares another claim's timer; see `OwnerWaits.of`.
 */
const FAILOVER_WAIT_MS = 25_000
/** How long to wait for a link to a promoted replica or a starting node before retrying the claim. */
const LINK_MS = 2000

export class SessionClaims {
  readonly stats: ClaimStats
  readonly wills: StoredWills
  /** Returns sessions that `reclaimAll` must treat as unclaimed, and so reclaim under the token that they now have. May reject like it. */
  beforeReclaim: (() => Promise<readonly ClientId[]>) | undefined
  readonly #context: ClaimsContext
  readonly #contest: ContestContext
  readonly #releases: SessionReleases
  readonly #rewrites: ClaimRewrites
  readonly #scan: OwnRecordScan
  readonly #policy: ClaimPolicy
  readonly #owned: OwnedSessions
  readonly #held: SessionHolder
  readonly #failoverWaits: OwnerWaits
  readonly #linkWaits: OwnerWaits
  readonly #slots = new ClaimSlots()
  /** Swaps left by refused claims. Each swap may have been applied, or may still be. */
  readonly #unsettled = new Map<ClientId, UnsettledWrites>()
  #self: { readonly incarnation: Incarnation; readonly epoch: number } = { incarnation: 0, epoch: 0 }

  constructor(context: ClaimsContext) {
    const { clock, keys, nodeId, presence, membership } = context
    this.#context = context
    this.#owned = context.owned
    this.#held = context.held
    this.stats = context.owned.stats
    this.#policy = new ClaimPolicy(context)
    const self = (): { readonly incarnation: Incarnation; readonly epoch: number } => this.#self
    const memberKey = (): string => keys.member(nodeId, this.#self.incarnation)
    const { stats } = this
    const batcher = new ClaimBatcher(context, memberKey, stats)
    const unlinked = (node: NodeId): Member | undefined =>
      context.isLinked(node) ? undefined : membership.withPending().find(({ nodeId }) => nodeId === node)
    this.#linkWaits = new OwnerWaits(clock, node => unlinked(node) !== undefined)
    this.#contest = {
      ...context,
      batcher,
      stats,
      self,
      policy: this.#policy,
      previousWills: new PreviousWills({ ...context, batcher }, this.#policy),
      isArriving: node => {
        const member = unlinked(node)
        return member?.promotedReplica !== undefined || member?.state === 'joining'
      },
      awaitLink: (node, withinMs) => unlinked(node) && this.#linkWaits.of(node, withinMs),
      judgeUser: (clientId, check) => this.#held.judgeUser?.(clientId, check),
      checksUsers: node =>
        membership.withPending().some(member => member.nodeId === node && supports(member, 'userChecks')),
      isHeld: clientId => this.#held.isUnclaimed(clientId),
      hasState: clientId => this.#held.expiryOf(clientId) !== undefined || context.isStaged(clientId),
      isActive: () => presence.isActive(),
      generation: () => presence.generation,
      isLive: (node, incarnation) => membership.isLive(node, incarnation),
      liveIncarnation: node => membership.withPending().find(member => member.nodeId === node)?.incarnation,
    }
    this.#rewrites = new ClaimRewrites({
      ...this.#contest,
      owned: clientId => this.#owned.get(clientId),
    })
    this.#releases = new SessionReleases(context)
    this.wills = new StoredWills({ ...context, self, rewrites: this.#rewrites })
    this.#scan = new OwnRecordScan({
      ...context,
      memberCount: () => Math.max(1, membership.withPending().length),
      isActive: () => presence.isActive() && !context.isSettling(),
      onRecord: (clientId, record) => this.#releaseIfOrphaned(clientId, record),
      onPassEnd: () => {
        for (const clientId of this.#unsettled.keys())
          if (!this.#isInUse(clientId)) this.#unsettled.delete(clientId)
      },
    })
    const contest = this.#contest
    this.#failoverWaits = new OwnerWaits(clock, node =>
      contest.liveIncarnation(node) === undefined
        ? contest.failureStatusOf(node) === 'failing-over'
        : contest.isArriving(node),
    )
  }

  start(incarnation: Incarnation, epoch: number, dirAgeMs = 0): void {
    this.#self = { incarnation, epoch }
    this.#scan.start(dirAgeMs)
  }

  onMembersChanged(): void {
    this.#policy.onMembersChanged(this.#context.membership.withPending())
    this.reviewWaits()
  }

  /** Call when a link comes up or a node retires. */
  reviewWaits(): void {
    this.#failoverWaits.review()
    this.#linkWaits.review()
  }

  /**
   * Implements `SessionOwnership.claim`. Thousands of claims can wait here at once, so it avoids needless awaits and
   * the memory they hold. A claim that waits for a failover does not occupy a slot.
   */
  async claim(
    request: ClaimRequest,
    endMs = this.#context.clock.now() + FAILOVER_WAIT_MS,
    previous?: ClaimContest,
  ): Promise<ClaimAnswer> {
    const { clientId } = request
    let awaited: NodeId | undefined
    let contest: ClaimContest
    if (this.#owned.claiming.has(clientId))
      throw new Error(`a claim for this client id is already in progress`)
    if (!this.#context.presence.isActive()) return this.#refused('suspended')
    let hasSlot = false
    this.#owned.claiming.add(clientId)
    try {
      const owned = this.#owned.get(clientId)
      if (owned !== undefined) return await this.#claimOwned(request, owned)
      if (this.#context.isSettling()) return this.#refused('unavailable')
      this.stats.claims++
      hasSlot = this.#slots.tryEnter() || (await this.#slots.wait())
      if (!hasSlot) return this.#refused('unavailable')
      if (this.#releases.isInFlight(clientId)) await this.#releases.settled(clientId)
      const released = this.#releases.cancel(clientId)
      const will = this.#owned.willBudget.take(clientId, request.will)
      contest = new ClaimContest(this.#contest, request, will, this.#unsettled.get(clientId), previous)
      const answer = await contest.run()
      if (answer.status === 'claimed') {
        this.#own(request, will, answer.token, released, contest.user, contest.takenFrom)
        return answer
      }
      this.#abandon(clientId, will, contest.unsettled, released)
      if (contest.isAbandoned) return answer // not counted, because no client is refused
      awaited = contest.awaited
      const isOver = this.#failoverWaits.isClosed || this.#context.clock.now() >= endMs
      if (awaited === undefined || isOver) return this.#refused(answer.reason)
    } finally {
      this.#owned.claiming.delete(clientId)
      if (hasSlot) this.#slots.leave()
    }
    const isLive = this.#contest.liveIncarnation(awaited) !== undefined
    const leftMs = endMs - this.#context.clock.now()
    await this.#failoverWaits.of(awaited, isLive ? Math.min(leftMs, LINK_MS) : leftMs)
    return this.claim(request, endMs, contest)
  }

  /**
   * Implements `SessionOwnership.claimAtOnce`: a synchronous claim for a session with no will and an expiry interval of 0,
   * if the store supports it. On undefined, the caller must use `claim`.
   */
  claimAtOnce(request: ClaimRequest): FencingToken | undefined {
    const { clientId, cleanStart, will, expiryIntervalSeconds } = request
    const { store, presence, keys, nodeId, random, clock, isSettling, isAwaitingOwners } = this.#context
    if (store.transactAtOnce === undefined || will !== undefined || expiryIntervalSeconds > 0)
      return undefined
    if (!presence.isActive() || isSettling()) return undefined
    if (!cleanStart && isAwaitingOwners()) return undefined
    if (this.#owned.get(clientId) !== undefined || this.#owned.claiming.has(clientId)) return undefined
    if (this.#unsettled.has(clientId) || this.#releases.isPending(clientId)) return undefined
    const self = { nodeId, ...this.#self }
    const origin = { self, request, nonce: newNonce(random), sinceMs: clock.wallNow(), user: request.user }
    const transaction = firstClaim(keys, origin)
    const result = store.transactAtOnce(transaction)
    if (result?.succeeded !== true) return undefined
    const token = { epoch: self.epoch, revision: result.revision }
    this.stats.claims++
    this.stats.claimed++
    countWrites(this.stats, transaction.success)
    this.#own(request, undefined, token, undefined, request.user)
    return token
  }

  /** Implements `SessionOwnership.boundUser`. */
  boundUser(clientId: ClientId): string | undefined {
    return this.#owned.get(clientId)?.user
  }

  /** Implements `SessionOwnership.bind`. */
  bind(clientId: ClientId, token: FencingToken, user: string): Promise<boolean> {
    const owned = this.#owned.under(clientId, token)
    if (owned === undefined) return Promise.resolve(false)
    return this.#rewrites.putUser(clientId, owned, user === '' ? undefined : user)
  }

  /** Implements `SessionOwnership.setExpiry`. */
  setExpiry(clientId: ClientId, token: FencingToken, seconds: number): void {
    const owned = this.#owned.under(clientId, token)
    if (owned !== undefined) this.#rewrites.setExpiry(clientId, owned, seconds)
  }

  /** Implements `SessionOwnership.release`. */
  release(clientId: ClientId, token: FencingToken): void {
    const owned = this.#owned.get(clientId)
    if (owned !== undefined && compareTokens(owned.token, token) !== 0) return
    this.#owned.release(clientId)
    this.#addRelease(clientId, this.#releaseOf(clientId, token, owned))
  }

  /**
   * True if a refused claim for this client id left a swap that may have been applied, or may still be. At most
   * `limits.claimsWaitingMax` client ids are remembered.
   */
  isUnsettled(clientId: ClientId): boolean {
    return this.#unsettled.has(clientId)
  }

  /** Drops sessions that other nodes have taken over or ended. */
  surrender(clientIds: readonly ClientId[]): void {
    for (const clientId of clientIds) {
      const owned = this.#owned.release(clientId)
      this.#held.surrender(clientId)
      if (owned?.hasWill !== true) continue
      // This node no longer owns the record, but must still delete its own will key.
      this.#held.whenWillSettled(clientId, () =>
        this.#addRelease(clientId, this.#releaseOf(clientId, owned.token, owned)),
      )
    }
  }

  /**
   * Rewrites records after the store was restored or emptied; call `start` first. Covers owned sessions and their
   * wills, and unclaimed or migrating sessions on disk, all under their existing tokens. A session already handed over
   * is written only if the store still has a record of it. Returns the sessions whose record has a newer token, for the
   * caller to surrender, except those that are migrating, or are being claimed and not yet owned. Rejects with
   * COORDINATION_UNAVAILABLE; safe to retry.
   */
  async reclaimAll(): Promise<ClientId[]> {
    for (const clientId of (await this.beforeReclaim?.()) ?? []) this.#owned.release(clientId)
    const willOf = (clientId: ClientId, owned: OwnedRecord): Uint8Array | undefined =>
      this.wills.encodedOf(clientId, owned)
    const leaving = this.#held.leaving()
    const handedOver = new Set(
      leaving.flatMap(({ clientId, departure }) => (departure.isHandedOver ? clientId : [])),
    )
    const isHandedOver = (clientId: ClientId): boolean => handedOver.has(clientId)
    const kept = this.#unowned([...this.#held.unclaimed(), ...leaving])
    const moving = new Set(leaving.map(({ clientId }) => clientId))
    // Stored sessions with a claim in progress are reclaimed too, because the epoch change may fail that claim. They are not reported as
    // taken: a newer record may be the claim's own swap.
    const begun = new Set(
      [...this.#owned.claiming].filter(clientId => this.#owned.get(clientId) === undefined),
    )
    const taken = await reclaim({ ...this.#contest, willOf, isHandedOver }, [...this.#owned.records, ...kept])
    return taken.filter(clientId => !moving.has(clientId) && !begun.has(clientId))
  }

  /** Returns the sessions of `SessionHolder.unclaimed`, except those that are owned here, are being claimed or have an unsettled swap. */
  unclaimed(): readonly OwnedSession[] {
    const isClaimed = ({ clientId }: OwnedSession): boolean =>
      this.#owned.claiming.has(clientId) ||
      this.#unsettled.has(clientId) ||
      this.#owned.get(clientId) !== undefined
    return [...this.#held.unclaimed()].filter(session => !isClaimed(session))
  }

  /** Stops record rewrites and the waits for owners, then sends the pending releases. */
  close(): Promise<void> {
    this.#failoverWaits.close()
    this.#linkWaits.close()
    this.#rewrites.close()
    this.#scan.stop()
    return this.#releases.close()
  }

  #refused(reason: ClaimRefusal): ClaimAnswer {
    this.stats.refused[reason]++
    return { status: 'refused', reason }
  }

  /** Yields records for those of `sessions` that are not in `OwnedSessions`. Their wills are not included. */
  *#unowned(sessions: Iterable<OwnedSession>): Iterable<readonly [ClientId, OwnedRecord]> {
    for (const { clientId, token } of sessions) {
      const expirySeconds = this.#held.expiryOf(clientId) ?? 0
      const user = this.#held.userOf?.(clientId)
      const record = { token, modRevision: token.revision, expirySeconds, hasWill: false, willBytes: 0, user }
      if (this.#owned.get(clientId) === undefined) yield [clientId, record]
    }
  }

  #releaseOf(clientId: ClientId, token: FencingToken, owned: OwnedRecord | undefined): Release {
    const { keys, nodeId } = this.#context
    const willKey = keys.will(nodeId, this.#self.incarnation, clientId)
    const modRevision = owned?.modRevision ?? token.revision
    return { token, modRevision, willKey: owned?.hasWill === true ? willKey : undefined }
  }

  #isInUse(clientId: ClientId): boolean {
    const isClaimed = this.#owned.get(clientId) !== undefined || this.#owned.claiming.has(clientId)
    return isClaimed || this.#contest.hasState(clientId)
  }

  /** An earlier incarnation's will is left to the leader. One of this incarnation belongs to a CONNECT that was refused. */
  #releaseIfOrphaned(clientId: ClientId, { token, modRevision, incarnation }: StoredOwnership): void {
    const { keys, nodeId } = this.#context
    if (incarnation > this.#self.incarnation || this.#isInUse(clientId) || this.#releases.isPending(clientId))
      return
    const willKey =
      incarnation === this.#self.incarnation ? keys.will(nodeId, incarnation, clientId) : undefined
    this.#addRelease(clientId, { token, modRevision, willKey })
  }

  #addRelease(clientId: ClientId, release: Release): void {
    if (this.#releases.add(clientId, release)) return
    this.#context.logger.debug(
      'too many pending releases; the session record stays until the next claim or scan',
      {
        event: 'session.release-skipped',
        clientId,
      },
    )
  }

  /** Claims a session this node already owns: only its will and expiry interval may need writing. */
  async #claimOwned(
    { clientId, will, expiryIntervalSeconds, user }: ClaimRequest,
    owned: OwnedRecord,
  ): Promise<ClaimAnswer> {
    const { token } = owned
    const { generation } = this.#context.presence
    const verdict =
      user === undefined ? 'allow' : this.#held.judgeUser?.(clientId, { user, boundTo: owned.user })
    if (verdict === 'refuse') return this.#refused('bound')
    const isExpiryKept = this.#changeExpiry(clientId, owned, expiryIntervalSeconds)
    const isWillKept = await this.wills.set(clientId, token, will)
    const isKept = (await isExpiryKept) && isWillKept
    if (!isKept || this.#owned.get(clientId) !== owned) return this.#refused('unavailable')
    // Refuse if the lease was lost meanwhile: the leader may already have published this will and deleted it from the store.
    if (will !== undefined && this.#context.presence.generation !== generation)
      return this.#refused('suspended')
    const resumableToken = verdict === 'replace' ? undefined : token
    return { status: 'claimed', token, resumableToken, isTransferred: false }
  }

  /**
   * Stores a new expiry interval. The write is awaited only if the record has expiry 0: if this node died before the write,
   * another node could start the session afresh, although the client was told that it persists.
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
    user: string | undefined,
    takenFrom?: NodeId,
  ): void {
    const hasOldWill = will === undefined && released?.willKey !== undefined
    const hasWill = will !== undefined || hasOldWill
    const modRevision = token.revision
    const willBytes = will?.length ?? 0
    const owned: OwnedRecord = {
      token,
      modRevision,
      expirySeconds: expiryIntervalSeconds,
      hasWill,
      willBytes,
    }
    if (user) owned.user = user
    if (takenFrom !== undefined) owned.takenFrom = takenFrom
    this.#owned.add(clientId, owned)
    this.#unsettled.delete(clientId)
    if (hasOldWill) this.#rewrites.deleteWill(clientId, owned)
  }

  #abandon(
    clientId: ClientId,
    will: Uint8Array | undefined,
    unsettled: UnsettledWrites,
    released: Release | undefined,
  ): void {
    this.#owned.willBudget.refund(clientId, will?.length ?? 0)
    if (released !== undefined) this.#addRelease(clientId, released)
    const isRemembered = this.#unsettled.has(clientId) || this.#unsettled.size < limits.claimsWaitingMax
    if (unsettled.size > 0 && isRemembered) this.#unsettled.set(clientId, unsettled)
  }
}
