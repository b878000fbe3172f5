import type { ClientId } from '../../ids.ts'
import type { SessionRecord, WillRecord } from './session-journal.ts'

/**
 * A local copy of the clean sessions' wills, in case the coordination store loses them while this node is down (PROTOCOL 11.1). It is not
 * replicated, and nothing waits for its writes. Ordering, loss, failure: as for `SessionJournal`.
 */
export interface CleanWillJournal {
  put(session: SessionRecord, will: WillRecord): void
  delete(clientId: ClientId): void
  /** Deletes all wills, and first passes each undamaged one to `onWill`. Call only before the first `put`. */
  clear(onWill?: (session: SessionRecord, will: WillRecord) => void): Promise<void>
}
