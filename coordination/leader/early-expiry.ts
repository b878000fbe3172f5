/**
 * Lets the leader end sessions before their expiry while the coordination store is short of space, if their node has been down for so long
 * that they count as abandoned (PROTOCOL 7.6). A record does not show whether its session has messages, so all are assumed to have some.
 */
import type { ClientId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { CoordinationStoreStatus } from '../../core/ports/coordination-store.ts'
import { queueNameOf } from '../../core/queues/queue-names.ts'
import { STORE_SETTLE_MS, storeShortageOf } from '../../core/store-shortage.ts'
import type { LeaderContext } from './leader-context.ts'

type Context = Pick<LeaderContext, 'timeline' | 'logger' | 'endsAbandonedSessions'>

export class EarlyExpiry {
  readonly #context: Context
  readonly #storeStatus: () => CoordinationStoreStatus | undefined
  /** How many more sessions may end in the current pass over the records. */
  #allowedCount = 0
  #endedCount = 0
  #nextStepMs = -Infinity

  constructor(context: Context, storeStatus: () => CoordinationStoreStatus | undefined) {
    this.#context = context
    this.#storeStatus = storeStatus
  }

  /** `recordCount`: the session records that the previous pass has counted. */
  beginPass(recordCount: number): void {
    const shortage = this.#context.endsAbandonedSessions ? storeShortageOf(this.#storeStatus()) : undefined
    const isDue = shortage?.sparesMessages === false && this.#context.timeline.now() >= this.#nextStepMs
    this.#allowedCount = isDue ? Math.ceil(shortage.fraction * recordCount) : 0
  }

  /** Returns true, and counts the session, if it is to end now. Its node has been down since `sinceMs`. */
  takes(clientId: ClientId, sinceMs: number): boolean {
    if (this.#allowedCount === 0 || queueNameOf(clientId) !== undefined) return false
    if (this.#context.timeline.now() - sinceMs <= limits.abandonedAfterMs) return false
    this.#allowedCount--
    this.#endedCount++
    return true
  }

  endPass(): void {
    this.#allowedCount = 0
    if (this.#endedCount === 0) return
    const { timeline, logger } = this.#context
    logger.warn(
      'sessions of nodes that have been down for over seven days were ended before their expiry, because etcd is near its quota',
      { event: 'session.ended-early', cause: 'etcd', sessions: this.#endedCount },
    )
    this.#endedCount = 0
    this.#nextStepMs = timeline.now() + STORE_SETTLE_MS
  }
}
