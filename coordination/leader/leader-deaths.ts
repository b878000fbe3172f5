/**
 * Death records (`dead/…`): which incarnations have ended, and when.
 *
 * Every process remembers the members it saw disappear, so a new leader also knows of the old leader's death; other
 * deaths are inferred from witness lists and session records that name an absent incarnation. Invariant: the leader records a death only
 * while the incarnation has no member key and no peer lease, deletes the record if the incarnation returns, and leaves the incarnation's
 * sessions and their wills alone until `graceEndMs`. A drained node writes its own record, while it is still a member, and a claim may
 * write one too (`PreviousWills`).
 */
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { CoordinationEntry, CoordinationWatch } from '../../core/ports/coordination-store.ts'
import type { IncarnationRef } from '../records/keys.ts'
import type { LeaderTerm } from './leader-term.ts'
import { isAtRevision, isPresent } from '../store/store-calls.ts'
import { deathWrite, logDeath } from '../records/death-record.ts'
import { parseRecord } from '../records/json-record.ts'
import { FAILOVER_GRACE_MS } from '../replication/replica-record-watcher.ts'
import type { LeaderContext } from './leader-context.ts'

export interface DeathRecord extends IncarnationRef {
  readonly key: string
  readonly modRevision: number
  /** When the death was recorded, by the recorder's wall clock. It is compared with wall clock times written by other nodes. */
  readonly atMs: number
  /** Estimated time of the death, by this node's `Timeline.now`. Will delays and session expiry are counted from it. */
  readonly sinceMs: number
  /** True if the node left with no state. */
  readonly isDrained: boolean
}

/** The context of the duties that act on death records. */
export interface DutyContext extends LeaderContext {
  readonly deaths: LeaderDeaths
}

/**
 * Wait after a death, so that a node that only lost its lease can re-register. Skipped if the node was drained or a later
 * incarnation is live.
 */
export const RETURN_GRACE_MS = 3000
/** Maximum entries in `#missed` and in `#ends`. An incarnation evicted from `#missed` is rediscovered if a session record names it. */
const MISSED_MAX = 1024
const FENCE_POLL_MS = 50
const FENCE_POLLS_MAX = 10
const FENCE_WAIT_INTERVAL_MS = 3000
const FAILOVER_CHECK_INTERVAL_MS = 1000
/** Interval for rechecking the sessions and delayed wills that wait for a failover. */
const POSTPONEMENT_MS = 5000

/** Value of the `lost/` key that tells a returning owner that the leader has ended one of its sessions. */
export const ENDED_BY_LEADER = new TextEncoder().encode('{"by":"leader"}')

export class LeaderDeaths {
  readonly #context: LeaderContext
  /** Death records, by key. */
  #notes = new Map<string, DeathRecord>()
  /** Incarnations that were found absent and have no known death record, by death record key. */
  readonly #missed = new Map<string, IncarnationRef>()
  /**
   * When each incarnation died, on this node's monotonic `Timeline`, by death record key. Kept across leadership terms.
   * A record's wall clock time is converted once. If the entry already has a later time, as set by `vanished`, that time is kept.
   */
  readonly #ends = new Map<string, { readonly sinceMs: number; readonly modRevision: number }>()
  #watch: CoordinationWatch | undefined
  #isKnown = false
  #hasReadWitnessLists = false
  #nextFenceWaitMs = 0

  constructor(context: LeaderContext) {
    this.#context = context
  }

  /** Starts watching for a new term; `close` must have ended the previous one. `onChanged` is called when the death records change. */
  open(onChanged: () => void): void {
    const { store, keys } = this.#context
    this.#hasReadWitnessLists = false
    this.#watch = store.watch(keys.deathRecords, {
      onReset: entries => {
        // An unchanged record keeps its object, by which the other duties know that they have handled it.
        const revisions = new Map(entries.map(({ key, modRevision }) => [key, modRevision]))
        this.#notes = new Map(
          [...this.#notes].filter(([key, note]) => revisions.get(key) === note.modRevision),
        )
        for (const entry of entries) this.#put(entry)
        this.#isKnown = true
        onChanged()
      },
      onEvents: events => {
        for (const event of events) {
          if (event.type === 'put') this.#put(event.entry)
          else this.#notes.delete(event.key)
        }
        onChanged()
      },
    })
  }

  close(): void {
    this.#watch?.close()
    this.#watch = undefined
    this.#isKnown = false
    this.#notes = new Map()
  }

  get notes(): Iterable<DeathRecord> {
    return this.#notes.values()
  }

  /** Returns the death record of an incarnation, unless it has returned. */
  deathRecordOf(nodeId: NodeId, incarnation: Incarnation): DeathRecord | undefined {
    const note = this.#notes.get(this.#context.keys.dead(nodeId, incarnation))
    return note !== undefined && !this.#context.liveness.isLive(nodeId, incarnation) ? note : undefined
  }

  /**
   * When, by `Timeline.now`, the wait for a dead incarnation's return ends and its sessions and wills may be processed.
   * A pending failover extends the wait in steps, so call this again at the returned time.
   */
  graceEndMs({ nodeId, incarnation, sinceMs, isDrained }: DeathRecord): number {
    const isSucceeded = (this.#context.liveness.liveIncarnation(nodeId) ?? 0) > incarnation
    if (isDrained || isSucceeded) return sinceMs
    // A replicated node's lease is short and may expire during a mere pause, so wait up to `failoverGraceMs` for its failover.
    const { liveness, timeline, pausedWithin, failoverGraceMs } = this.#context
    const startMs = sinceMs + pausedWithin(timeline.now() - sinceMs)
    const heldMs = Math.min(startMs + failoverGraceMs, timeline.now() + FAILOVER_CHECK_INTERVAL_MS)
    return Math.max(startMs + RETURN_GRACE_MS, liveness.isAwaited(nodeId) ? heldMs : -Infinity)
  }

  /** Until when a pending failover postpones expiry and delayed wills. Like `graceEndMs`, it grows in steps. */
  postponedUntilMs({ nodeId, sinceMs }: DeathRecord): number {
    const { liveness, timeline } = this.#context
    if (!liveness.isAwaited(nodeId)) return -Infinity
    return Math.min(sinceMs + FAILOVER_GRACE_MS, timeline.now() + POSTPONEMENT_MS)
  }

  /** Called when an incarnation stops being a member: its key is gone, and it holds no peer lease from this node. */
  vanished(ref: IncarnationRef): void {
    const { keys, timeline, memberHorizonMs } = this.#context
    for (const [key, { sinceMs }] of this.#ends) {
      if (timeline.now() - sinceMs < memberHorizonMs) continue
      this.#ends.delete(key)
      this.#missed.delete(key)
    }
    remember(this.#ends, keys.dead(ref.nodeId, ref.incarnation), { sinceMs: timeline.now(), modRevision: 0 })
    this.miss(ref)
  }

  /** Marks an incarnation as absent, so that its death is recorded when this node is leader. */
  miss(ref: IncarnationRef): void {
    const key = this.#context.keys.dead(ref.nodeId, ref.incarnation)
    if (!this.#missed.has(key) && !this.#notes.has(key)) remember(this.#missed, key, ref)
  }

  /** Writes pending death records and deletes those of returned incarnations. Throws like `LeaderTerm.write`. */
  async update(term: LeaderTerm): Promise<void> {
    if (!this.#isKnown) return
    if (!this.#hasReadWitnessLists) await this.#findUnobserved(term)
    for (const [key, ref] of [...this.#missed]) {
      const { nodeId, incarnation } = ref
      const isSettled = this.#notes.has(key) || this.#context.liveness.isLive(nodeId, incarnation)
      if (!isSettled && !(await this.isFenced(term, ref))) continue
      if (!isSettled) await this.#note(term, ref)
      this.#missed.delete(key)
    }
    for (const note of [...this.#notes.values()]) {
      // A drained node writes its own death record while it is still a member, so being live does not mean that it has returned.
      const isBack = !note.isDrained && this.#context.liveness.isLive(note.nodeId, note.incarnation)
      if (isBack) await this.#takeBack(term, note)
    }
  }

  /** After a crash of the whole cluster, no running node has seen the others disappear. Only a clean stop deletes a witness list. */
  async #findUnobserved(term: LeaderTerm): Promise<void> {
    const { store, keys, liveness } = this.#context
    const { entries } = await term.read(store.range(keys.witnessLists))
    for (const { key } of entries) {
      const ref = keys.parseWitnessList(key)
      if (ref !== undefined && !liveness.isLive(ref.nodeId, ref.incarnation)) this.miss(ref)
    }
    this.#hasReadWitnessLists = true
  }

  /**
   * True if the incarnation cannot be running on peer leases. `mayTakeFrom` turns true asynchronously and only briefly. With a slow
   * store, the other duties could make the leader miss it every time, so it occasionally waits for the result.
   */
  async isFenced(term: LeaderTerm, { nodeId, incarnation }: IncarnationRef): Promise<boolean> {
    const { liveness, clock } = this.#context
    for (let polls = 0; !liveness.mayTakeFrom(nodeId, incarnation); polls++) {
      if (polls === FENCE_POLLS_MAX) this.#nextFenceWaitMs = clock.now() + FENCE_WAIT_INTERVAL_MS
      if (clock.now() < this.#nextFenceWaitMs) return false
      await term.pause(FENCE_POLL_MS)
    }
    return true
  }

  /** Writes a death record, unless the incarnation is registered after all or already has one. */
  async #note(term: LeaderTerm, ref: IncarnationRef): Promise<void> {
    const { keys, clock, logger } = this.#context
    const { key, value, compare, success } = deathWrite(keys, ref, clock.wallNow())
    const result = await term.write(compare, success)
    if (result === undefined) return
    logDeath(logger, ref)
    const written = { key, value, createRevision: result.revision, modRevision: result.revision }
    this.#put({ ...written, leaseId: '0' })
  }

  async #takeBack(term: LeaderTerm, { key, modRevision, nodeId, incarnation }: DeathRecord): Promise<void> {
    const compare = [
      isPresent(this.#context.keys.member(nodeId, incarnation)),
      isAtRevision(key, modRevision),
    ]
    const result = await term.write(compare, [{ type: 'delete', key }])
    if (result !== undefined) this.#notes.delete(key)
  }

  #put({ key, value, modRevision }: CoordinationEntry): void {
    const known = this.#notes.get(key)
    if (known !== undefined && known.modRevision >= modRevision) return
    const ref = this.#context.keys.parseDead(key)
    const { atMs, drained } = parseRecord(value) ?? {}
    if (ref === undefined || typeof atMs !== 'number') {
      this.#context.logger.warn('ignoring a death record in an unrecognized format', {
        event: 'coordination.death-record-invalid',
        key,
      })
      return
    }
    const sinceMs = this.#endOf(key, modRevision, atMs)
    this.#notes.set(key, { ...ref, key, modRevision, atMs, sinceMs, isDrained: drained === true })
    this.#missed.delete(key)
  }

  #endOf(key: string, modRevision: number, atMs: number): number {
    const known = this.#ends.get(key)
    if (known?.modRevision === modRevision) return known.sinceMs
    const sinceMs = Math.max(known?.sinceMs ?? -Infinity, this.#context.timeline.pastAt(atMs))
    remember(this.#ends, key, { sinceMs, modRevision })
    return sinceMs
  }
}

function remember<Value>(map: Map<string, Value>, key: string, value: Value): void {
  const [oldest] = map.keys()
  if (map.size >= MISSED_MAX && oldest !== undefined && !map.has(key)) map.delete(oldest)
  map.set(key, value)
}

/**
 * Returns when a dead incarnation's will is due, by `Timeline.now`: no earlier than the death (or the owner would
 * have published it) and at most `delayMs` later. `dueAtMs` is the stored due time, by the owner's wall clock.
 */
export function willDueMs(
  { atMs, sinceMs }: DeathRecord,
  dueAtMs: number | undefined,
  delayMs: number,
): number {
  const leftMs = dueAtMs === undefined ? delayMs : Math.min(dueAtMs - atMs, delayMs)
  return sinceMs + Math.max(0, leftMs)
}
