/** Closes connections on CONNECT or keep-alive timeout, expired authentication, or a long node suspension. */
import { limits } from '../../../core/limits.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import { PauseDetector } from '../../../core/pause-detector.ts'
import type { ClientConnection } from './client-connection.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { reason } from '../reason-codes.ts'

export class ConnectionWatch {
  readonly #services: Pick<MqttServices, 'clock' | 'options'>
  readonly #connections: ReadonlySet<ClientConnection>
  readonly #pauses: PauseDetector
  #suspensionTimer: Timer | undefined

  /** The owner calls `check` every `intervalMs`. */
  constructor(
    services: Pick<MqttServices, 'clock' | 'options'>,
    connections: ReadonlySet<ClientConnection>,
    intervalMs: number,
  ) {
    this.#services = services
    this.#connections = connections
    this.#pauses = new PauseDetector(services.clock, intervalMs)
  }

  check(): void {
    const { clock } = this.#services
    this.#pauses.tick()
    const [nowMs, wallMs] = [clock.now(), clock.wallNow()]
    for (const connection of this.#connections) this.#check(connection, nowMs, wallMs)
  }

  /** If a suspension lasts `suspendHoldMs`, disconnects the clients whose input is paused. */
  setSuspended(isSuspended: boolean): void {
    this.stop()
    for (const connection of this.#connections) connection.isSuspended = isSuspended
    if (!isSuspended) return
    const { clock, options } = this.#services
    this.#suspensionTimer = clock.schedule(options.suspendHoldMs, () => {
      for (const connection of [...this.#connections]) {
        if (!connection.isReading) connection.disconnect(reason.serverBusy, 'the node is suspended')
      }
    })
  }

  stop(): void {
    this.#suspensionTimer?.cancel()
    this.#suspensionTimer = undefined
  }

  #check(connection: ClientConnection, nowMs: number, wallMs: number): void {
    if (connection.state === 'connected') {
      const { silenceMaxMs } = connection
      const silentMs = nowMs - connection.lastReceivedAtMs
      if (silenceMaxMs > 0 && connection.isReading && this.#pauses.isTimedOut(silentMs, silenceMaxMs)) {
        connection.disconnect(reason.keepAliveTimeout, 'keep alive timeout')
      } else if ((connection.grant?.expiresAtMs ?? Infinity) <= wallMs) {
        connection.disconnect(reason.maximumConnectTime, 'the authentication has expired')
      }
    } else if (
      this.#pauses.isTimedOut(nowMs - connection.openedAtMs, limits.connectTimeoutMs) &&
      !isBeingChecked(connection)
    ) {
      connection.abandon()
    }
  }
}

/** True while credentials are checked. The CONNECT timeout is postponed so that the client keeps its place in the password hash queue. */
function isBeingChecked({ state, isReading }: ClientConnection): boolean {
  return state === 'authenticating' && !isReading
}
