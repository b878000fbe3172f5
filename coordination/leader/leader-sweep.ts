/**
 * Scans the session records bucket by bucket: expires dead incarnations' sessions and counts all sessions.
 *
 * Only one bucket is in memory, or several small ones. Each bucket's next due time is kept, so after the full pass that follows a death, a
 * bucket is reread only for counting or when work may be due. Invariant: the leader never ends a session before its owner's recorded death
 * plus its expiry interval, or plus the member horizon if its node has left permanently, except through `EarlyExpiry`. A persistent session
 * is left to a newer live incarnation of its node, which is assumed to have it on disk (if it does not, the record stays); a session with
 * expiry 0 ends with its incarnation.
 */
import { NEVER_EXPIRES } from '../../core/limits.ts'
import type { ClientId } from '../../core/ids.ts'
import type { CoordinationEntry, CoordinationTransaction } from '../../core/ports/coordination-store.ts'
import { SESSION_BUCKETS } from '../records/keys.ts'
import type { EarlyExpiry } from './early-expiry.ts'
import { ENDED_BY_LEADER, type DeathRecord, type DutyContext } from './leader-deaths.ts'
import { PAGE_SIZE, type LeaderTerm } from './leader-term.ts'
import { decodeOwnership, type StoredOwnership } from '../records/session-record.ts'
import { isAbsent, isAtRevision } from '../store/store-calls.ts'

/** Session counts from one pass over all buckets. */
export interface Census {
  /** When the pass began, by `Timeline.now`. */
  readonly startedAtMs: number
  /** When the pass ended, in wall clock ms. */
  readonly endedAtMs: number
  /** Session counts per owning incarnation, live or dead, keyed by `keys.dead(node, incarnation)`. */
  readonly sessions: ReadonlyMap<string, number>
  readonly sessionsOfNode: ReadonlyMap<string, number>
}

/** A dead incarnation's session, with the death record. */
interface DeadSession {
  readonly clientId: ClientId
  readonly record: StoredOwnership
  readonly note: DeathRecord
}

/** Shortest interval between passes that run only to count the sessions (`Census`), unless the member horizon is shorter. */
const CENSUS_INTERVAL_MS = 10 * 60_000
/** While no node dies, the interval grows with the records, so that counting reads at most 500 of them per second on average. */
const CENSUS_INTERVAL_PER_RECORD_MS = 2
/** A request costs as much as hundreds of records, so a census reads several buckets at once if they should hold at most this many. */
const RECORDS_PER_READ_MAX = 500
/** That estimate needs this many counted buckets. */
const SAMPLE_BUCKETS_MIN = 10
/** Fixed part of the pause after each read, unless `RECOVERY_PAUSE_MS` applies. */
const PAUSE_MS = 1
/** Pause per record of a bucket with work due: at most 100,000 records (25 MB) per second, so 10 million take at least 100 s. */
const PAUSE_PER_RECORD_MS = 0.01
/** Pause per record of a bucket that is read only for counting: about 16,000 records (4 MB) per second at most. */
const CENSUS_PAUSE_PER_RECORD_MS = 0.06
/** Pause after a bucket read only for counting, while a scan is postponed for a failover: recovery needs the coordination store more. */
const RECOVERY_PAUSE_MS = 50
/** Pause after each transaction: at most 3,000 expiries per second. */
const WRITE_PAUSE_MS = 20
const RETRY_MS = 1000
/** Delay of the full scan after a death if the node's failover is pending at that time. */
const RECOVERY_MS = 60_000

function recordCountOf(census: Census | undefined): number {
  return census === undefined ? 0 : sumOf(census.sessionsOfNode)
}

function sumOf(counts: ReadonlyMap<string, number>): number {
  return counts.values().reduce((sum, count) => sum + count, 0)
}

export class LeaderSweep {
  readonly stats = { bucketsRead: 0, sessionsEnded: 0 }
  /** The last complete census of this term. */
  census: Census | undefined
  readonly #context: DutyContext
  readonly #early: EarlyExpiry
  /** Per bucket: the earliest time at which work may be due, by `Timeline.now`. */
  readonly #dueAtMs = new Float64Array(SESSION_BUCKETS)
  /** No bucket is due before this time. */
  #earliestMs = Infinity
  readonly #censusIntervalMs: number
  /** Death records already seen in this term. */
  #noted = new WeakSet<DeathRecord>()
  /** Deaths whose full scan is postponed for a pending failover, each with the time (`Timeline.now`) at which to reconsider. */
  readonly #postponed = new Map<DeathRecord, number>()
  #cursor = 0
  /** Buckets the census pass still has to read; 0 if none is running. */
  #toCount = 0
  #nextCensusAtMs = 0
  #counting = { startedAtMs: 0, sessions: new Map<string, number>(), nodes: new Map<string, number>() }

  constructor(context: DutyContext, early: EarlyExpiry) {
    this.#context = context
    this.#early = early
    this.#censusIntervalMs = Math.min(CENSUS_INTERVAL_MS, context.memberHorizonMs)
  }

  /** Resets for a new term. The first pass starts at a random bucket, so that short terms cover different buckets. */
  open(): void {
    this.#cursor = this.#context.random.uint32() % SESSION_BUCKETS
    this.#dueAtMs.fill(Infinity)
    this.#earliestMs = Infinity
    this.#noted = new WeakSet()
    this.#postponed.clear()
    this.census = undefined
    this.#toCount = 0
    this.#nextCensusAtMs = 0
  }

  /**
   * Schedules a scan of every bucket for the end of the death's grace period, or later if a failover is pending. No
   * scan is needed if the node was drained or is live again. Death records already seen are ignored.
   */
  onNote(note: DeathRecord): void {
    if (this.#noted.has(note)) return
    this.#noted.add(note)
    const { deaths, liveness, clock } = this.#context
    // Even a death that needs no scan leaves keys that only a census cleans up.
    this.#nextCensusAtMs = Math.min(this.#nextCensusAtMs, clock.now() + this.#censusIntervalMs)
    if (this.#needsNoScan(note)) return
    const atMs = deaths.graceEndMs(note)
    if (!liveness.isAwaited(note.nodeId)) return this.#wakeAll(atMs)
    // An earlier incarnation's scan would start during this recovery. If a crash loop keeps postponing it, the census does its work.
    for (const earlier of this.#postponed.keys())
      if (earlier.nodeId === note.nodeId && earlier.incarnation < note.incarnation)
        this.#postponed.delete(earlier)
    this.#postponed.set(note, atMs + RECOVERY_MS)
  }

  /**
   * Processes the next due bucket, or the next buckets of the census, then pauses. Returns false if there is none.
   * Throws like `LeaderTerm.write`; the unfinished buckets are then read again.
   */
  async step(term: LeaderTerm): Promise<boolean> {
    const bucket = this.#nextBucket()
    if (bucket === undefined) return false
    const isDue = this.#isDue(bucket)
    const { store, keys } = this.#context
    const span = isDue ? 1 : this.#censusSpan()
    const end = Math.min(SESSION_BUCKETS, bucket + span)
    const { entries } = await term.read(store.range(keys.sessionsBuckets(bucket, span)))
    this.stats.bucketsRead += end - bucket
    // Reset before processing, so that due times set meanwhile are not overwritten.
    this.#dueAtMs.fill(Infinity, bucket, end)
    for (let next = bucket; next < end; next++) {
      const prefix = keys.sessionsBucket(next)
      const own = entries.filter(({ key }) => key.startsWith(prefix))
      try {
        await this.#processBucket(term, next, own)
      } catch (error) {
        for (let unfinished = next; unfinished < end; unfinished++) this.#wake(unfinished, 0)
        throw error
      }
      if (this.#toCount > 0 && next === this.#cursor) this.#count(own)
    }
    const pauseMs = isDue || this.#postponed.size === 0 ? PAUSE_MS : RECOVERY_PAUSE_MS
    await term.pause(pauseMs + entries.length * (isDue ? PAUSE_PER_RECORD_MS : CENSUS_PAUSE_PER_RECORD_MS))
    return true
  }

  /** Returns how many buckets the census reads next. */
  #censusSpan(): number {
    const counted = SESSION_BUCKETS - this.#toCount
    if (counted < SAMPLE_BUCKETS_MIN) return 1
    const recordsPerBucket = sumOf(this.#counting.nodes) / counted
    const fits = (span: number): boolean =>
      this.#cursor % span === 0 && span <= this.#toCount && span * recordsPerBucket <= RECORDS_PER_READ_MAX
    return [100, 10].find(fits) ?? 1
  }

  /** True if the node is live again, or if this incarnation or a later one was drained. */
  #needsNoScan({ nodeId, incarnation }: DeathRecord): boolean {
    const { deaths, liveness } = this.#context
    if (liveness.liveIncarnation(nodeId) !== undefined) return true
    return [...deaths.notes].some(
      note => note.nodeId === nodeId && note.incarnation >= incarnation && note.isDrained,
    )
  }

  #isDue(bucket: number): boolean {
    return (this.#dueAtMs[bucket] ?? Infinity) <= this.#context.timeline.now()
  }

  #nextBucket(): number | undefined {
    const { clock, timeline } = this.#context
    for (const [note, atMs] of this.#postponed) {
      if (atMs > timeline.now()) continue
      this.#postponed.delete(note)
      if (!this.#needsNoScan(note)) this.#wakeAll(atMs)
    }
    if (this.#toCount === 0 && clock.now() >= this.#nextCensusAtMs) {
      this.#toCount = SESSION_BUCKETS
      this.#nextCensusAtMs = Infinity
      this.#early.beginPass(recordCountOf(this.census))
      this.#counting = { startedAtMs: timeline.now(), sessions: new Map(), nodes: new Map() }
    }
    return this.#nextDue() ?? (this.#toCount > 0 ? this.#cursor : undefined)
  }

  /** Returns the next due bucket from the census cursor, so that the census can share the read. */
  #nextDue(): number | undefined {
    const nowMs = this.#context.timeline.now()
    if (nowMs < this.#earliestMs) return undefined
    const times = this.#dueAtMs
    let earliestMs = Infinity
    for (let i = 0, bucket = this.#cursor; i < SESSION_BUCKETS; i++) {
      const dueAtMs = times[bucket] as number
      if (dueAtMs <= nowMs) return bucket
      if (dueAtMs < earliestMs) earliestMs = dueAtMs
      if (++bucket === SESSION_BUCKETS) bucket = 0
    }
    this.#earliestMs = earliestMs
    return undefined
  }

  #count(entries: readonly CoordinationEntry[]): void {
    const { sessions, nodes, startedAtMs } = this.#counting
    for (const entry of entries) {
      const record = decodeOwnership(entry)
      if (record === undefined) continue
      const deathKey = this.#context.keys.dead(record.node, record.incarnation)
      sessions.set(deathKey, (sessions.get(deathKey) ?? 0) + 1)
      nodes.set(record.node, (nodes.get(record.node) ?? 0) + 1)
    }
    this.#cursor = (this.#cursor + 1) % SESSION_BUCKETS
    if (--this.#toCount > 0) return
    const { clock } = this.#context
    this.census = { startedAtMs, endedAtMs: clock.wallNow(), sessions, sessionsOfNode: nodes }
    this.#early.endPass()
    const records = recordCountOf(this.census)
    const dueAtMs = Math.min(this.#nextCensusAtMs, clock.now() + records * CENSUS_INTERVAL_PER_RECORD_MS)
    this.#nextCensusAtMs = Math.max(dueAtMs, clock.now() + this.#censusIntervalMs)
  }

  async #processBucket(
    term: LeaderTerm,
    bucket: number,
    entries: readonly CoordinationEntry[],
  ): Promise<void> {
    const expiries = this.#deadSessionsOf(bucket, entries).flatMap(
      found => this.#expiryOf(bucket, found) ?? [],
    )
    for (let at = 0; at < expiries.length; at += PAGE_SIZE) {
      const page = expiries.slice(at, at + PAGE_SIZE)
      const { applied } = await term.writeEach(page)
      this.stats.sessionsEnded += applied.length
      // A session record or member key has changed meanwhile, or a will has yet to be published.
      if (applied.length < page.length) this.#wake(bucket, this.#context.timeline.now() + RETRY_MS)
      await term.pause(WRITE_PAUSE_MS)
    }
  }

  /**
   * Returns the sessions of dead incarnations whose grace period has ended, and schedules the bucket for the end of the other grace
   * periods. Reports absent owners without a death record to `LeaderDeaths`.
   */
  #deadSessionsOf(bucket: number, entries: readonly CoordinationEntry[]): DeadSession[] {
    const { keys, liveness, deaths, timeline } = this.#context
    const prefix = keys.sessionsBucket(bucket)
    const nowMs = timeline.now()
    const cases: DeadSession[] = []
    for (const entry of entries) {
      const record = decodeOwnership(entry)
      if (record === undefined || liveness.isLive(record.node, record.incarnation)) continue
      const note = deaths.deathRecordOf(record.node, record.incarnation)
      if (note === undefined) deaths.miss({ nodeId: record.node, incarnation: record.incarnation })
      else if (deaths.graceEndMs(note) > nowMs) this.#wake(bucket, deaths.graceEndMs(note))
      else cases.push({ clientId: entry.key.slice(prefix.length), record, note })
    }
    return cases
  }

  /** Returns the write that ends an expired session. Otherwise schedules the bucket for the session's expiry. */
  #expiryOf(bucket: number, found: DeadSession): Omit<CoordinationTransaction, 'failure'> | undefined {
    const { keys, timeline } = this.#context
    const endsAtMs = this.#endsAtMs(found)
    if (endsAtMs > timeline.now() && !this.#endsEarly(found)) {
      this.#wake(bucket, endsAtMs)
      return undefined
    }
    const { clientId, record } = found
    const { node, incarnation } = record
    const key = keys.session(clientId)
    return {
      compare: [
        isAtRevision(key, record.modRevision),
        isAbsent(keys.member(node, incarnation)),
        isAbsent(keys.will(node, incarnation, clientId)), // a returning client finds the will through the record
      ],
      success: [
        { type: 'delete', key },
        { type: 'put', key: keys.lost(node, incarnation, clientId), value: ENDED_BY_LEADER },
      ],
    }
  }

  /** When the leader may end the session, by `Timeline.now`; Infinity if it must not. */
  #endsAtMs(found: DeadSession): number {
    const { record, note } = found
    if (record.expiry === 0) return note.sinceMs
    const { liveness, deaths, memberHorizonMs } = this.#context
    if (liveness.liveIncarnation(record.node) !== undefined) return Infinity
    const expiryMs = record.expiry === NEVER_EXPIRES ? Infinity : record.expiry * 1000
    const keptMs = liveness.hasLeftPermanently(record.node) ? Math.min(expiryMs, memberHorizonMs) : expiryMs
    return Math.max(note.sinceMs + keptMs, deaths.postponedUntilMs(note))
  }

  #endsEarly({ clientId, record, note }: DeadSession): boolean {
    const { liveness, deaths, timeline } = this.#context
    if (liveness.liveIncarnation(record.node) !== undefined) return false
    return deaths.postponedUntilMs(note) <= timeline.now() && this.#early.takes(clientId, note.sinceMs)
  }

  #wakeAll(atMs: number): void {
    for (let bucket = 0; bucket < SESSION_BUCKETS; bucket++) this.#wake(bucket, atMs)
  }

  #wake(bucket: number, atMs: number): void {
    if ((this.#dueAtMs[bucket] ?? Infinity) > atMs) this.#dueAtMs[bucket] = atMs
    if (atMs < this.#earliestMs) this.#earliestMs = atMs
  }
}
