/**
 * Attaches a connection to its claimed session, and sends CONNACK once nothing in `PendingEstablishments` delays it.
 *
 * Invariants: CONNACK for a journaled session is sent only after its commit; Session Present is 1 only if an earlier CONNACK has announced
 * the session.
 */
import type { ClientId, FencingToken } from '../../../core/ids.ts'
import type { HeldSessions } from '../session/held-sessions.ts'
import { bindSession } from '../session/session-binding.ts'
import type { SessionComponents } from '../session/session-components.ts'
import type { Session } from '../session/session.ts'
import { AutoSubscriptions, sendPendingRetained } from '../subscribing/auto-subscribe.ts'
import { recheckResumed } from '../subscribing/subscription-recheck.ts'
import type { Wills } from '../wills/wills.ts'
import { refuseConnect, type ConnackEncoder, type ConnectRequest } from './connect-request.ts'
import type { ConnectionServices } from './connection-services.ts'
import type { PendingEstablishment } from './pending-establishments.ts'

export class SessionAttacher {
  readonly #services: ConnectionServices
  readonly #components: SessionComponents
  readonly #held: HeldSessions
  readonly #wills: Wills
  readonly #connacks: ConnackEncoder
  readonly #onWaitEnded: (clientId: ClientId) => void

  /** `onWaitEnded` is called after a CONNECT that had to wait is accepted or refused. */
  constructor(
    services: ConnectionServices,
    components: SessionComponents,
    connacks: ConnackEncoder,
    onWaitEnded: (clientId: ClientId) => void,
  ) {
    this.#services = services
    this.#components = components
    this.#held = components.held
    this.#wills = components.wills
    this.#connacks = connacks
    this.#onWaitEnded = onWaitEnded
  }

  /** The session must be claimed under `token`, and have no other connection. */
  attach(request: ConnectRequest, session: Session, token: FencingToken): void {
    const { clientId, connection } = request
    const { journal, ownership } = this.#services
    const previousWill = session.will
    session.token = token
    session.isClaimed = true
    session.cancelDeparture()
    session.expiryIntervalSeconds = request.expiryIntervalSeconds
    session.disconnectedAtMs = undefined
    session.widenWindow(this.#services.windows.negotiate(request.receiveMaximum))
    session.limitPacketSize(request.packetBytesMax)
    bindSession(session, connection, this.#services)
    session.identify(connection.username, connection.grant?.rules)
    this.#held.put(session)
    if (session.expiryIntervalSeconds > 0 || session.isJournaled || ownership.isWillLeftOut(clientId)) {
      session.isJournaled = true
      journal.putSession(session.record())
    }
    this.#wills.arm(session, request.will)
    this.#components.claims.delete(clientId)
    this.#components.orphans.takeDenied(session)
    session.endDetachedRetained()
    const automatic = AutoSubscriptions.add(connection, session)
    const sequence = session.isJournaled ? journal.appended : 0
    const establishment = {
      sequence,
      request,
      session,
      previousWill,
      automatic,
      isReadingQueue: false,
    }
    automatic?.awaitRoutes(() => {
      if (this.#components.pending.takeIfReady(establishment)) this.#finishPending(establishment)
    })
    this.#recheck(establishment)
    if (session.queuedCount > 0) this.#readQueue(establishment)
    if (!this.#components.pending.add(establishment)) this.#finish(establishment)
  }

  onCommitted(): void {
    for (const ready of this.#components.pending.takeReady()) this.#finishPending(ready)
  }

  #finishPending(establishment: PendingEstablishment): void {
    this.#finish(establishment)
    this.#onWaitEnded(establishment.request.clientId)
  }

  #recheck(establishment: PendingEstablishment): void {
    const rechecked = recheckResumed(establishment.request.connection, establishment.session)?.then(() => {
      establishment.isRechecking = false
      if (this.#components.pending.takeIfReady(establishment)) this.#finishPending(establishment)
    })
    establishment.isRechecking = rechecked !== undefined
  }

  /** Delays CONNACK until queued messages can follow it directly, so that a client that connects only briefly gets them. */
  #readQueue(establishment: PendingEstablishment): void {
    establishment.isReadingQueue = this.#services.reader.readFirst(establishment.session, () => {
      establishment.isReadingQueue = false
      this.onCommitted()
    })
  }

  #finish({ request, session, previousWill, automatic }: PendingEstablishment): void {
    const { connection, version, clientId } = request
    const { windows, ownership, logger } = this.#services
    const isClosed = connection.state === 'closed'
    // The cluster leader may have declared this node failed in the meantime and published the will.
    const isWillPublished = request.will !== undefined && this.#wills.stateOf(session) !== 'armed'
    if (isClosed || isWillPublished || !ownership.mayAcknowledge()) {
      automatic?.rollBack()
      // The will of a lost connection applies only if it has not displaced a delayed one.
      if (!isWillPublished && (!isClosed || previousWill !== undefined))
        this.#wills.arm(session, previousWill)
      if (!isClosed) refuseConnect(request, 'suspended')
      this.#held.markOffline(session)
      this.#held.storeWillAndExpiry(clientId)
      if (session.expiryIntervalSeconds === 0) this.#held.endOwned(session, 'connection')
      return
    }
    const sessionPresent = !session.isUnannounced
    connection.send(this.#connacks.of(request, sessionPresent))
    // CONNACK does not wait for this write. If a crash loses it, no SUBACK was sent either, so the client must subscribe anyway.
    session.isUnannounced = false
    if (!sessionPresent) session.saveRecord()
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
    sendPendingRetained(connection, session)
    const { keepAliveMax } = this.#services.options
    // Only an MQTT 3 client can exceed the maximum, because it cannot be told a shorter keep-alive.
    if (request.keepAliveSeconds === 0 || (keepAliveMax > 0 && request.keepAliveSeconds > keepAliveMax))
      stream.probeWhenIdle?.(keepAliveMax)
    // `established` processes the packets that followed CONNECT, so it must come after the connect events.
    connection.established(session, {
      silenceMaxMs: request.keepAliveSeconds * 1500, // [MQTT-3.1.2-22]
      inflightMax: windows.negotiate(request.receiveMaximum),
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
}
