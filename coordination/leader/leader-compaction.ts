/**
 * Every five minutes, reads the coordination store's size and compacts all but the last five minutes of the store's history.
 *
 * A healthy watch lags far less, so compaction does not reset it. About ten minutes of history build up: 1.8 GB at 20,000 writes
 * of 150 B per second. Invariant: the leader compacts only up to the revision of a read that it began at least five minutes ago.
 */
import { errorMessage } from '../../core/errors.ts'
import type { CoordinationStoreStatus } from '../../core/ports/coordination-store.ts'
import type { LeaderTerm } from './leader-term.ts'
import { StoreRefusal } from '../store/store-refusal.ts'
import type { LeaderContext } from './leader-context.ts'

export const COMPACTION_INTERVAL_MS = 5 * 60_000
export const KEPT_HISTORY_MS = 5 * 60_000

export class LeaderCompaction {
  readonly stats = { compactions: 0, compactionsFailed: 0 }
  /** The store's size as last read in this term. */
  size: CoordinationStoreStatus | undefined
  readonly #context: LeaderContext
  /** Revisions read in this term, with each read's `Clock.now` time, oldest first. Those below the compaction target are dropped. */
  #seen: { readonly atMs: number; readonly revision: number }[] = []
  #nextAtMs = 0
  /** True if a persistent refusal has been logged since the last successful compaction. */
  #isRefused = false

  constructor(context: LeaderContext) {
    this.#context = context
  }

  /** Resets the state for a new term. */
  open(): void {
    this.#seen = []
    this.#nextAtMs = 0
    this.size = undefined
  }

  /** If due, reads the store's size and compacts. Throws TermOver, or COORDINATION_UNAVAILABLE if a read fails. */
  async step(term: LeaderTerm): Promise<void> {
    const { store, clock, keys } = this.#context
    const nowMs = clock.now()
    if (nowMs < this.#nextAtMs) return
    const { revision } = await term.read(store.get(keys.leader))
    this.size = await term.read(store.status())
    this.#nextAtMs = nowMs + COMPACTION_INTERVAL_MS
    this.#seen.push({ atMs: nowMs, revision })
    const old = this.#seen.filter(({ atMs }) => atMs <= nowMs - KEPT_HISTORY_MS)
    const last = old.at(-1)
    if (last === undefined) return
    this.#seen = this.#seen.slice(old.length - 1)
    await this.#compact(term, last.revision)
  }

  /** Compacts up to `revision`. A failure is retried in the next interval; a run of persistent refusals is logged only once. */
  async #compact(term: LeaderTerm, revision: number): Promise<void> {
    try {
      await this.#context.store.compact(revision)
      this.stats.compactions++
      this.#isRefused = false
    } catch (error) {
      this.stats.compactionsFailed++
      const isStanding = error instanceof StoreRefusal && error.isStanding
      if (!isStanding) {
        this.#context.logger.warn(
          'could not compact the coordination store; it grows until compaction succeeds: check its log',
          { event: 'coordination.compaction-failed', revision, reason: errorMessage(error) },
        )
      } else if (!this.#isRefused) {
        this.#isRefused = true
        this.#context.logger.warn(
          'this node is not permitted to compact the coordination store; it keeps growing unless auto-compaction is enabled',
          { event: 'coordination.compaction-denied', reason: errorMessage(error) },
        )
      }
    }
    await term.read(Promise.resolve())
  }
}
