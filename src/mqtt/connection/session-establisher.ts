/**
 * Establishes the session for a CONNECT: claims the client id, resumes or creates the session, and sends CONNACK.
 *
 * `SessionOwnership` decides who owns a client id. This class stores no sessions and serves none before its claim has
 * succeeded. Invariants: at most one claim per client id is in progress, and it serves the latest CONNECT; CONNACK for
 * a journaled session is sent only after its commit; Session Present is 1 only if the session is on this node or has migrated here
 * [MQTT-3.2.2-3].
 */
import { tenantOfClientId } from '../../../core/directory/tenant-names.ts'
import { NEVER_EXPIRES } from '../../../core/limits.ts'
import { compareTokens, type ClientId, type FencingToken, type NodeId } from '../../../core/ids.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import type { ClaimAnswer, ClaimRequest } from '../../../core/ports/session-ownership.ts'
import {
  ConnackEncoder,
  refusalOf,
  type ConnectClaims,
  type ConnectRefusal,
  type ConnectRequest,
} from './connect-request.ts'
import type { ConnectionServices } from './connection-services.ts'
import type { PendingEstablishment, PendingEstablishments } from './pending-establishments.ts'
import type { SessionArrivals } from '../migration/session-arrivals.ts'
import type { DeferredVerification } from '../session/deferred-verification.ts'
import type { HeldSessions } from '../session/held-sessions.ts'
import { makeSession } from '../queue-port.ts'
import type { OrphanedMessages } from '../session/orphaned-messages.ts'
import type { WillScheduler } from '../session/will-scheduler.ts'
import type { Session } from '../session/session.ts'
import { SessionRights } from '../session/session-rights.ts'
import { AutoSubscriptions } from '../subscribing/auto-subscribe.ts'

interface EstablisherComponents {
  readonly orphans: Pick<OrphanedMessages, 'takeDenied'>
  readonly claims: ConnectClaims
  readonly pending: PendingEstablishments
  readonly verification: Pick<DeferredVerification, 'verify'>
  readonly held: HeldSessions
  readonly wills: Pick<WillScheduler, 'cancel' | 'recordOf'>
  readonly arrivals: Pick<SessionArrivals, 'isStaged' | 'activate'>
}

export class SessionEstablisher {
  readonly #services: ConnectionServices
  readonly #components: EstablisherComponents
  readonly #claims: ConnectClaims
  readonly #held: HeldSessions
  readonly #connacks: ConnackEncoder
  /** CONNECTs that wait for a claim that is not their user's, because its outcome decides whom the session is bound to. */
  readonly #deferred = new Map<ClientId, ConnectRequest[]>()
  /** Tokens of the sessions that `#publishReplacedWill` has ended, while their claims are in progress. */
  readonly #endedEarly = new Map<ClientId, FencingToken>()

  constructor(services: ConnectionServices, components: EstablisherComponents) {
    this.#services = services
    this.#components = components
    this.#claims = components.claims
    this.#held = components.held
    this.#connacks = new ConnackEncoder(services.options)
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
      this.#refuse(request, 'suspended')
      return
    }
    const user = this.#services.access.policy.userTag?.(connection.username ?? '')
    if (user !== undefined && !this.#checkBinding(request, user)) return
    this.#held.cancelConnect(clientId)
    if (this.#claims.has(clientId)) {
      const rival = this.#claims.get(clientId)
      this.#claims.set(clientId, request) // the claim in progress serves the latest CONNECT
      rival?.connection.abort('taken-over', 'taken over by a later CONNECT with the same client id')
      return
    }
    const session = this.#held.get(clientId)
    if (session === undefined && this.#lacksCapacity(request)) {
      this.#refuse(request, 'full')
      return
    }
    const hasWill = request.will !== undefined || session?.will !== undefined
    const isChanged = request.expiryIntervalSeconds !== session?.expiryIntervalSeconds
    const isUnbound = user !== undefined && ownership.boundUser?.(clientId) === undefined
    if (session?.isClaimed === true) this.#publishReplacedWill(session, request)
    // In case this node fails, a claim writes the will (space permitting) to the coordination store before CONNACK. It also writes the
    // expiry, but may do that later.
    if (session?.isClaimed !== true || hasWill || isChanged || isUnbound) this.#claim(request, user)
    else this.#establish(request, session.token, true)
  }

  /** A claim overwrites the stored will, so a takeover that makes that will due happens before the claim (PROTOCOL 11.6). */
  #publishReplacedWill(session: Session, { cleanStart }: ConnectRequest): void {
    const { clientId, token, will, expiryIntervalSeconds } = session
    const isEnding = cleanStart || expiryIntervalSeconds === 0
    if (will === undefined || session.standing !== 'current' || (!isEnding && will.delaySeconds > 0)) return
    // The connected client could not return, and its successor would be refused.
    if (this.#services.ownership.isStoreUnreachable?.() === true) return
    this.#held.replaceClient(session)
    if (!isEnding) return this.#held.markOffline(session)
    this.#held.end(session, expiryIntervalSeconds > 0 ? 'anew' : 'connection', true)
    this.#endedEarly.set(clientId, token)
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
    this.#claims.set(clientId, undefined)
    const claim = {
      clientId,
      cleanStart: false,
      expiryIntervalSeconds,
      will: undefined,
      offeredBy,
      keepsUser: true,
    }
    const answer = await this.#verifyAndClaim(claim)
    this.#onClaimed(clientId, undefined, answer)
    this.#resumeDeferred(clientId)
    return answer.status === 'claimed'
  }

  onCommitted(): void {
    for (const ready of this.#components.pending.takeReady()) this.#finish(ready)
  }

  /** True if the node has no capacity for a new session. A persistent one needs disk and memory, others only memory. */
  #lacksCapacity({ expiryIntervalSeconds }: ConnectRequest): boolean {
    const { room } = this.#services
    return expiryIntervalSeconds > 0 ? room.isFull : room.isExhausted
  }

  /** Returns false if the CONNECT was refused or deferred. For a session that this node does not own, the claim checks the binding. */
  #checkBinding(request: ConnectRequest, user: string): boolean {
    const { clientId, connection } = request
    if ((this.#services.ownership.boundUser?.(clientId) ?? user) !== user) {
      this.#refuse(request, 'bound')
      return false
    }
    if (!this.#claims.has(clientId)) return true
    const rival = this.#claims.get(clientId)
    if (rival !== undefined && rival.connection.username === connection.username) return true
    const deferred = this.#deferred.get(clientId)
    if (deferred === undefined) this.#deferred.set(clientId, [request])
    else deferred.push(request)
    return false
  }

  #resumeDeferred(clientId: ClientId): void {
    const deferred = this.#deferred.get(clientId)
    if (deferred === undefined) return
    this.#deferred.delete(clientId)
    for (const request of deferred) if (request.connection.state !== 'closed') this.connect(request)
  }

  #isTenantFull(tenant: string | undefined): boolean {
    if (tenant === undefined) return false
    const quotas = this.#services.access.policy.rules?.tenants?.active.get(tenant)
    const free = (quotas?.sessionsMax ?? Infinity) - this.#held.sessionsOf(tenant)
    if (free > this.#endedEarly.size) return false
    // A session that is being replaced keeps its slot.
    return free <= [...this.#endedEarly.keys()].filter(id => tenantOfClientId(id) === tenant).length
  }

  #claim(request: ConnectRequest, user: string | undefined): void {
    const { clientId, cleanStart, expiryIntervalSeconds } = request
    const { ownership } = this.#services
    const claim = { clientId, cleanStart, expiryIntervalSeconds, will: this.#willRecordOf(request), user }
    const token = ownership.claimAtOnce?.(claim)
    if (token !== undefined) {
      this.#establish(request, token, false)
      return
    }
    this.#claims.set(clientId, request)
    void this.#verifyAndClaim(claim).then(answer => {
      this.#onClaimed(clientId, request, answer)
      this.#resumeDeferred(clientId)
    })
  }

  #willRecordOf({ will, clientId, connection }: ConnectRequest): ClaimRequest['will'] {
    if (will === undefined) return undefined
    const { username = '', grant } = connection
    const rights = SessionRights.of(clientId, this.#services.access.policy, username, grant?.rules)
    return this.#components.wills.recordOf(will, rights)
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

  #onClaimed(clientId: ClientId, claimed: ConnectRequest | undefined, answer: ClaimAnswer): void {
    const request = this.#claims.get(clientId)
    const endedToken = this.#endedEarly.get(clientId)
    this.#endedEarly.delete(clientId)
    if (answer.status === 'refused') {
      if (endedToken !== undefined) this.#services.ownership.release(clientId, endedToken)
      this.#claims.delete(clientId)
      if (request !== undefined) this.#refuse(request, answer.reason)
      this.#storeWillAndExpiry(clientId)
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
    else {
      this.#establish(request, token, isResumable, endedToken !== undefined)
      // A claim that this CONNECT did not start has stored another will and expiry, which must be overwritten.
      if (claimed !== request) this.#storeWillAndExpiry(clientId)
    }
  }

  /** Writes a claimed session's current will and expiry to the coordination store, where a claim may have stored different ones. */
  #storeWillAndExpiry(clientId: ClientId): void {
    const session = this.#held.get(clientId)
    if (session?.isClaimed !== true) return
    const { token, expiryIntervalSeconds } = session
    const { will, dueAtMs } = this.#held.willOf(clientId) ?? {}
    void this.#services.ownership.setWill(clientId, token, will, dueAtMs)
    this.#services.ownership.setExpiry(clientId, token, expiryIntervalSeconds)
  }

  /** Completes a claim without a client: keeps a resumable session, creates a queue's session, or else releases the ownership. */
  #finishClaimWithoutClient(clientId: ClientId, token: FencingToken, isResumable: boolean): void {
    this.#claims.delete(clientId)
    const session = this.#held.get(clientId)
    if (session === undefined || !isResumable) {
      if (session !== undefined) this.#held.end(session, 'anew')
      if (queueNameOf(clientId) === undefined) this.#services.ownership.release(clientId, token)
      else this.#createQueueSession(clientId, token)
      return
    }
    Object.assign(session, { token, isClaimed: true, departure: undefined })
    this.#held.markOffline(session)
    this.#storeWillAndExpiry(clientId)
  }

  #createQueueSession(clientId: ClientId, token: FencingToken): void {
    const session = makeSession(clientId, token, true, this.#services)
    session.expiryIntervalSeconds = NEVER_EXPIRES
    session.isJournaled = true
    this.#held.put(session)
    this.#services.journal.putSession(session.record())
  }

  /** `isReplacement`: the client's previous session ended just before the claim, so its tenant gains no session. */
  #establish(
    request: ConnectRequest,
    token: FencingToken,
    isResumable: boolean,
    isReplacement = false,
  ): void {
    const { clientId, connection, cleanStart } = request
    const { journal } = this.#services
    this.#held.endIfOverdue(clientId)
    const held = this.#held.get(clientId)
    const isInherited = held !== undefined && held.standing !== 'current'
    if (isInherited) held.reauthorize() // denies the former user's will
    // A session with expiry interval 0 ends with its old connection [MQTT-3.1.2-23].
    const isPresent =
      held !== undefined && isResumable && !isInherited && !cleanStart && held.expiryIntervalSeconds > 0
    if (held !== undefined) this.#held.replaceClient(held)
    // Checked after the claim, which brings an existing session here.
    else if (!isReplacement && this.#isTenantFull(connection.tenant)) this.#refuse(request, 'tenant-full')
    // A migration suspends the will, and ending the session publishes only a pending one.
    if (held !== undefined && isResumable && !isPresent) this.#held.resumeWill(held)
    if (connection.state === 'closed') {
      // The connection closed during the claim, or was refused.
      this.#finishClaimWithoutClient(clientId, token, isPresent)
      return
    }
    if (isPresent)
      this.#components.wills.cancel(clientId) // reconnected within the will delay [MQTT-3.1.3-9]
    else if (held !== undefined)
      this.#held.end(held, held.expiryIntervalSeconds > 0 ? 'anew' : 'connection', true)
    // The claim ends only now. Otherwise publishing the old session's will would delete the new one, which is stored under the same key.
    this.#claims.delete(clientId)
    const session = isPresent ? held : makeSession(clientId, token, true, this.#services)
    session.token = token
    session.isClaimed = true
    session.cancelDeparture()
    session.expiryIntervalSeconds = request.expiryIntervalSeconds
    session.disconnectedAtMs = undefined
    session.identify(connection.username, connection.grant?.rules)
    this.#held.put(session)
    if (session.expiryIntervalSeconds > 0 || session.isJournaled) {
      session.isJournaled = true
      journal.putSession(session.record())
    }
    session.saveWill(request.will)
    this.#components.orphans.takeDenied(session)
    session.endDetachedRetained()
    const automatic = AutoSubscriptions.add(connection, session)
    const sequence = session.isJournaled ? journal.appended : 0
    const establishment = {
      sequence,
      request,
      session,
      sessionPresent: isPresent,
      automatic,
      isReadingQueue: false,
    }
    automatic?.awaitRoutes(() => {
      if (this.#components.pending.takeIfReady(establishment)) this.#finish(establishment)
    })
    if (session.queuedCount > 0) this.#readQueue(establishment)
    if (!this.#components.pending.add(establishment)) this.#finish(establishment)
  }

  /** Delays CONNACK until queued messages can follow it directly, so that a client that connects only briefly gets them. */
  #readQueue(establishment: PendingEstablishment): void {
    establishment.isReadingQueue = this.#services.reader.readFirst(establishment.session, () => {
      establishment.isReadingQueue = false
      this.onCommitted()
    })
  }

  #finish({ request, session, sessionPresent, automatic }: PendingEstablishment): void {
    const { connection, version, clientId } = request
    const { options, ownership, logger } = this.#services
    const isClosed = connection.state === 'closed'
    // The cluster leader may have declared this node failed in the meantime and published the will.
    const isWillPublished = request.will !== undefined && session.will === undefined
    if (isClosed || isWillPublished || !ownership.mayAcknowledge()) {
      automatic?.rollBack()
      if (!isClosed) {
        session.saveWill(undefined) // a refused CONNECT has no will
        this.#refuse(request, 'suspended')
      }
      this.#held.markOffline(session)
      this.#storeWillAndExpiry(clientId)
      if (session.expiryIntervalSeconds === 0) this.#held.endOwned(session, 'connection')
      return
    }
    connection.will = request.will
    connection.send(this.#connacks.of(request, sessionPresent))
    const { stream, username = connection.claimedUsername } = connection
    this.#services.events?.record({
      kind: 'connected',
      clientId,
      username,
      remote: stream.remote,
      sessionPresent,
      protocolVersion: version,
      keepAliveSeconds: request.keepAliveSeconds,
      expirySeconds: request.expiryIntervalSeconds,
    })
    this.#services.presence?.connected(request)
    automatic?.confirm()
    // `established` processes the packets that followed CONNECT, so it must come after the connect events.
    connection.established(session, {
      silenceMaxMs: request.keepAliveSeconds * 1500, // [MQTT-3.1.2-22]
      inflightMax: Math.min(request.receiveMaximum, options.inflightMax),
      topicAliasMax: request.topicAliasMax,
    })
    logger.debug('client connected', () => ({
      event: 'client.connected',
      clientId,
      remote: stream.remote,
      sessionPresent,
    }))
    session.pump()
  }

  #refuse(request: ConnectRequest, refusal: ConnectRefusal): void {
    const { connack, code, detail, isTemporary } = refusalOf(request, refusal)
    this.#services.stats.connectsRefused++
    request.connection.refuse(connack, code, detail, { isTemporary })
  }
}
