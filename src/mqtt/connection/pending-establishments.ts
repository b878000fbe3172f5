/**
 * Sessions whose CONNACK is waiting for the journal to commit their state, for their first queued messages to be read, for the routes
 * of their automatic subscriptions, or for the authorization service.
 *
 * Invariant: there is at most one entry per client id, and each entry is removed exactly once, as ready or cancelled.
 */
import type { ClientId } from '../../../core/ids.ts'
import type { SessionJournal } from '../../../core/ports/storage/session-journal.ts'
import type { ConnectRequest } from './connect-request.ts'
import type { Session } from '../session/session.ts'
import type { AutoSubscriptions } from '../subscribing/auto-subscribe.ts'
import type { Will } from '../wills/will.ts'

export interface PendingEstablishment {
  /** The journal sequence to wait for; 0 if there is none. */
  readonly sequence: number
  readonly request: ConnectRequest
  readonly session: Session
  /** The delayed will that the CONNECT has cancelled. It applies again if the CONNECT is refused or gets no CONNACK. */
  readonly previousWill: Will | undefined
  readonly automatic: AutoSubscriptions | undefined
  isReadingQueue: boolean
  /** True while the authorization service is asked about the subscriptions of a resumed session. */
  isRechecking?: boolean
}

export class PendingEstablishments {
  readonly #journal: Pick<SessionJournal, 'committed'>
  readonly #pending = new Map<ClientId, PendingEstablishment>()

  constructor(journal: Pick<SessionJournal, 'committed'>) {
    this.#journal = journal
  }

  /** Returns false, without adding the entry, if it is already ready. */
  add(establishment: PendingEstablishment): boolean {
    if (this.#isReady(establishment)) return false
    this.#pending.set(establishment.request.clientId, establishment)
    return true
  }

  get clientIds(): readonly ClientId[] {
    return [...this.#pending.keys()]
  }

  requestOf(clientId: ClientId): ConnectRequest | undefined {
    return this.#pending.get(clientId)?.request
  }

  takeReady(): readonly PendingEstablishment[] {
    return this.#pending.size === 0
      ? []
      : [...this.#pending.values()].filter(entry => this.takeIfReady(entry))
  }

  takeIfReady(entry: PendingEstablishment): boolean {
    const { clientId } = entry.request
    return this.#isReady(entry) && this.#pending.get(clientId) === entry && this.#pending.delete(clientId)
  }

  #isReady({ sequence, isReadingQueue, isRechecking, automatic }: PendingEstablishment): boolean {
    if (isRechecking === true) return false
    return !isReadingQueue && automatic?.isRouted !== false && sequence <= this.#journal.committed
  }

  /** Aborts the client id's waiting CONNECT, if there is one, as a takeover, and returns it. */
  cancel(clientId: ClientId): PendingEstablishment | undefined {
    const cancelled = this.#pending.get(clientId)
    if (cancelled === undefined) return undefined
    this.#pending.delete(clientId)
    cancelled.automatic?.rollBack()
    cancelled.request.connection.abort('taken-over', 'taken over by a later CONNECT with the same client id')
    return cancelled
  }
}
