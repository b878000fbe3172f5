/**
 * Establishes the session for a CONNECT: claims the client id, resumes or creates the session, and passes it to `SessionAttacher`.
 *
 * `SessionOwnership` decides who owns a client id. This class stores no sessions and serves none before its claim has
 * succeeded. Invariants: at most one claim per client id is in progress, and it serves the latest CONNECT; a session is resumed only
 * if it is on this node or has migrated here [MQTT-3.2.2-3].
 *
 * A CONNECT that makes a will on this node due takes two rounds (PROTOCOL 11.6). The first claims the session as it is, so that a refusal
 * changes nothing, and then closes the old connection. The second begins once the will is confirmed.
 */
import { NEVER_EXPIRES } from '../../../core/limits.ts'
import { compareTokens, type ClientId, type FencingToken, type NodeId } from '../../../core/ids.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import type { ClaimAnswer, ClaimRequest } from '../../../core/ports/session-ownership.ts'
import type { UserVerdict } from '../../../core/user-binding.ts'
import { ConnackEncoder, refuseConnect, type ConnectClaims, type ConnectRequest } from './connect-request.ts'
import type { ConnectionServices } from './connection-services.ts'
import { SessionAttacher } from './session-attacher.ts'
import type { SessionArrivals } from '../migration/session-arrivals.ts'
import type { HeldSessions } from '../session/held-sessions.ts'
import { makeSession } from '../queue-port.ts'
import type { Wills } from '../wills/wills.ts'
import type { Session } from '../session/session.ts'
import { userTagOf } from '../session/session-binding.ts'
import { SessionRights } from '../session/session-rights.ts'
import type { AbandonedSessions } from '../session/abandoned/abandoned-sessions.ts'
import type { SessionComponents } from '../session/session-components.ts'

/** How often a CONNECT checks whether the previous connection's `PublishGate` still delays it. */
const TAKEOVER_POLL_MS = 10

interface EstablisherComponents extends SessionComponents {
  readonly abandoned: Pick<AbandonedSessions, 'endOneOf'>
  readonly arrivals: Pick<SessionArrivals, 'isStaged' | 'activate'>
}

export class SessionEstablisher {
  readonly #services: ConnectionServices
  readonly #components: EstablisherComponents
  readonly #claims: ConnectClaims
  readonly #held: HeldSessions
  readonly #wills: Wills
  readonly #connacks: ConnackEncoder
  readonly #attacher: SessionAttacher
  /**
   * CONNECTs that wait for a claim that is not their user's, because its outcome decides whom the session is bound to, or for a CONNECT
   * with a PUBLISH behind it, which a takeover would discard.
   */
  readonly #deferred = new Map<ClientId, ConnectRequest[]>()

  constructor(services: ConnectionServices, components: EstablisherComponents) {
    this.#services = services
    this.#components = components
    this.#claims = components.claims
    this.#held = components.held
    this.#wills = components.wills
    this.#connacks = new ConnackEncoder(services.options)
    this.#attacher = new SessionAttacher(services, components, this.#connacks, clientId =>
      this.#resumeDeferred(clientId),
    )
  }

  /** Finds, claims and attaches the session for a CONNECT, and sends CONNACK, possibly asynchronously. */
  connect(request: ConnectRequest): void {
    const { clientId, connection } = request
    const { ownership } = this.#services
    connection.state = 'claiming'
    const isLimited = request.packetBytesMax < Infinity
    const fault = isLimited && connection.oversizeFault(this.#connacks.of(request, false).length)
    if (fault) {
      connection.fail(fault)
      return
    }
    if (!ownership.mayAcknowledge()) {
      refuseConnect(request, 'suspended')
      return
    }
    if (
      this.#held.hasNewerConnection(clientId, connection.connectAtMs, this.#claims.get(clientId)?.connection)
    )
      return refuseConnect(request, 'contended')
    if (this.#wills.isUnsettled(clientId)) return this.#retryAfterWill(request)
    const user = userTagOf(connection, this.#services.access.policy)
    const verdict = this.#judgeUser(clientId, user)
    if (verdict === 'refuse') return refuseConnect(request, 'bound')
    if (user !== undefined && this.#isClaimedForOther(clientId, user)) return this.#defer(request)
    const earlier = (this.#claims.get(clientId) ?? this.#components.pending.requestOf(clientId))?.connection
    if (earlier?.state === 'claiming' && earlier.hasBufferedPublish) return this.#defer(request)
    if (this.#held.get(clientId)?.client?.connection.publishGate?.delaysTakeover() === true)
      return this.#retryTakeover(request)
    this.#held.cancelConnect(clientId)
    if (this.#claims.has(clientId)) {
      const rival = this.#claims.get(clientId)
      this.#claims.set(clientId, request) // the claim in progress serves the latest CONNECT
      rival?.connection.abort('taken-over', 'taken over by a later CONNECT with the same client id')
      return
    }
    const session = this.#held.get(clientId)
    if (session === undefined && this.#lacksCapacity(request)) {
      refuseConnect(request, 'full')
      return
    }
    const will = this.#storedWillOf(request)
    const isChanged = request.expiryIntervalSeconds !== session?.expiryIntervalSeconds
    if (session?.isClaimed !== true || will !== undefined || isChanged || verdict === 'replace')
      this.#claim(request, user, will)
    else this.#establish(request, session.token, true)
  }

  #retryTakeover(request: ConnectRequest): void {
    this.#services.clock.schedule(TAKEOVER_POLL_MS, () => this.#retry(request))
  }

  #retryAfterWill(request: ConnectRequest): void {
    this.#wills.expedite(request.clientId, () => this.#retry(request))
  }

  #retry(request: ConnectRequest): void {
    if (request.connection.state !== 'closed') this.connect(request)
  }

  /** Claims a session that has no connected client. Resolves to false if the claim fails or cannot start. */
  async claimUnattended(
    clientId: ClientId,
    expiryIntervalSeconds: number,
    offeredBy?: NodeId,
  ): Promise<boolean> {
    if (this.#held.get(clientId)?.isClaimed === true) return true
    if (this.#services.queues?.isDisowned(clientId) === true) return false
    if (this.#claims.has(clientId) || !this.#services.ownership.mayAcknowledge()) return false
    if (this.#wills.isUnsettled(clientId)) return false
    this.#claims.set(clientId, undefined)
    // A CONNECT may join the claim, which continues if that connection closes.
    const attempt = () => {
      const connection = this.#claims.get(clientId)?.connection
      return connection?.isAbandoned === false ? connection : undefined
    }
    const claim = {
      clientId,
      cleanStart: false,
      expiryIntervalSeconds,
      will: undefined,
      offeredBy,
      keepsUser: true,
      attempt,
    }
    const answer = await this.#verifyAndClaim(claim)
    this.#onClaimed(clientId, undefined, answer)
    this.#resumeDeferred(clientId)
    return answer.status === 'claimed'
  }

  onCommitted(): void {
    this.#attacher.onCommitted()
  }

  /** Call when a connection closes before its CONNACK, because other CONNECTs may be waiting for it. */
  onAborted(clientId: ClientId): void {
    if (this.#deferred.has(clientId)) this.#services.clock.defer(() => this.#resumeDeferred(clientId))
  }

  /** True if the node has no capacity for a new session. A persistent one needs disk and memory, others only memory. */
  #lacksCapacity({ expiryIntervalSeconds }: ConnectRequest): boolean {
    const { room } = this.#services
    return expiryIntervalSeconds > 0 ? room.isFull : room.isExhausted
  }

  /** A clean session needs the disk too if the coordination store could not take its will. */
  #lacksSpaceForWill({ clientId, expiryIntervalSeconds }: ConnectRequest): boolean {
    const { room, ownership } = this.#services
    return expiryIntervalSeconds === 0 && room.isFull && ownership.isWillLeftOut(clientId)
  }

  /** For a session that this node has not claimed, the claim checks the user. */
  #judgeUser(clientId: ClientId, user: string | undefined): UserVerdict | undefined {
    if (user === undefined || this.#held.get(clientId)?.isClaimed !== true) return undefined
    return this.#held.judgeUser(clientId, { user, boundTo: this.#services.ownership.boundUser(clientId) })
  }

  /** True if a claim is in progress that has not checked this CONNECT's user. */
  #isClaimedForOther(clientId: ClientId, user: string): boolean {
    const rival = this.#claims.get(clientId)
    return rival === undefined
      ? this.#claims.has(clientId)
      : userTagOf(rival.connection, this.#services.access.policy) !== user
  }

  #defer(request: ConnectRequest): void {
    this.#deferred.getOrInsert(request.clientId, []).push(request)
  }

  #resumeDeferred(clientId: ClientId): void {
    const deferred = this.#deferred.get(clientId)
    if (deferred === undefined) return
    this.#deferred.delete(clientId)
    for (const request of deferred) this.#retry(request)
  }

  /** Returns false if the tenant has no room for a new session, even in place of an abandoned one. */
  #makeRoomIn(tenant: string | undefined): boolean {
    if (tenant === undefined) return true
    if (this.#isTenantFull(tenant)) this.#components.abandoned.endOneOf(tenant)
    return !this.#isTenantFull(tenant)
  }

  #isTenantFull(tenant: string): boolean {
    const quotas = this.#services.access.policy.rules?.tenants?.active.get(tenant)
    return this.#held.sessionsOf(tenant) >= (quotas?.sessionsMax ?? Infinity)
  }

  #claim(request: ConnectRequest, user: string | undefined, will: ClaimRequest['will']): void {
    const { clientId, cleanStart, expiryIntervalSeconds } = request
    const session = this.#held.get(clientId)
    const isFirstRound =
      session !== undefined &&
      session.departure === undefined &&
      decide(request, session, true) === 'publish-will'
    const attempt = () => this.#claims.get(clientId)?.connection
    const claim = { clientId, cleanStart, expiryIntervalSeconds, will, user, attempt }
    if (isFirstRound) {
      claim.cleanStart = false
      claim.expiryIntervalSeconds = session.expiryIntervalSeconds
      claim.will = this.#wills.storedOf(session)?.will ?? will
    } else {
      const token = this.#services.ownership.claimAtOnce(claim)
      if (token !== undefined) return this.#establish(request, token, false)
    }
    this.#claims.set(clientId, request)
    const wasClaimed = session?.isClaimed === true
    void this.#verifyAndClaim(claim).then(answer => {
      // A session that ends during the claim releases the ownership on which the claim relies.
      if (answer.status === 'refused' && wasClaimed && session.isEnded) this.#startOver(clientId)
      else this.#onClaimed(clientId, request, answer, isFirstRound)
      this.#resumeDeferred(clientId)
    })
  }

  #startOver(clientId: ClientId): void {
    const request = this.#claims.get(clientId)
    this.#claims.delete(clientId)
    if (request !== undefined) this.#retryAfterWill(request)
  }

  /** Returns the will if the claim has to write it to the coordination store before CONNACK. */
  #storedWillOf({ will, clientId, connection, expiryIntervalSeconds }: ConnectRequest): ClaimRequest['will'] {
    if (will === undefined || !this.#wills.needsStore(expiryIntervalSeconds)) return undefined
    const { username = '', grant } = connection
    const rights = SessionRights.of(clientId, this.#services.access.policy, username, grant?.rules)
    return this.#wills.recordOf(will, rights)
  }

  /** The claim overwrites the ownership record, which is the only evidence of whether a session with `mayBeStale` is current. */
  #verifyAndClaim(claim: ClaimRequest): Promise<ClaimAnswer> {
    const { ownership } = this.#services
    const session = this.#held.get(claim.clientId)
    if (session?.mayBeStale !== true) return ownership.claim(claim)
    return this.#components.verification
      .verify(session)
      .then(isVerified =>
        isVerified ? ownership.claim(claim) : { status: 'refused', reason: 'unavailable' },
      )
  }

  #onClaimed(
    clientId: ClientId,
    claimed: ConnectRequest | undefined,
    answer: ClaimAnswer,
    isFirstRound = false,
  ): void {
    const request = this.#claims.get(clientId)
    if (answer.status === 'refused') {
      this.#claims.delete(clientId)
      if (request?.connection.isAbandoned === false) refuseConnect(request, answer.reason)
      const session = this.#held.get(clientId)
      if (session?.disconnectedAtMs !== undefined && session.departure === undefined)
        this.#wills.report(session, 'offline')
      this.#held.storeWillAndExpiry(clientId)
      return
    }
    const { token, resumableToken, isTransferred } = answer
    const { arrivals } = this.#components
    if (isTransferred && arrivals.isStaged(clientId)) arrivals.activate(clientId, token, true)
    const session = this.#held.get(clientId)
    const expected = isTransferred ? token : resumableToken
    // A session with withdrawn routes has migrated away, so it is stale even if a replaced coordination store names this node as owner.
    const isIntact = session !== undefined && session.departure?.isWithdrawn !== true
    const isResumable = isIntact && expected !== undefined && compareTokens(session.token, expected) === 0
    if (request === undefined) this.#finishClaimWithoutClient(clientId, token, isResumable)
    else if (isFirstRound) this.#publishPreviousWill(request, token, isResumable)
    else {
      // A claim that this CONNECT did not start has stored another will and expiry, which must be overwritten. The will comes first,
      // because the session is journaled if it does not fit.
      if (claimed !== request)
        void this.#services.ownership.setWill(clientId, token, this.#storedWillOf(request))
      this.#establish(request, token, isResumable)
      if (claimed !== request) this.#held.storeWillAndExpiry(clientId)
    }
  }

  /** Completes a claim without a client: keeps a resumable session, creates a queue's session, or else releases the ownership. */
  #finishClaimWithoutClient(clientId: ClientId, token: FencingToken, isResumable: boolean): void {
    this.#claims.delete(clientId)
    const session = this.#held.get(clientId)
    if (session === undefined || !isResumable) {
      if (session !== undefined) this.#held.end(session, 'anew')
      if (queueNameOf(clientId) === undefined) this.#held.release(clientId, token)
      else this.#createQueueSession(clientId, token)
      return
    }
    session.token = token
    session.isClaimed = true
    session.cancelDeparture()
    this.#held.markOffline(session)
    this.#held.storeWillAndExpiry(clientId)
  }

  /** Ends the first round: closes the old connection and publishes its will. The session itself is left to the second round. */
  #publishPreviousWill(request: ConnectRequest, token: FencingToken, isResumable: boolean): void {
    const session = this.#held.get(request.clientId)
    if (session !== undefined) {
      if (session.standing !== 'current') session.reauthorize() // denies the former user's will
      this.#held.replaceClient(session)
      if (decide(request, session, isResumable) === 'publish-will') this.#wills.report(session, 'ended')
    }
    this.#finishClaimWithoutClient(request.clientId, token, isResumable)
    this.#retryAfterWill(request)
  }

  #createQueueSession(clientId: ClientId, token: FencingToken): void {
    const session = makeSession(clientId, token, true, this.#services)
    session.expiryIntervalSeconds = NEVER_EXPIRES
    session.isJournaled = true
    this.#held.put(session)
    this.#services.journal.putSession(session.record())
  }

  #establish(request: ConnectRequest, token: FencingToken, isResumable: boolean): void {
    const { clientId, connection } = request
    this.#held.endIfOverdue(clientId)
    const held = this.#held.get(clientId)
    const decision = this.#wills.isUnsettled(clientId) ? 'publish-will' : decide(request, held, isResumable)
    if (decision === 'publish-will') return this.#publishPreviousWill(request, token, isResumable)
    if (held !== undefined) this.#held.replaceClient(held)
    // Checked after the claim, which brings an existing session here.
    else if (!this.#makeRoomIn(connection.tenant)) refuseConnect(request, 'tenant-full')
    else if (this.#lacksSpaceForWill(request)) refuseConnect(request, 'full')
    if (connection.state === 'closed')
      return this.#finishClaimWithoutClient(clientId, token, decision === 'resume')
    if (held !== undefined && decision === 'resume') return this.#attacher.attach(request, held, token)
    if (held !== undefined) this.#held.end(held, held.expiryIntervalSeconds > 0 ? 'anew' : 'connection', true)
    const session = makeSession(clientId, token, true, this.#services)
    session.isUnannounced = true
    this.#attacher.attach(request, session, token)
  }
}

/** Decides what a CONNECT does with the session that this node holds for its client id. */
function decide(
  { cleanStart }: ConnectRequest,
  held: Session | undefined,
  isResumable: boolean,
): 'create' | 'resume' | 'replace' | 'publish-will' {
  if (held === undefined) return 'create'
  // A session with expiry interval 0 ends with its old connection [MQTT-3.1.2-23].
  const resumes = isResumable && !cleanStart && held.expiryIntervalSeconds > 0 && held.standing === 'current'
  const hasMigrated = held.departure !== undefined && !isResumable // and has taken its will along
  if (held.will !== undefined && !hasMigrated && (!resumes || held.will.delaySeconds === 0))
    return 'publish-will'
  return resumes ? 'resume' : 'replace'
}
