/**
 * Garbage-collects the keys of ended incarnations and departed nodes in the coordination store (PROTOCOL 7.5).
 *
 * `lost/` keys tell a returning or restarting node what it no longer owns; they are deleted once their incarnation has ended, and the node
 * has read them or is not expected to. The death record and the witness list (`relies/`) are deleted once no session record, will or peer
 * lease remains. Invariant: a death record is deleted only after a complete count of the session records (`Census`) that started after the
 * death.
 */
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { CoordinationCompare } from '../../core/ports/coordination-store.ts'
import type { IncarnationRef } from '../records/keys.ts'
import type { DeathRecord, DutyContext } from './leader-deaths.ts'
import { LeaderDepartures } from './leader-departures.ts'
import type { Census } from './leader-sweep.ts'
import type { LeaderTerm } from './leader-term.ts'
import { isAtRevision } from '../store/store-calls.ts'

/** Pause after each transaction, for at most 1,280 deleted keys per second. */
const PAUSE_MS = 100

/** Yields after each transaction, so that the leader's other duties do not wait for a long cleanup. */
type Steps = AsyncGenerator<void, void>

export class LeaderHousekeeping {
  readonly stats = {
    /** Number of `lost/`, `relies/` and `dead/` keys deleted. */
    keysDeleted: 0,
  }
  readonly #context: DutyContext
  readonly #departures: LeaderDepartures
  #run: { readonly census: Census; readonly steps: Steps } | undefined

  constructor(context: DutyContext) {
    this.#context = context
    this.#departures = new LeaderDepartures(context)
  }

  /** Takes the next step of the cleanup that follows `census`, and returns false once that is complete. Throws like `LeaderTerm.write`. */
  async step(term: LeaderTerm, census: Census): Promise<boolean> {
    if (this.#run?.census !== census) this.#run = { census, steps: this.#clean(term, census) }
    try {
      if ((await this.#run.steps.next()).done === true) return false
    } catch (error) {
      this.#run = undefined
      throw error
    }
    await term.pause(PAUSE_MS)
    return true
  }

  async *#clean(term: LeaderTerm, census: Census): Steps {
    const departures = this.#departures
    const nodes = await departures.list(term)
    for (const node of nodes) if (await departures.end(term, node, census)) yield
    const deaths = [...this.#context.deaths.notes].filter(({ sinceMs }) => sinceMs <= census.startedAtMs)
    const lastIncarnations = new Map([...deaths, ...nodes].map(node => [node.nodeId, node.incarnation]))
    for (const [nodeId, incarnation] of lastIncarnations)
      if (!this.#mayReadLostKeys({ nodeId, incarnation })) yield* this.#deleteLostKeys(term, nodeId)
    for (const death of deaths) yield* this.#deleteDeathRecord(term, death, census)
    for (const node of departures.dueForArchive(nodes, census))
      if (await departures.archive(term, node)) yield
  }

  /** A node reads the keys of its earlier incarnations while it starts, and may crash before it has acted on them. */
  #mayReadLostKeys({ nodeId, incarnation: last }: IncarnationRef): boolean {
    const { liveness } = this.#context
    const isLive = liveness.liveIncarnation(nodeId) !== undefined
    return isLive ? liveness.isStarting(nodeId) : !liveness.isOver(nodeId, last)
  }

  /** Reads by node rather than by death record, because release 0.6.0 deletes that of a drained incarnation and leaves its `lost/` keys. */
  async *#deleteLostKeys(term: LeaderTerm, nodeId: NodeId): Steps {
    const { store, keys } = this.#context
    const prefix = keys.lostOfNode(nodeId)
    const obsolete = (await term.read(store.range(prefix))).entries
      .map(({ key }) => key)
      .filter(key => this.#hasEnded({ nodeId, incarnation: Number.parseInt(key.slice(prefix.length)) }))
    while (obsolete.length > 0) {
      await this.#delete(term, [], obsolete.splice(-limits.coordinationTransactionOpsMax))
      yield
    }
  }

  async *#deleteDeathRecord(term: LeaderTerm, death: DeathRecord, census: Census): Steps {
    const { store, keys, deaths } = this.#context
    const { key, modRevision, nodeId, incarnation, isDrained } = death
    if (census.sessions.has(key) || !(isDrained || this.#hasEnded(death))) return
    if ((await term.read(store.range(keys.willsOf(nodeId, incarnation)))).entries.length > 0) return
    if (!isDrained && !(await deaths.isFenced(term, death))) return
    await this.#delete(term, [isAtRevision(key, modRevision)], [key, keys.relies(nodeId, incarnation)])
    yield
  }

  #hasEnded({ nodeId, incarnation }: IncarnationRef): boolean {
    const { liveness } = this.#context
    return (liveness.liveIncarnation(nodeId) ?? 0) > incarnation || liveness.isOver(nodeId, incarnation)
  }

  async #delete(term: LeaderTerm, compare: CoordinationCompare[], keys: readonly string[]): Promise<void> {
    const result = await term.write(
      compare,
      keys.map(key => ({ type: 'delete', key })),
    )
    for (const answer of result?.results ?? []) {
      if (answer.type === 'delete') this.stats.keysDeleted += answer.deleted
    }
  }
}
