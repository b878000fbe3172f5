/**
 * Measures the event loop's delay, and slows background work while the delay exceeds `DELAY_MS_MAX`, while admission control reports an
 * overload, and after `noteUrgentWork`.
 */
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { LoadShedding } from '../../core/ports/load-shedding.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { AdmissionControl } from './admission/admission-control.ts'
import { counter, gauge } from '../../core/metric-builders.ts'

type AdmissionState = Pick<AdmissionControl, 'isOverloaded' | 'delayedCount' | 'noteStall'>

const SAMPLE_INTERVAL_MS = 50
/** Applies after `QUIET_SAMPLES` samples without an overload or background work. */
const QUIET_SAMPLE_INTERVAL_MS = 250
const QUIET_SAMPLES = 20
const DELAY_MS_MAX = 100
/** After a delay this long, clients that were connecting may have given up. */
const STALL_MS = 1000
/** A late sample adds 4 to a score, and a punctual one subtracts 1, so neither one stall nor one idle moment changes the verdict. */
const LATE_SAMPLE_SCORE = 4
const SATURATED_SCORE = 60
const SCORE_MAX = 80
const BACKGROUND_PAUSE_MS_MAX = 500
/** Background work stays slowed for this long after urgent work, which spans the gaps between batches of session requests. */
const URGENT_MS = 500

export class LoadShedder implements LoadShedding {
  readonly #clock: Pick<Clock, 'now' | 'repeat'>
  readonly #admission: AdmissionState | undefined
  readonly #paused: (() => void)[] = []
  #timer: Timer | undefined
  #isLate = false
  #lateScore = 0
  #quietSamples = 0
  #urgentUntilMs = -Infinity
  #resumedAtMs = -Infinity

  /** A process without listeners has no `admission`. */
  constructor(clock: Pick<Clock, 'now' | 'repeat'>, admission?: AdmissionState) {
    this.#clock = clock
    this.#admission = admission
    this.#sampleEvery(SAMPLE_INTERVAL_MS)
  }

  backgroundTurn(): Promise<void> {
    this.#noteActivity()
    return this.#isPausing ? new Promise(resolve => this.#paused.push(resolve)) : Promise.resolve()
  }

  noteUrgentWork(): void {
    this.#noteActivity()
    this.#urgentUntilMs = this.#clock.now() + URGENT_MS
  }

  get isSaturated(): boolean {
    return this.#lateScore >= SATURATED_SCORE
  }

  get metrics(): readonly Metric[] {
    return [
      gauge(
        'overload_stage',
        '1 while background work is slowed because the event loop is delayed by more than 100 ms; 2 while new connections also wait for a second or more.',
        () => this.#stage,
      ),
      counter(
        'overload_connects_delayed',
        'Handshakes and CONNECT packets that waited 100 ms or more for admission.',
        () => this.#admission?.delayedCount ?? 0,
      ),
    ]
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    for (const resume of this.#paused.splice(0)) resume()
  }

  get #isPausing(): boolean {
    if (this.#timer === undefined) return false
    return this.#stage > 0 || this.#clock.now() < this.#urgentUntilMs
  }

  get #stage(): number {
    return this.#admission?.isOverloaded === true ? 2 : Number(this.#isLate)
  }

  #noteActivity(): void {
    if (this.#quietSamples >= QUIET_SAMPLES && this.#timer !== undefined)
      this.#sampleEvery(SAMPLE_INTERVAL_MS)
    this.#quietSamples = 0
  }

  #sampleEvery(intervalMs: number): void {
    // The clock may defer the first sample by up to an interval.
    let dueMs = this.#clock.now() + 2 * intervalMs
    this.#timer?.cancel()
    this.#timer = this.#clock.repeat(intervalMs, () => {
      const nowMs = this.#clock.now()
      const delayMs = nowMs - dueMs
      dueMs = nowMs + intervalMs
      this.#onSample(nowMs, delayMs)
    })
  }

  #onSample(nowMs: number, delayMs: number): void {
    this.#isLate = delayMs > DELAY_MS_MAX
    this.#lateScore = this.#isLate
      ? Math.min(SCORE_MAX, this.#lateScore + LATE_SAMPLE_SCORE)
      : Math.max(0, this.#lateScore - 1)
    if (delayMs >= STALL_MS) this.#admission?.noteStall()
    if (this.#isLate) this.#noteActivity()
    else if (++this.#quietSamples === QUIET_SAMPLES) this.#sampleEvery(QUIET_SAMPLE_INTERVAL_MS)
    if (!this.#isPausing || nowMs - this.#resumedAtMs >= BACKGROUND_PAUSE_MS_MAX) {
      this.#resumedAtMs = nowMs
      for (const resume of this.#paused.splice(0)) resume()
    }
  }
}
