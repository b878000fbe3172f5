/**
 * Schedules the leader's duties during its term (PROTOCOL 13): recording deaths, publishing dead nodes' wills, expiring
 * their sessions, garbage collection, compaction and counting the cluster's sessions.
 *
 * Invariant: there is one loop per term, duties run one at a time, and they write keys only through `LeaderTerm`, which fences them.
 * The next leader needs no handover, since unfinished work is visible in the store.
 */
import type { LeaderCensus } from '../../core/ports/operator/node-control.ts'
import type { IncarnationRef } from '../records/keys.ts'
import { EarlyExpiry } from './early-expiry.ts'
import { LeaderCompaction } from './leader-compaction.ts'
import { LeaderDeaths } from './leader-deaths.ts'
import { LeaderHousekeeping } from './leader-housekeeping.ts'
import { LeaderSweep } from './leader-sweep.ts'
import { LeaderTerm } from './leader-term.ts'
import { LeaderWills } from './leader-wills.ts'
import type { LeaderContext } from './leader-context.ts'

/** Poll interval when nothing is due. Polls are at multiples of it, when a real clock wakes the process anyway. */
const IDLE_MS = 250

export class LeaderDuties {
  readonly #context: LeaderContext
  readonly #deaths: LeaderDeaths
  readonly #wills: LeaderWills
  readonly #sweep: LeaderSweep
  readonly #housekeeping: LeaderHousekeeping
  readonly #compaction: LeaderCompaction
  #members: readonly IncarnationRef[] = []
  #term: LeaderTerm | undefined

  constructor(context: LeaderContext) {
    this.#context = context
    this.#deaths = new LeaderDeaths(context)
    const shared = { ...context, deaths: this.#deaths }
    this.#wills = new LeaderWills(shared)
    this.#sweep = new LeaderSweep(shared, new EarlyExpiry(context, () => this.#compaction.size))
    this.#housekeeping = new LeaderHousekeeping(shared)
    this.#compaction = new LeaderCompaction(context)
  }

  get stats() {
    return {
      ...this.#sweep.stats,
      ...this.#wills.stats,
      ...this.#housekeeping.stats,
      ...this.#compaction.stats,
      sessionsEnded: this.#sweep.stats.sessionsEnded + this.#wills.stats.sessionsEnded,
    }
  }

  /** The latest session counts, store size and death records; undefined while this node is not the leader. */
  get census(): LeaderCensus | undefined {
    if (this.#term === undefined) return undefined
    const { census } = this.#sweep
    const dead = Array.from(this.#deaths.notes, ({ nodeId, incarnation, atMs }) => {
      return { nodeId, incarnation, atMs }
    })
    const { sessionsOfNode, endedAtMs: countedAtMs } = census ?? {}
    return { sessionsOfNode, countedAtMs, store: this.#compaction.size, dead }
  }

  /** Notes which members have disappeared. Every node does so, because it may become leader. */
  onMembersChanged(members: readonly IncarnationRef[]): void {
    for (const ref of this.#members) {
      if (this.#context.liveness.isLive(ref.nodeId, ref.incarnation)) continue
      this.#deaths.vanished(ref)
      this.#wills.onVanished(ref)
    }
    this.#members = members.map(({ nodeId, incarnation }) => ({ nodeId, incarnation }))
  }

  begin(number: number): void {
    this.end()
    const term = new LeaderTerm(this.#context, number)
    this.#term = term
    this.#wills.reset()
    this.#sweep.open()
    this.#compaction.open()
    this.#deaths.open(() => {
      for (const note of this.#deaths.notes) this.#sweep.onNote(note)
    })
    void term.repeat(
      async () => {
        if (!(await this.#step(term)))
          await term.pause(Math.max(1, IDLE_MS - (this.#context.clock.now() % IDLE_MS)))
      },
      reason =>
        this.#context.logger.debug('a leader task is waiting for the coordination store', {
          event: 'leader.task-delayed',
          reason,
        }),
    )
  }

  end(): void {
    this.#term?.end()
    this.#term = undefined
    this.#deaths.close()
  }

  /** Runs one round of the due duties. Returns true if more wills, session records or obsolete keys may be waiting. */
  async #step(term: LeaderTerm): Promise<boolean> {
    await this.#deaths.update(term)
    await this.#compaction.step(term)
    if (await this.#wills.step(term)) return true
    if (await this.#sweep.step(term)) return true
    const { census } = this.#sweep
    return census !== undefined && this.#housekeeping.step(term, census)
  }
}
