/**
 * Sessions whose CONNACK is waiting for the journal to commit their state, or for their first queued messages to be read.
 *
 * Invariant: there is at most one entry per client id, and each entry is removed exactly once, as ready or cancelled.
 */
import type { ClientId } from '../../../core/ids.ts'
import type { SessionJournal } from '../../../core/ports/storage/session-journal.ts'
import type { ConnectRequest } from './connect-request.ts'
import type { Session } from '../session/session.ts'

export interface PendingEstablishment {
  /** The journal sequence to wait for; 0 if there is none. */
  readonly sequence: number
  readonly request: ConnectRequest
  readonly session: Session
  readonly sessionPresent: boolean
  isReadingQueue: boolean
}

export class PendingEstablishments {
  readonly #journal: Pick<SessionJournal, 'committed'>
  #pending: PendingEstablishment[] = []

  constructor(journal: Pick<SessionJournal, 'committed'>) {
    this.#journal = journal
  }

  /** Returns false, without adding the entry, if it is already ready. */
  add(establishment: PendingEstablishment): boolean {
    if (this.#isReady(establishment)) return false
    this.#pending.push(establishment)
    return true
  }

  takeReady(): readonly PendingEstablishment[] {
    if (this.#pending.length === 0) return this.#pending
    const ready = this.#pending.filter(entry => this.#isReady(entry))
    this.#pending = this.#pending.filter(entry => !this.#isReady(entry))
    return ready
  }

  #isReady({ sequence, isReadingQueue }: PendingEstablishment): boolean {
    return !isReadingQueue && sequence <= this.#journal.committed
  }

  /** Aborts the client id's waiting CONNECT, if there is one, as a takeover. Returns the session that it was waiting for. */
  cancel(clientId: ClientId): Session | undefined {
    const index = this.#pending.findIndex(({ request }) => request.clientId === clientId)
    if (index === -1) return undefined
    const [cancelled] = this.#pending.splice(index, 1)
    cancelled?.request.connection.abort('taken-over', 'taken over by a later CONNECT with the same client id')
    return cancelled?.session
  }
}
