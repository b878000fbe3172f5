/**
 * The operator's view of this node's clients: looks up and lists sessions, and disconnects clients.
 *
 * Disconnecting only closes the connection; the session registry handles the consequences. Invariant: only established
 * connections are disconnected, so an MQTT 5 client can be sent a DISCONNECT with the reason.
 */
import type { ClientId } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { LocalSession, SessionConnection } from '../../../core/ports/operator/node-control.ts'
import type { Timeline } from '../../../core/timeline.ts'
import type { MqttOptions } from '../mqtt-options.ts'
import { reason } from '../reason-codes.ts'
import type { Session } from '../session/session.ts'
import type { SessionRegistry } from '../session/session-registry.ts'
import { ANY_PACKET_BYTES } from '../wire/packet-types.ts'

type Redirect = Pick<MqttOptions, 'serverReference' | 'serverMoved'>

const PROTOCOLS = { 3: '3.1', 4: '3.1.1', 5: '5.0' }

/** The session fields needed to filter a listing or to drain the node. */
export interface HeldSession {
  readonly clientId: ClientId
  readonly isConnected: boolean
  /** Set while the session is migrating to another node. `isHandedOver`: the new owner already serves it. */
  readonly departure?: { readonly isHandedOver?: true } | undefined
}

export class ClientDirectory {
  readonly #registry: SessionRegistry
  readonly #timeline: Pick<Timeline, 'wallAt'>
  readonly #options: Redirect

  constructor(registry: SessionRegistry, timeline: Pick<Timeline, 'wallAt'>, options: Redirect) {
    this.#registry = registry
    this.#timeline = timeline
    this.#options = options
  }

  get connectionCount(): number {
    return this.#registry.connectionCount
  }

  get sessionCount(): number {
    return this.#registry.sessionCount
  }

  get isDraining(): boolean {
    return this.#registry.isDraining
  }

  get expectsSessions(): boolean {
    return this.#registry.expectsSessions
  }

  /** Takes time in proportion to the loaded sessions. */
  get hasDepartures(): boolean {
    for (const { departure } of this.#registry.held.loaded.values()) if (departure !== undefined) return true
    return false
  }

  /** The messages that have yet to follow their sessions to other nodes. Takes time in proportion to the loaded sessions. */
  get departingMessageCount(): number {
    let count = 0
    for (const { departure, queuedCount } of this.#registry.held.loaded.values())
      if (departure !== undefined) count += queuedCount
    return count
  }

  /** See `SessionDepartures.backlogMovedAtMs`. */
  get backlogMovedAtMs(): number {
    return this.#registry.departures.backlogMovedAtMs
  }

  /** Number of orphaned shared-subscription messages that are still to be redistributed. */
  get orphanedCount(): number {
    return this.#registry.orphans.count
  }

  /** Returns a live, resumable iterator over all sessions; see `HeldSessions.values`. */
  held(): IterableIterator<HeldSession> {
    return this.#registry.held.values()
  }

  clientIds(): readonly ClientId[] {
    return this.#registry.held.clientIds()
  }

  holds(clientId: ClientId): boolean {
    return this.#registry.held.has(clientId)
  }

  /** `gone`: the session has ended, is ending with its connection, or is served by its new owner. Does not load a cold session. */
  stateOf(clientId: ClientId): 'connected' | 'offline' | 'gone' {
    const session = this.#registry.held.loaded.get(clientId)
    if (session === undefined) return this.holds(clientId) ? 'offline' : 'gone'
    if (session.isConnected) return 'connected'
    return session.expiryIntervalSeconds === 0 || session.departure?.isHandedOver === true
      ? 'gone'
      : 'offline'
  }

  /** Returns the session for inspection; the caller must not change it. */
  find(clientId: ClientId): Session | undefined {
    return this.#registry.held.get(clientId)
  }

  /** Does not load a cold session. */
  describe(clientId: ClientId): LocalSession | undefined {
    const session = this.#registry.held.loaded.get(clientId)
    if (session === undefined) return this.#describeCold(clientId)
    const { disconnectedAtMs, isConnected } = session
    const isGone = disconnectedAtMs !== undefined && !isConnected
    return {
      clientId,
      connected: isConnected,
      username: session.rights.username || session.client?.connection.claimedUsername,
      remote: session.client?.connection.remote,
      limited: session.client?.connection.isLimited === true,
      subscriptions: session.subscriptions.size,
      queued: session.queuedCount,
      inflight: session.inflightCount,
      dropped: session.droppedDeliveries,
      expiryIntervalSeconds: session.expiryIntervalSeconds,
      disconnectedAtMs: isGone ? this.#timeline.wallAt(disconnectedAtMs) : undefined,
    }
  }

  #describeCold(clientId: ClientId): LocalSession | undefined {
    const { cold } = this.#registry.held
    const session = cold.peek(clientId)
    if (session === undefined) return undefined
    const {
      grant,
      username,
      expiryIntervalSeconds,
      disconnectedAtMs = cold.disconnectedAtMs,
    } = session.record
    return {
      clientId,
      connected: false,
      username: (grant?.username ?? username) || undefined,
      remote: undefined,
      limited: false,
      subscriptions: session.subscriptionCount,
      queued: 0,
      inflight: 0,
      dropped: 0,
      expiryIntervalSeconds,
      disconnectedAtMs: disconnectedAtMs === undefined ? undefined : this.#timeline.wallAt(disconnectedAtMs),
    }
  }

  /** Takes time in proportion to the connections, because a session knows only the sending half of its connection. */
  describeConnection(clientId: ClientId, clock: Clock): SessionConnection | undefined {
    const session = this.find(clientId)
    if (session?.client === undefined) return undefined
    const { inflightMax, topicAliasMax = 0 } = session.client
    for (const connection of this.#registry.connections) {
      if (connection.session !== session || !connection.isAttached) continue
      const { version, listener, openedAtMs, silenceMaxMs, packetBytesMax, authentication } = connection
      return {
        protocol: PROTOCOLS[version],
        sinceMs: Math.round(clock.wallNow() - (clock.now() - openedAtMs)),
        listener,
        keepAliveSeconds: silenceMaxMs / 1500,
        inflightMax,
        packetBytesMax: packetBytesMax < ANY_PACKET_BYTES ? packetBytesMax : undefined,
        topicAliasMax,
        authenticationMethod: authentication?.method.name,
      }
    }
    return undefined
  }

  /** While draining, CONNECTs are refused. MQTT 5 network clients are redirected if `serverReference` is set. */
  setDraining(isDraining: boolean, { keepsInProcess = false, keepsSessions = false } = {}): void {
    this.#registry.drainKeepsSessions = keepsSessions
    this.#registry.isDraining = isDraining
    this.#registry.drainsInProcess = isDraining && !keepsInProcess
  }

  /**
   * Disconnects up to `count` clients and returns their ids. Sessions are treated as after a lost connection.
   * In-process clients cannot move to another node: a rebalance and a handover skip them, and other drains disconnect them last.
   */
  dismiss(count: number, cause: 'drain' | 'rebalance' = 'drain'): readonly ClientId[] {
    const dismissed = this.#dismiss(count, cause, false)
    return dismissed.length === 0 && cause === 'drain' && this.#registry.drainsInProcess
      ? this.#dismiss(count, cause, true)
      : dismissed
  }

  #dismiss(count: number, cause: 'drain' | 'rebalance', includesInProcess: boolean): readonly ClientId[] {
    const dismissed: ClientId[] = []
    const { serverReference, serverMoved } = this.#options
    const elsewhere = serverMoved === true ? reason.serverMoved : reason.useAnotherServer
    const code = serverReference === undefined ? reason.serverShuttingDown : elsewhere
    for (const connection of this.#registry.connections) {
      if (dismissed.length >= count) break
      const { session } = connection
      if (connection.state !== 'connected' || session === undefined) continue
      if (connection.stream.isInProcess === true && !includesInProcess) continue
      dismissed.push(session.clientId)
      if (cause === 'rebalance')
        connection.disconnect(reason.useAnotherServer, 'the cluster is rebalancing: reconnect', {
          serverReference,
        })
      else connection.disconnect(code, 'the node is draining: connect to another', { serverReference })
    }
    return dismissed
  }
}
