/**
 * Schedules the leader's duties during its term (PROTOCOL 13): recording deaths, publishing dead nodes' wills, expiring
 * their sessions, garbage collection, compaction and counting the cluster's sessions.
 *
 * Invariant: there is one loop per term, duties run one at a time, and they write keys only through `LeaderTerm`, which fences them.
 * The next leader needs no handover, since unfinished work is visible in the store.
 */
import { Backoff } from '../../core/backoff.ts'
import { errorMessage } from '../../core/errors.ts'
import type { LeaderCensus } from '../../core/ports/operator/node-control.ts'
import type { Timeline } from '../../core/timeline.ts'
import type { IncarnationRef } from '../records/keys.ts'
import { LeaderCompaction } from './leader-compaction.ts'
import { type DeathRecord, LeaderDeaths, type Liveness } from './leader-deaths.ts'
import { LeaderHousekeeping } from './leader-housekeeping.ts'
import { LeaderLeftovers } from './leader-leftovers.ts'
import { LeaderSweep, type Census } from './leader-sweep.ts'
import { LeaderTerm, TermOver } from './leader-term.ts'
import { LeaderWills, type PublishWill } from './leader-wills.ts'
import { isTransient } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface DutiesContext extends Omit<CoordinationContext, 'nodeId'> {
  readonly timeline: Pick<Timeline, 'now' | 'pastAt'>
  readonly liveness: Liveness
  readonly publish: PublishWill
  readonly failoverGraceMs?: number
  readonly pausedWithin?: (periodMs: number) => number
}

/** Poll interval when nothing is due. */
const IDLE_MS = 250
/** Minimum pause before `#searchLeftovers` rereads a dead incarnation's wills. `SEARCH_PAUSE_FACTOR` extends it for slow searches. */
const SEARCH_PAUSE_MS = 10_000
const SEARCH_PAUSE_FACTOR = 20

export class LeaderDuties {
  readonly #context: DutiesContext
  readonly #deaths: LeaderDeaths
  readonly #wills: LeaderWills
  readonly #sweep: LeaderSweep
  readonly #leftovers: LeaderLeftovers
  readonly #housekeeping: LeaderHousekeeping
  readonly #compaction: LeaderCompaction
  #members: readonly IncarnationRef[] = []
  #term: LeaderTerm | undefined
  #tidied: Census | undefined
  /** By death record (`key@revision`): when `#searchLeftovers` may next read that incarnation's wills, by `Timeline.now`. */
  readonly #nextSearchMs = new Map<string, number>()
  /** Death records (`key@revision`) for which this term has moved the sessions with wills to the front of the session scan. */
  readonly #prioritized = new Set<string>()

  constructor(context: DutiesContext) {
    this.#context = context
    this.#deaths = new LeaderDeaths(context)
    this.#wills = new LeaderWills(context)
    const shared = { ...context, deaths: this.#deaths, wills: this.#wills }
    this.#sweep = new LeaderSweep(shared)
    this.#leftovers = new LeaderLeftovers(shared)
    this.#housekeeping = new LeaderHousekeeping({ ...shared, leftovers: this.#leftovers })
    this.#compaction = new LeaderCompaction(context)
  }

  get stats() {
    return {
      ...this.#sweep.stats,
      ...this.#wills.stats,
      ...this.#housekeeping.stats,
      ...this.#compaction.stats,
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
      if (!this.#context.liveness.isLive(ref.nodeId, ref.incarnation)) this.#deaths.vanished(ref)
    }
    this.#members = members.map(({ nodeId, incarnation }) => ({ nodeId, incarnation }))
  }

  begin(number: number): void {
    this.end()
    const term = new LeaderTerm(this.#context, number)
    this.#term = term
    this.#wills.open()
    this.#sweep.open()
    this.#compaction.open()
    this.#nextSearchMs.clear()
    this.#prioritized.clear()
    this.#deaths.open(() => this.#onNotes())
    void this.#run(term)
  }

  end(): void {
    this.#term?.end()
    this.#term = undefined
    this.#deaths.close()
  }

  #onNotes(): void {
    for (const note of this.#deaths.notes) this.#sweep.onNote(note)
  }

  /** Runs the duties until the term ends. Rejects only on a broken invariant. */
  async #run(term: LeaderTerm): Promise<void> {
    const { clock, random, logger } = this.#context
    const backoff = new Backoff(clock, random, 200, 3000)
    while (!term.isOver) {
      try {
        const isBusy = await this.#step(term)
        backoff.reset()
        if (!isBusy) await term.pause(IDLE_MS)
      } catch (error) {
        if (error instanceof TermOver || term.isOver) return
        if (!isTransient(error)) throw error
        logger.debug('a leader task is waiting for the coordination store', {
          event: 'leader.task-delayed',
          reason: errorMessage(error),
        })
        await backoff.pause()
      }
    }
  }

  /** Runs one round of the due duties. Returns true if a bucket of session records was scanned, so that more may be waiting. */
  async #step(term: LeaderTerm): Promise<boolean> {
    await this.#wills.recover(term)
    await this.#deaths.update(term)
    await this.#compaction.step(term)
    await this.#prioritizeWills(term)
    const isBusy = await this.#sweep.step(term)
    await this.#searchLeftovers(term)
    const { census } = this.#sweep
    if (census !== undefined && census !== this.#tidied) {
      await this.#housekeeping.run(term, census)
      this.#tidied = census
    }
    return isBusy
  }

  /** Moves the buckets of dead nodes' clients with wills to the front of the session scan, so that wills do not wait for a full pass. */
  async #prioritizeWills(term: LeaderTerm): Promise<void> {
    for (const [name, note] of this.#deathsPastGrace()) {
      if (this.#prioritized.has(name)) continue
      this.#sweep.advance(await this.#leftovers.clientsWithWills(term, note))
      this.#prioritized.add(name)
    }
  }

  /**
   * Handles the wills of sessions that dead incarnations no longer own. The search is repeated while an incarnation has wills,
   * because a client with a delayed will can connect elsewhere after a search.
   */
  async #searchLeftovers(term: LeaderTerm): Promise<void> {
    const { timeline } = this.#context
    for (const [name, note] of this.#deathsPastGrace()) {
      if (this.#sweep.hasPriorityWork) return
      const startMs = timeline.now()
      // The first search follows the session scan, unless that is slow.
      const firstMs = this.#sweep.isCaughtUp ? -Infinity : this.#deaths.graceEndMs(note) + SEARCH_PAUSE_MS
      if (startMs < (this.#nextSearchMs.get(name) ?? firstMs)) continue
      const remaining = await this.#leftovers.run(term, note)
      const pauseMs = Math.max(SEARCH_PAUSE_MS, SEARCH_PAUSE_FACTOR * (timeline.now() - startMs))
      this.#nextSearchMs.set(name, remaining === 0 ? Infinity : timeline.now() + pauseMs)
    }
  }

  /** Returns `[key@revision, record]` for each death record past its grace period. */
  #deathsPastGrace(): readonly (readonly [string, DeathRecord])[] {
    const nowMs = this.#context.timeline.now()
    return [...this.#deaths.notes]
      .filter(note => this.#deaths.graceEndMs(note) <= nowMs)
      .map(note => [`${note.key}@${note.modRevision}`, note] as const)
  }
}
