/**
 * Decides when a connection closes after its client has stopped sending. Input that has been read is processed first. After a half-close,
 * the client is also sent its pending acknowledgements, if they become ready in time.
 */
import { OVERLOAD_WAIT_MS } from '../../../core/ports/admission.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { InputControl } from './connection-roles.ts'

/** How long a half-closed connection waits for its pending acknowledgements. */
const HALF_CLOSE_TIMEOUT_MS = 3000

interface EndingConnection extends Pick<InputControl, 'state' | 'unacknowledgedCount'> {
  readonly services: { readonly clock: Clock }
  readonly openedAtMs: number
  readonly isReading: boolean
  readonly hasUnprocessedInput: boolean
  readonly hasBufferedPublish: boolean
  stopReading(): void
  awaitAcknowledgements(): void
  closeAsLost(detail: string): void
}

export class InputEnd {
  /** True after a half-close: the client may still be waiting for acknowledgements. */
  isWritable: boolean
  readonly #connection: EndingConnection
  readonly #detail: string
  #deadline: Timer | undefined

  constructor(connection: EndingConnection, error: string | undefined, isWritable: boolean) {
    this.isWritable = isWritable
    this.#connection = connection
    this.#detail = error ?? 'connection closed by the client'
  }

  /** Closes the connection, unless it must still wait. Call again whenever the connection has continued reading. */
  closeWhenDrained(): void {
    const connection = this.#connection
    if (connection.state === 'closed') return
    if (!connection.isReading && connection.hasUnprocessedInput && !this.#hasGivenUp()) return
    if (!this.isWritable || connection.unacknowledgedCount === 0) return connection.closeAsLost(this.#detail)
    this.#deadline ??= connection.services.clock.schedule(HALF_CLOSE_TIMEOUT_MS, () => {
      this.isWritable = false
      this.closeWhenDrained()
    })
    connection.stopReading()
    connection.awaitAcknowledgements()
  }

  cancel(): void {
    this.#deadline?.cancel()
  }

  /** True if the end of input means that the client has stopped waiting for CONNACK. Its CONNECT could take over its next connection. */
  #hasGivenUp(): boolean {
    const { state, services, openedAtMs } = this.#connection
    if (state !== 'authenticating') return state === 'new'
    return services.clock.now() - openedAtMs >= OVERLOAD_WAIT_MS && !this.#connection.hasBufferedPublish
  }
}
