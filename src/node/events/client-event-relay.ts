import { IN_PROCESS_REMOTE, isInProcessId } from '../../../core/in-process.ts'
import type { ClientEvent, ClientEvents } from '../../../core/ports/operator/client-events.ts'
import type { PresenceEvents } from '../../mqtt/presence-events.ts'

/** Passes client events to the client history and, except for in-process clients, to webhooks and `node.on()`. */
export class ClientEventRelay implements ClientEvents {
  presence: PresenceEvents | undefined
  readonly #history: ClientEvents
  readonly #listeners: ClientEvents | undefined

  constructor(history: ClientEvents, listeners: ClientEvents | undefined) {
    this.#history = history
    this.#listeners = listeners
  }

  record(event: ClientEvent): void {
    this.#history.record(event)
    if (event.kind === 'session-ended' && event.why === 'anew') this.presence?.superseded(event.clientId)
    const isInProcess = 'remote' in event ? event.remote === IN_PROCESS_REMOTE : isInProcessId(event.clientId)
    if (!isInProcess) this.#listeners?.record(event)
  }
}
