/**
 * Maintains this node's `RetainedCoverage` and keeps it in the journal (PROTOCOL 10.2).
 *
 * The current period grows while the node receives the cluster's changes. Invariant: every change that the node stored in that period is
 * stamped at most `SAVE_INTERVAL_MS` after the period's end on disk. A node without changes therefore writes nothing, and `restore`
 * extends the period to the newest change. That would be wrong if batches are outstanding or the period has ended, as one from an earlier
 * process has, so the saved period is then marked as final.
 */
import type { Clock } from '../../../core/ports/clock.ts'
import type { OwnCoverage, RetainedJournal, Reception } from '../../../core/ports/retained.ts'
import {
  covers,
  isReaderCoverage,
  NO_COVERAGE,
  periodsAfter,
  periodsUntil,
  READER_COVERAGE,
  union,
  type Period,
  type RetainedCoverage,
} from '../../../core/retained/retained-coverage.ts'
import type { MqttServices } from '../mqtt-services.ts'

const SAVE_INTERVAL_MS = 5000
const FINAL_SAVE_INTERVAL_MS = 1000

export class CoverageTracker implements OwnCoverage {
  rejections = 0
  readonly #clock: Clock
  readonly #journal: Pick<RetainedJournal, 'saveCoverage'>
  #coverage = NO_COVERAGE
  /** The periods without those that this process has adopted from peers. */
  #ownPeriods = NO_COVERAGE.periods
  #reception: Reception | undefined
  /** When the node was last found to be receiving; undefined if it no longer is. */
  #receivedUntilMs: number | undefined
  #saveDueMs = 0
  /** The end of the last period on disk. */
  #savedUntilMs = 0
  /** The time from which the current period continues, and the time that it must not pass. */
  #continuesAtMs = 0
  #limitMs = Infinity
  /** The parts of earlier periods that were beyond the limit when reception stopped. They are covered once the limit passes them. */
  #withheld: Period[] = []

  constructor(clock: Clock, journal: Pick<RetainedJournal, 'saveCoverage'>) {
    this.#clock = clock
    this.#journal = journal
  }

  /** `newestMs` is the latest stamp time in the journal. */
  restore(saved: RetainedCoverage, newestMs: number): void {
    const savedUntilMs = saved.periods.at(-1)?.[1] ?? Infinity
    const isFinal = saved.periods.at(-2)?.[1] === savedUntilMs
    const isExtended = !isFinal && newestMs > savedUntilMs && newestMs <= savedUntilMs + SAVE_INTERVAL_MS
    const periods = union(saved.periods, isExtended ? [[savedUntilMs, newestMs]] : [])
    this.#coverage = { ...saved, periods }
    this.#ownPeriods = periods
    this.save()
  }

  start(reception: Reception): void {
    this.#reception = reception
  }

  beginAt(fromMs: number): void {
    if (this.rejections === 0) {
      this.#continuesAtMs = Math.max(this.#continuesAtMs, fromMs)
      this.#receivedUntilMs = this.#clock.wallNow()
      this.#saveDueMs = 0
    }
    this.current()
  }

  current(): RetainedCoverage {
    if (this.#reception?.isReceiving() !== true) {
      const untilMs = this.#receivedUntilMs ?? 0
      if (this.#continuesAtMs < untilMs) this.#withheld.push([this.#continuesAtMs, untilMs])
      this.#receivedUntilMs = undefined
      return this.#coverage
    }
    const nowMs = this.#clock.wallNow()
    const isContinued = this.#continuesUntil(nowMs)
    if (!isContinued) this.#saveDueMs = 0
    this.#receive(isContinued ? this.#continuesAtMs : nowMs, nowMs)
    return this.#coverage
  }

  #continuesUntil(atMs: number): boolean {
    const sinceMs = atMs - (this.#receivedUntilMs ?? Infinity)
    return sinceMs >= 0 && sinceMs < (this.#reception?.pauseMsMin ?? 0)
  }

  /** Covers this period and the withheld ones, as far as the limit allows. */
  #receive(fromMs: number, endMs: number): void {
    const { periods, forgottenMs, joinedMs } = this.#coverage
    this.#receivedUntilMs = endMs
    const toMs = Math.min(endMs, this.#limitMs)
    this.#continuesAtMs = Math.max(fromMs, toMs)
    const added = periodsUntil([...this.#withheld, [fromMs, endMs]], toMs)
    this.#withheld = this.#withheld.filter(([, untilMs]) => untilMs > toMs)
    this.#ownPeriods = union(this.#ownPeriods, added)
    this.#coverage = { periods: union(periods, added), forgottenMs, joinedMs: Math.min(joinedMs, endMs) }
    if (joinedMs > endMs) this.#write(this.#coverage)
  }

  get isOfReader(): boolean {
    return isReaderCoverage(this.#coverage)
  }

  reset(isOfReader: boolean): void {
    this.#coverage = isOfReader ? READER_COVERAGE : NO_COVERAGE
    this.#ownPeriods = []
    this.#withheld = []
    this.#receivedUntilMs = undefined
    this.#write(this.#coverage)
  }

  limitTo(untilMs: number): void {
    const hasSwitched = (untilMs === Infinity) !== (this.#limitMs === Infinity)
    this.#limitMs = untilMs
    if (hasSwitched) this.save()
  }

  interruptAt(atMs: number): void {
    if (this.#continuesUntil(atMs)) this.#receive(this.#continuesAtMs, atMs)
    // Coverage of the future dates from before the clock was set back, so the interruption does not concern it.
    const nowMs = this.#clock.wallNow()
    const rest = (all: readonly Period[]): Period[] =>
      union(periodsUntil(all, atMs), periodsAfter(all, nowMs))
    const { periods } = this.#coverage
    this.#withheld.push(...periodsAfter(periodsUntil(periods, nowMs), atMs))
    this.#ownPeriods = rest(this.#ownPeriods)
    this.#coverage = { ...this.#coverage, periods: rest(periods) }
    this.#limitMs = Math.min(this.#limitMs, atMs)
    this.save()
  }

  skipTo(atMs: number): void {
    this.current()
    this.#continuesAtMs = Math.max(this.#continuesAtMs, atMs)
    this.#withheld = periodsAfter(this.#withheld, atMs)
  }

  merge(other: RetainedCoverage): void {
    const before = this.current()
    const periods = union(before.periods, other.periods)
    const forgottenMs = Math.max(before.forgottenMs, other.forgottenMs)
    this.#coverage = { ...before, periods, forgottenMs }
    // Even without changes, the journal must share a time with each of the peer's periods: it vouches for the gap before that period.
    const isNews = other.periods.some(
      ([fromMs, toMs]) => fromMs > this.#savedUntilMs || !isWithin(before, fromMs, toMs),
    )
    if (isNews || forgottenMs > before.forgottenMs) this.save()
  }

  /** Call before a change is written to the journal. */
  changing(): void {
    if (this.#clock.now() >= this.#saveDueMs) this.save()
  }

  /** Records that the tombstone with this stamp time is gone. */
  forgot(stampMs: number): void {
    const forgottenMs = Math.min(stampMs, this.#clock.wallNow())
    if (forgottenMs <= this.#coverage.forgottenMs) return
    this.#coverage = { ...this.#coverage, forgottenMs }
    this.save()
  }

  /** Records that the node could not store a change, so that it no longer vouches for that time or any later one. */
  rejected(stampMs: number): void {
    this.rejections++
    const wasReceiving = this.#receivedUntilMs !== undefined
    this.#withheld = []
    this.#receivedUntilMs = undefined
    const { periods } = this.#coverage
    const isCovered = covers(periods, stampMs)
    if (isCovered) this.#coverage = { ...this.#coverage, periods: periodsUntil(periods, stampMs - 1) }
    if (isCovered || wasReceiving) this.#write(this.#coverage)
  }

  get forgottenMs(): number {
    return this.#coverage.forgottenMs
  }

  /** True if the node was stopped or cut off at that time. */
  wasOfflineAt(atMs: number): boolean {
    return !covers(this.#ownPeriods, atMs)
  }

  save(): void {
    this.#write(this.current())
    this.#saveDueMs =
      this.#clock.now() + (this.#limitMs === Infinity ? SAVE_INTERVAL_MS : FINAL_SAVE_INTERVAL_MS)
  }

  /** An empty period at the end of the last one marks that as final. */
  #write(coverage: RetainedCoverage): void {
    const endMs = coverage.periods.at(-1)?.[1]
    this.#savedUntilMs = endMs ?? 0
    const isGrowing = this.#receivedUntilMs !== undefined && this.#limitMs === Infinity
    const mark = endMs === undefined || isGrowing ? [] : [[endMs, endMs] as const]
    this.#journal.saveCoverage({ ...coverage, periods: [...coverage.periods, ...mark] })
  }
}

function isWithin({ periods }: RetainedCoverage, fromMs: number, toMs: number): boolean {
  return periods.some(period => period[0] <= fromMs && toMs <= period[1])
}

/** Returns the coverage of a store from a release that saved none: from its oldest entry until it was last used. */
export function estimatedCoverage(
  { clock, timeline, options }: Pick<MqttServices, 'clock' | 'timeline' | 'options'>,
  oldestMs: number,
  newestMs: number,
): RetainedCoverage {
  if (oldestMs === Infinity) return NO_COVERAGE
  const stoppedMs = Math.max(newestMs, clock.wallNow() - timeline.downtimeMs)
  const forgottenMs = Math.max(0, stoppedMs - options.retainedTombstoneTtlMs)
  return { ...NO_COVERAGE, periods: [[oldestMs, stoppedMs]], forgottenMs }
}
