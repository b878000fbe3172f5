import type { ConnectClaims } from '../connection/connect-request.ts'
import type { PendingEstablishments } from '../connection/pending-establishments.ts'
import type { ArrivalWaits } from '../migration/arrival-waits.ts'
import type { Wills } from '../wills/wills.ts'
import type { CommitWaiters } from './commit-waiters.ts'
import type { DeferredVerification } from './deferred-verification.ts'
import type { HeldSessions } from './held-sessions.ts'
import type { OrphanedMessages } from './orphaned-messages.ts'

/** The parts of `SessionRegistry` on which CONNECT handling, migration and reauthorization build. */
export interface SessionComponents {
  readonly claims: ConnectClaims
  readonly pending: PendingEstablishments
  readonly commits: CommitWaiters
  readonly wills: Wills
  readonly orphans: OrphanedMessages
  readonly held: HeldSessions
  readonly verification: DeferredVerification
  readonly waits: ArrivalWaits
}
