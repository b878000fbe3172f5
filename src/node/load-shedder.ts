/**
 * Measures the event loop's delay and sheds load in two stages: background work pauses at once, and new CONNECTs are delayed if the
 * overload lasts. Both continue at a reduced rate. Shedding ends with the first sample whose delay is at most `DELAY_MS_MAX`. Background
 * work also pauses after `noteUrgentWork`.
 */
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { LoadShedding } from '../../core/ports/load-shedding.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import { ConnectPacer } from './connect-pacer.ts'
import { counter, gauge } from '../../core/metric-builders.ts'

type Client = Parameters<LoadShedding['admitsConnect']>[0]

const SAMPLE_INTERVAL_MS = 50
/** Applies after `QUIET_SAMPLES` samples without an overload, a CONNECT or background work. */
const QUIET_SAMPLE_INTERVAL_MS = 250
const QUIET_SAMPLES = 20
const DELAY_MS_MAX = 100
/** Consecutive late samples before CONNECTs are delayed. A single stall, such as a garbage collection, causes only one. */
const LATE_SAMPLES_FOR_CONNECTS = 5
/** Delayed CONNECTs admitted per sample during an overload. */
const CONNECTS_WHILE_SHEDDING = 25
/** Delayed CONNECTs admitted per sample once the overload has ended. */
const CONNECTS_AFTERWARDS = 250
const BACKGROUND_PAUSE_MS_MAX = 500
/** Background work stays slowed for this long after urgent work, which spans the gaps between batches of session requests. */
const URGENT_MS = 500
const WARNING_INTERVAL_MS = 60_000

export class LoadShedder implements LoadShedding {
  readonly #clock: Pick<Clock, 'now' | 'repeat'>
  readonly #logger: Logger
  readonly #pacer: ConnectPacer
  readonly #paused: (() => void)[] = []
  /** The clients whose CONNECT is delayed, in order of arrival. */
  readonly #delayed = new Set<Client>()
  #timer: Timer | undefined
  #lateSamples = 0
  #quietSamples = 0
  #urgentUntilMs = -Infinity
  #resumedAtMs = -Infinity
  #warnedAtMs = -Infinity
  /** The delayed client being resumed, until it calls `admitsConnect` again. */
  #admitting: Client | undefined
  #connectsDelayed = 0

  constructor({ clock, logger }: { clock: Pick<Clock, 'now' | 'repeat' | 'defer'>; logger: Logger }) {
    this.#clock = clock
    this.#logger = logger
    this.#pacer = new ConnectPacer(clock)
    this.#sampleEvery(SAMPLE_INTERVAL_MS)
  }

  backgroundTurn(): Promise<void> {
    this.#noteActivity()
    return this.#isPausing ? new Promise(resolve => this.#paused.push(resolve)) : Promise.resolve()
  }

  noteUrgentWork(): void {
    this.#noteActivity()
    if (this.#timer !== undefined) this.#urgentUntilMs = this.#clock.now() + URGENT_MS
  }

  admitsConnect(client: Client, isPipelined = false): boolean {
    this.#noteActivity()
    if (client === this.#admitting) {
      this.#admitting = undefined
      return true
    }
    if (!this.#isDelayingConnects) return this.#pacer.admits(client, isPipelined)
    if (!this.#delayed.has(client)) this.#connectsDelayed++
    this.#delayed.add(client)
    return false
  }

  get metrics(): readonly Metric[] {
    return [
      gauge(
        'overload_stage',
        '1 while background work is slowed because the event loop is delayed by more than 100 ms; 2 while new CONNECTs are delayed too.',
        () => Number(this.#lateSamples > 0) + Number(this.#isDelayingConnects),
      ),
      counter(
        'overload_connects_delayed',
        'CONNECT packets that had to wait because the node was overloaded.',
        () => this.#connectsDelayed,
      ),
    ]
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#lateSamples = 0
    this.#urgentUntilMs = -Infinity
    for (const resume of this.#paused.splice(0)) resume()
  }

  get #isPausing(): boolean {
    return this.#lateSamples > 0 || this.#clock.now() < this.#urgentUntilMs
  }

  get #isDelayingConnects(): boolean {
    return this.#lateSamples >= LATE_SAMPLES_FOR_CONNECTS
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
    this.#lateSamples = delayMs > DELAY_MS_MAX ? this.#lateSamples + 1 : 0
    if (this.#lateSamples > 0) this.#noteActivity()
    else if (++this.#quietSamples === QUIET_SAMPLES) this.#sampleEvery(QUIET_SAMPLE_INTERVAL_MS)
    if (!this.#isPausing || nowMs - this.#resumedAtMs >= BACKGROUND_PAUSE_MS_MAX) {
      this.#resumedAtMs = nowMs
      for (const resume of this.#paused.splice(0)) resume()
    }
    if (this.#delayed.size === 0) return
    if (nowMs - this.#warnedAtMs >= WARNING_INTERVAL_MS) {
      this.#warnedAtMs = nowMs
      this.#logger.warn('the node is overloaded and delays new connections; give it more CPU, or add nodes', {
        event: 'node.overloaded',
        waiting: this.#delayed.size,
      })
    }
    this.#admitDelayed(this.#isDelayingConnects ? CONNECTS_WHILE_SHEDDING : CONNECTS_AFTERWARDS)
  }

  #admitDelayed(max: number): void {
    let admitted = 0
    for (const client of this.#delayed) {
      this.#delayed.delete(client)
      this.#admitting = client
      client.continueReading()
      // A client that has disconnected does not call `admitsConnect` again, and does not count toward `max`.
      if (this.#admitting !== client && ++admitted === max) break
    }
    this.#admitting = undefined
  }
}
