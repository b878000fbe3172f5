import type { Acceptance } from '../../../core/ports/routing.ts'
import type { Session } from '../session/session.ts'

/** Blocks a session's next migration until the pending forwards that migrated with it are accepted or in an outbox. */
export class ForwardSettlement implements Acceptance {
  readonly #session: Session
  #outstanding = 1

  constructor(session: Session) {
    this.#session = session
    session.publications.awaitSettlement(this)
  }

  expect(): void {
    this.#outstanding++
  }

  settle(): void {
    if (--this.#outstanding === 0) this.#session.publications.settled(this)
  }

  /** Does nothing, because a migrating session waits for the journal commit anyway. */
  requireCommitted(): void {}
}
