/**
 * The periodic check of all connections. It closes them on CONNECT or keep-alive timeout, expired authentication, or a long node
 * suspension. It also finds unresponsive subscribers and long pauses, so that the publish path need not read the clock for either.
 * It drives the streams' heartbeats too, which saves a timer per connection.
 */
import { limits } from '../../../core/limits.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import { PauseDetector } from '../../../core/pause-detector.ts'
import type { ClientConnection } from './client-connection.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { reason } from '../reason-codes.ts'

type WatchServices = Pick<MqttServices, 'admission' | 'clock' | 'options' | 'slow'>
type Timeout = 'connect' | 'keep-alive' | 'authentication' | 'suspension'

export class ConnectionWatch {
  readonly #services: WatchServices
  readonly #connections: ReadonlySet<ClientConnection>
  readonly #intervalMs: number
  readonly #pauses: PauseDetector
  /** Timed-out connections whose close is being paced. */
  readonly #closing = new Set<ClientConnection>()
  /** True once the current suspension has lasted `suspendHoldMs`. */
  #isHoldOver = false
  #suspensionTimer: Timer | undefined

  /** The owner calls `check` every `intervalMs`. */
  constructor(services: WatchServices, connections: ReadonlySet<ClientConnection>, intervalMs: number) {
    this.#services = services
    this.#connections = connections
    this.#intervalMs = intervalMs
    this.#pauses = new PauseDetector(services.clock, intervalMs)
  }

  check(): void {
    const { clock } = this.#services
    this.#pauses.tick()
    const [nowMs, wallMs] = [clock.now(), clock.wallNow()]
    for (const connection of this.#connections) {
      if (this.#timeoutOf(connection, nowMs, wallMs) !== undefined) this.#paceClose(connection)
      if (connection.state !== 'connected') continue
      connection.stream.heartbeat?.(this.#intervalMs)
      if (connection.isSuspended) continue
      if (connection.isReading) this.#sampleProgress(connection)
      else if (nowMs - connection.lastReceivedAtMs >= this.#intervalMs) connection.onLongPause()
    }
  }

  /** Counts checks instead of elapsed time, so that a client is not blamed while this node stalls or does not read from it. */
  #sampleProgress(connection: ClientConnection): void {
    const { session } = connection
    if (session === undefined) return
    // If unread QoS 0 messages have congested the output, queued messages never get into flight.
    if (session.inflightCount > 0 || (session.queuedCount > 0 && connection.pendingBytes > 0)) {
      connection.unresponsiveMs += this.#intervalMs
      this.#services.slow.timeOutIfStopped(session)
    } else connection.unresponsiveMs = 0
  }

  /** If a suspension lasts `suspendHoldMs`, disconnects the clients whose input is paused. `check` finds those that pause later. */
  setSuspended(isSuspended: boolean): void {
    this.stop()
    for (const connection of this.#connections) connection.isSuspended = isSuspended
    if (!isSuspended) return
    const { clock, options } = this.#services
    this.#suspensionTimer = clock.schedule(options.suspendHoldMs, () => {
      this.#isHoldOver = true
      for (const connection of [...this.#connections]) {
        if (!connection.isReading) closeSuspended(connection)
      }
    })
  }

  stop(): void {
    this.#suspensionTimer?.cancel()
    this.#suspensionTimer = undefined
    this.#isHoldOver = false
  }

  #timeoutOf(connection: ClientConnection, nowMs: number, wallMs: number): Timeout | undefined {
    if (connection.state !== 'connected') {
      const isLate = this.#pauses.isTimedOut(nowMs - connection.openedAtMs, limits.connectTimeoutMs)
      return isLate && !isBeingChecked(connection) ? 'connect' : undefined
    }
    const { silenceMaxMs } = connection
    const silentMs = nowMs - connection.lastReceivedAtMs
    if (silenceMaxMs > 0 && connection.isReading && this.#pauses.isTimedOut(silentMs, silenceMaxMs))
      return 'keep-alive'
    if (this.#isHeldTooLong(connection, silentMs)) return 'suspension'
    return (connection.grant?.expiresAtMs ?? Infinity) <= wallMs ? 'authentication' : undefined
  }

  /** Replaces the keep-alive timeout, which cannot apply to paused input. A rate limit's pause ends by itself. */
  #isHeldTooLong(connection: ClientConnection, silentMs: number): boolean {
    if (!this.#isHoldOver || connection.isReading || connection.isLimited) return false
    return silentMs >= this.#services.options.suspendHoldMs
  }

  /** Checks again, because the client may have been heard while its close was paced. */
  #closeIfTimedOut(connection: ClientConnection): void {
    const { clock } = this.#services
    this.#closing.delete(connection)
    const timeout = this.#timeoutOf(connection, clock.now(), clock.wallNow())
    if (timeout === 'connect') connection.abandon()
    else if (timeout === 'keep-alive') connection.disconnect(reason.keepAliveTimeout, 'keep alive timeout')
    else if (timeout === 'suspension') closeSuspended(connection)
    else if (timeout === 'authentication')
      connection.disconnect(reason.maximumConnectTime, 'the authentication has expired')
  }

  #paceClose(connection: ClientConnection): void {
    const { admission } = this.#services
    if (admission === undefined) return this.#closeIfTimedOut(connection)
    if (this.#closing.has(connection)) return
    this.#closing.add(connection)
    admission.paceClose(() => this.#closeIfTimedOut(connection))
  }
}

function closeSuspended(connection: ClientConnection): void {
  connection.disconnect(reason.serverBusy, 'the node is suspended')
}

/** True while credentials are checked. The CONNECT timeout is postponed so that the client keeps its place in the password hash queue. */
function isBeingChecked({ state, isReading }: ClientConnection): boolean {
  return state === 'authenticating' && !isReading
}
