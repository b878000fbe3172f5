/** Session ownership for this node: claims sessions, migrates them to other nodes, and detects those taken over. */
import { compareTokens, type ClientId, type FencingToken, type NodeId } from '../core/ids.ts'
import type { Member } from '../core/ports/membership.ts'
import type {
  ClaimAnswer,
  ClaimRequest,
  SessionHolder,
  SessionOwnership,
  SessionPorts,
} from '../core/ports/session-ownership.ts'
import type { WillRecord } from '../core/ports/storage/session-journal.ts'
import type { ContestContext } from './claims/contest-context.ts'
import { OwnedSessions } from './claims/owned-sessions.ts'
import { OwnershipCheck } from './claims/ownership-check.ts'
import { SessionClaims } from './claims/session-claims.ts'
import type { OwnedSession } from './claims/session-readback.ts'
import type { CoordinatorOptions, CoordinatorPorts } from './coordinator-options.ts'
import type { Membership } from './members/membership.ts'
import type { Presence } from './members/presence.ts'
import type { Registration } from './members/registration.ts'
import type { PeerLeases } from './peer-leases/peer-leases.ts'
import type { CoordinationKeys } from './records/keys.ts'
import type { ClusterEpoch } from './store/cluster-epoch.ts'
import { withRetries } from './store/store-calls.ts'
import { HandoffOwner } from './transfer/handoff-owner.ts'
import type { SessionChannel } from './transfer/session-channel.ts'
import { SessionHandoff } from './transfer/session-handoff.ts'
import { SessionTransfer, type StagedSession } from './transfer/session-transfer.ts'
import type { WillPublisherSource } from './wills/due-will.ts'

interface OwnershipContext extends CoordinatorPorts {
  readonly keys: CoordinationKeys
  readonly channel: SessionChannel
  readonly epoch: ClusterEpoch
  readonly registration: Registration
  readonly peerLeases: PeerLeases
  readonly presence: Presence
  readonly membership: Membership
  readonly failureStatusOf: ContestContext['failureStatusOf']
  readonly willPublisher: WillPublisherSource
}

/** How long each startup check of stored or staged sessions is retried while the coordination store is unavailable. */
const VERIFY_TIMEOUT_MS = 30_000

export class ClusterOwnership implements SessionOwnership {
  /** Returns the nodes that have not reclaimed their sessions in a replaced store; none unless `onOwnerLost` is `wait`. */
  readonly awaitedOwners: () => readonly NodeId[]
  readonly #context: OwnershipContext
  readonly #options: CoordinatorOptions
  // Set by `serve`.
  transfer!: SessionTransfer
  handoff!: SessionHandoff
  claims!: SessionClaims
  #handoffOwner!: HandoffOwner
  #check!: OwnershipCheck
  #held!: SessionHolder

  constructor(context: OwnershipContext, options: CoordinatorOptions) {
    this.#context = context
    this.#options = options
    this.awaitedOwners = () => (options.onOwnerLost === 'wait' ? context.epoch.awaited : [])
  }

  /** Connects the session layer, which is built on this object. Call once, before any other method. */
  serve(sessions: SessionPorts): void {
    const context = this.#context
    const { storeSize, transport, epoch, registration, peerLeases, presence, membership } = context
    const { nodeId, leaseTtlMs, onOwnerLost, storedWillBytesMax } = this.#options
    const held = (this.#held = sessions.held)
    const { awaitedOwners } = this
    const owned = new OwnedSessions(context, storedWillBytesMax)
    const shared = {
      ...context,
      nodeId,
      owned,
      held,
      onOwnerLost,
      ownIncarnation: () => registration.incarnation,
      leaseId: () => presence.activeLeaseId,
      isActive: () => presence.isActive(),
      isSettling: () => epoch.isSettling(leaseTtlMs),
      awaitedOwners,
      onHandedOver: () => epoch.noteOwnerChange(),
      others: () => membership.list().filter(member => member.nodeId !== nodeId),
      lastJoin: () => ({ epoch: epoch.current, revision: membership.lastJoinAt }),
      hasSeen: (join: FencingToken) =>
        compareTokens({ epoch: epoch.current, revision: membership.seenUpTo }, join) >= 0,
    }
    const transfer = (this.transfer = new SessionTransfer(shared, owned, sessions))
    const handoff = (this.handoff = new SessionHandoff(shared, transfer))
    this.#handoffOwner = new HandoffOwner({ ...shared, transfer })
    const claims = (this.claims = new SessionClaims({
      ...shared,
      ownerLostGraceMs: leaseTtlMs,
      pausedWithin: presence.pausedWithin,
      mayTakeFrom: peerLeases.mayTakeFrom,
      isNearlyFull: () => storeSize?.isNearQuota() ?? false,
      isAwaitingOwners: () => awaitedOwners().length > 0,
      isFromBackup: epoch.isFromBackup,
      isLinked: node => transport.isUp(node),
      isStaged: clientId => transfer.claimant.isStaged(clientId),
      isLeaving: (clientId, token) => sessions.departures.isLeaving(clientId, token),
      ask: (...request) => handoff.ask(...request),
    }))
    transport.addPeerListener({ onPeerUp: () => claims.reviewWaits(), onPeerDown: () => undefined })
    this.#check = new OwnershipCheck({ ...shared, leaseTtlMs, claims, departures: sessions.departures })
    presence.findLostBy(() => this.#check.findLost())
  }

  /** Implements `SessionOwnership.claim`. Also confirms a migration to the old owner, or discards staged state that was not used. */
  async claim(request: ClaimRequest): Promise<ClaimAnswer> {
    const answer = await this.claims.claim(request)
    const { clientId, expiryIntervalSeconds } = request
    if (answer.status === 'claimed' && expiryIntervalSeconds > 0) this.#context.epoch.noteClaim(answer.token)
    if (answer.status === 'claimed' && answer.isTransferred) this.transfer.taken(clientId)
    // Keep the staged state if a write of a refused claim may have made this node the session's owner, or still may.
    else if (!this.claims.isUnsettled(clientId)) this.transfer.claimant.discard(clientId)
    return answer
  }

  /** Implements `SessionOwnership.claimAtOnce`. */
  claimAtOnce(request: ClaimRequest): FencingToken | undefined {
    return this.transfer.claimant.isStaged(request.clientId) ? undefined : this.claims.claimAtOnce(request)
  }

  mayAcknowledge(): boolean {
    return this.#context.presence.isActive()
  }

  boundUser(clientId: ClientId): string | undefined {
    return this.claims.boundUser(clientId)
  }

  bind(clientId: ClientId, token: FencingToken, user: string): Promise<boolean> {
    return this.claims.bind(clientId, token, user)
  }

  release(clientId: ClientId, token: FencingToken): void {
    this.claims.release(clientId, token)
  }

  setWill(
    clientId: ClientId,
    token: FencingToken,
    will: WillRecord | undefined,
    dueAtMs?: number,
  ): Promise<boolean> {
    return this.claims.wills.set(clientId, token, will, dueAtMs)
  }

  isWillLeftOut(clientId: ClientId): boolean {
    return this.claims.wills.isLeftOut(clientId)
  }

  setExpiry(clientId: ClientId, token: FencingToken, seconds: number): void {
    this.claims.setExpiry(clientId, token, seconds)
  }

  /**
   * Asks `nodeId` to claim the session although its client is not connected there. Returns false if this node has no such session, or
   * the offer fails or times out. If this node has not claimed the stored session and another node already owns it, discards the local
   * state instead and returns true: an offer would disconnect the client from that owner.
   */
  async offer(clientId: ClientId, nodeId: NodeId): Promise<boolean> {
    const expirySeconds = this.#held.expiryOf(clientId)
    if (expirySeconds === undefined) return false
    if (this.#held.isUnclaimed(clientId)) {
      const { outcome } = await this.transfer.outcomes.find(clientId)
      if (outcome === 'moved' && this.#held.isUnclaimed(clientId)) {
        this.#held.surrender(clientId)
        return true
      }
    }
    return this.transfer.offer(clientId, nodeId, expirySeconds)
  }

  /**
   * Returns the sessions stored by earlier incarnations that were superseded and must be discarded: the record is
   * missing or has another token, unless an earlier incarnation of this node claimed it again and crashed before persisting
   * the new token. If the coordination store was replaced (since this node last saw it, or during the check), a missing or older
   * record is rewritten instead, and only a newer record supersedes a session. Rejects with COORDINATION_UNAVAILABLE.
   */
  verifyStored(sessions: Iterable<OwnedSession>): Promise<ClientId[]> {
    return withRetries(this.#context, VERIFY_TIMEOUT_MS, () => this.#check.findSuperseded(sessions))
  }

  /** Like `verifyStored`, for a node that has started. Resolves with undefined while the store is unavailable or being replaced. */
  verifyDeferred(sessions: Iterable<OwnedSession>): Promise<ClientId[] | undefined> {
    return this.#check.findSupersededWhileActive(sessions)
  }

  /**
   * Checks the sessions that were staged when an earlier incarnation ended. Returns the token of each one whose ownership record
   * shows that it migrated here; the caller discards the rest. Rejects with COORDINATION_UNAVAILABLE.
   */
  async verifyStaged(sessions: readonly StagedSession[]): Promise<ReadonlyMap<ClientId, FencingToken>> {
    const tokens = new Map<ClientId, FencingToken>()
    for (const { clientId, from } of sessions) {
      const token = await withRetries(this.#context, VERIFY_TIMEOUT_MS, () =>
        this.transfer.outcomes.tokenOfStaged(clientId, from),
      )
      if (token !== undefined) tokens.set(clientId, token)
    }
    return tokens
  }

  /**
   * Resumes migrations that an earlier incarnation left unfinished and starts answering the takeover requests that nodes
   * without a link send through the coordination store. Call after loading the stored and staged sessions and starting the transport.
   */
  resumeMigrations(): void {
    this.transfer.owner.resume()
    this.#handoffOwner.start(this.#context.registration.incarnation)
  }

  /** Called when the node resumes: surrenders the `lost` sessions, and disconnects the clients whose wills the leader published. */
  resumed(lost: readonly ClientId[]): void {
    this.#check.resumed(lost)
  }

  onMembersChanged(members: readonly Member[]): void {
    this.claims.onMembersChanged()
    this.handoff.onMembersChanged(members)
  }

  /** Stops migrations, record updates and the waits for owners. Resolves when pending releases have been sent or given up. */
  close(): Promise<void> {
    this.handoff.close()
    this.#handoffOwner.close()
    this.transfer.close()
    return this.claims.close()
  }
}
