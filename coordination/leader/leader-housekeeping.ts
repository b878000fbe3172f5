/**
 * Garbage-collects the keys of dead incarnations in the coordination store.
 *
 * `lost/` keys tell a returning incarnation what it no longer owns; they are deleted once a newer incarnation of the
 * node is registered, because the old one then cannot return. The death record and the witness list (`relies/`) are deleted
 * after that, once no session record, will or peer lease remains; for a drained node they are deleted without a newer incarnation,
 * and any `lost/` keys then stay. Any other node that never returns can leave all three kinds of key behind. Invariant: this class
 * deletes keys only after a complete count of the session records (`Census`) that started after the death.
 */
import { limits } from '../../core/limits.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import type { IncarnationRef } from '../records/keys.ts'
import type { DeathRecord, LeaderDeaths, Liveness } from './leader-deaths.ts'
import type { Census } from './leader-sweep.ts'
import type { LeaderTerm } from './leader-term.ts'
import { isAtRevision } from '../store/store-calls.ts'

interface HousekeepingContext extends Pick<CoordinationContext, 'store' | 'keys'> {
  readonly liveness: Liveness
  readonly deaths: LeaderDeaths
}

/** Pause after each transaction of `lost/` deletes, for at most 1,280 keys per second; also the interval for polling `mayTakeFrom`. */
const PAUSE_MS = 100
/** Maximum polls for the end of a dead incarnation's peer leases. If they may still be valid, its cleanup waits for the next census. */
const CHECK_ATTEMPTS = 5

export class LeaderHousekeeping {
  readonly stats = {
    /** Number of `lost/`, `relies/` and `dead/` keys deleted. */
    keysDeleted: 0,
  }
  readonly #context: HousekeepingContext

  constructor(context: HousekeepingContext) {
    this.#context = context
  }

  /**
   * Deletes the obsolete keys of dead incarnations. Throws like `LeaderTerm.write`; remaining keys are found again
   * by the next run.
   */
  async run(term: LeaderTerm, census: Census): Promise<void> {
    for (const note of [...this.#context.deaths.notes]) {
      if (note.sinceMs <= census.startedAtMs) await this.#tidy(term, note, census.sessions.get(note.key) ?? 0)
    }
  }

  async #tidy(term: LeaderTerm, note: DeathRecord, sessions: number): Promise<void> {
    const { store, keys, liveness } = this.#context
    const { nodeId, incarnation, isDrained } = note
    const isSucceeded = (liveness.liveIncarnation(nodeId) ?? 0) > incarnation
    if (isSucceeded) await this.#deleteAll(term, keys.lostOf(nodeId, incarnation))
    if (sessions > 0) return
    const wills = await term.read(store.range(keys.willsOf(nodeId, incarnation)))
    if (wills.entries.length > 0) return
    // Without a newer incarnation, the death record is needed to find the `lost/` keys later.
    if (!isSucceeded && !isDrained) return
    if (!isDrained && !(await this.#mayTakeFrom(term, note))) return
    const { key, modRevision } = note
    const relies = keys.relies(nodeId, incarnation)
    const result = await term.write(
      [isAtRevision(key, modRevision)],
      [
        { type: 'delete', key },
        { type: 'delete', key: relies },
      ],
    )
    for (const answer of result?.results ?? []) {
      if (answer.type === 'delete') this.stats.keysDeleted += answer.deleted
    }
  }

  /** True if the incarnation can no longer be running on peer leases. Polls, because that check completes asynchronously. */
  async #mayTakeFrom(term: LeaderTerm, { nodeId, incarnation }: IncarnationRef): Promise<boolean> {
    for (let look = 0; look < CHECK_ATTEMPTS; look++) {
      if (this.#context.liveness.mayTakeFrom(nodeId, incarnation)) return true
      await term.pause(PAUSE_MS)
    }
    return false
  }

  async #deleteAll(term: LeaderTerm, prefix: string): Promise<void> {
    const { entries } = await term.read(this.#context.store.range(prefix))
    const pageSize = limits.coordinationTransactionOpsMax
    for (let at = 0; at < entries.length; at += pageSize) {
      const page = entries.slice(at, at + pageSize)
      await term.write(
        [],
        page.map(({ key }) => ({ type: 'delete', key })),
      )
      this.stats.keysDeleted += page.length
      await term.pause(PAUSE_MS)
    }
  }
}
