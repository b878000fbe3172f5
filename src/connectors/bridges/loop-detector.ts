/**
 * Ends the loops that markers cannot, because a broker in the cycle strips properties. One instance serves one connection of a bridge.
 *
 * A returning message looks like a sensor that repeats its value, and no such repetition may be lost. The difference is the cause: a
 * message returns only after it has been sent. So when a message keeps repeating, a *trial* holds its topic and releases it in rounds of
 * growing length. The message is looping if in every round it returns at once, and then stays away. Any other pattern ends the trial.
 *
 * A client that repeats its request after each response would pass for a loop too, so no trial begins while the bridge imports responses.
 *
 * The topic is then known to be cyclic, and each later message of it is expected to return once, and is not sent again.
 */
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { ConnectorMessage, SendVerdict } from '../../../core/ports/connectors.ts'
import { fingerprintOf, RecentMessages } from './recent-messages.ts'

/** Slower cycles are not detected. A longer limit would let trials delay repeated values for longer. */
const CYCLE_MS_MAX = 2000
const RETURN_MS_MIN = 100
/** The length of each round, as a multiple of the time allowed for a return. */
const ROUNDS = [3, 6, 9, 12]
/** A slow repetition needs a longer trial, so each this many ms between its messages postpone the trial by one message. */
const GAP_MS_PER_REPEAT = 250
/** Two repetitions show whether a response arrives between them each time. */
const FIRST_TRIAL_AT_REPEATS = 2
/** After a trial that has found no loop, the next one waits for this many times as many repetitions. */
const RETRIAL_FACTOR = 4
const CYCLIC_TOPICS_MAX = 100_000

const LOOPING: SendVerdict = {
  outcome: 'reject',
  error:
    'a message keeps returning through a cycle of bridges that strips its properties; narrow the topics, or set relay: false',
}

/** Sends a message or, with a verdict, settles it unsent. */
export type Release = (verdict?: SendVerdict) => void

/** A series of identical messages. Times are wall times, like `ConnectorMessage.enqueuedUs`. */
interface Series {
  sentAtMs: number
  previousSentAtMs: number
  repeats: number
  /** The longest time from sending a message to the arrival of the next. */
  gapMs: number
  trialAtRepeats: number
  /** Sent messages of a cyclic topic that have not returned. */
  unreturned: number
}

interface Trial {
  readonly fingerprint: string
  readonly series: Series
  readonly returnMs: number
  readonly held: { readonly fingerprint: string; readonly release: Release }[]
  round: number
  /** The series' messages that were sent at the start of the round, that arrived within `returnMs` of that, and that arrived otherwise. */
  counts: { sent: number; prompt: number; other: number }
  timer?: Timer
}

interface Cycle {
  /** The message that showed the cycle. It may instead have been a response to immediate polling, so it is never skipped unreported. */
  readonly evidence: string
  /** When the first message since the latest return was sent. */
  awaitedSinceMs: number | undefined
}

export class LoopDetector {
  readonly #clock: Clock
  readonly #series: RecentMessages<Series>
  /** By topic. */
  readonly #trials = new Map<string, Trial>()
  readonly #cycles = new Map<string, Cycle>()
  /** When each topic last had an import that may be a response. */
  readonly #responses: RecentMessages<number>
  /** The latest time from which on one topic has had two such imports. */
  #twoResponsesSinceMs = -Infinity
  #lastSentAtMs = -Infinity

  constructor(clock: Clock) {
    this.#clock = clock
    this.#series = new RecentMessages(clock, CYCLE_MS_MAX)
    this.#responses = new RecentMessages(clock, 2 * CYCLE_MS_MAX)
  }

  get isHolding(): boolean {
    return this.#trials.size > 0
  }

  /** True if every message of the topic must go through `pass`. */
  watches(topic: string): boolean {
    return this.#trials.has(topic) || this.#cycles.has(topic)
  }

  /** Calls `release` now or later, in order per topic. `mayLoop` is false for a message that cannot be a returning one. */
  pass(message: ConnectorMessage, mayLoop: boolean, release: Release): void {
    const { topic } = message
    const fingerprint = fingerprintOf(message)
    const arrivedAtMs = message.enqueuedUs / 1000
    const trial = this.#trials.get(topic)
    if (trial !== undefined) {
      trial.held.push({ fingerprint, release })
      if (fingerprint === trial.fingerprint) this.#count(topic, trial, arrivedAtMs)
      return
    }
    const known = mayLoop ? this.#series.get(fingerprint) : undefined
    const gapMs = arrivedAtMs - (known?.sentAtMs ?? -Infinity)
    if (known !== undefined && this.#isExpectedReturn(topic, known, arrivedAtMs)) return release('written')
    const hasResponses = this.#twoResponsesSinceMs >= (known?.previousSentAtMs ?? Infinity)
    this.#send(topic, fingerprint, release)
    if (known === undefined || gapMs > CYCLE_MS_MAX) return
    known.gapMs = Math.max(known.gapMs, gapMs)
    if (++known.repeats < known.trialAtRepeats + Math.floor(known.gapMs / GAP_MS_PER_REPEAT)) return
    if (hasResponses) return
    known.trialAtRepeats = RETRIAL_FACTOR * known.repeats
    const returnMs = Math.min(CYCLE_MS_MAX, Math.max(RETURN_MS_MIN, 2 * known.gapMs))
    const counts = { sent: 1, prompt: 0, other: 0 }
    this.#startRound(topic, { fingerprint, series: known, returnMs, held: [], round: 0, counts })
  }

  /** Call for each message that the bridge imports. One that the bridge also sends is an echo or is looping itself, and is no response. */
  imported(localTopic: string, payload: Uint8Array): void {
    const nowMs = this.#clock.wallNow()
    if (nowMs - this.#lastSentAtMs > CYCLE_MS_MAX) return
    if (this.#series.get(fingerprintOf({ topic: localTopic, payload })) !== undefined) return
    const previousMs = this.#responses.get(localTopic) ?? -Infinity
    this.#twoResponsesSinceMs = Math.max(this.#twoResponsesSinceMs, previousMs)
    this.#responses.set(localTopic, nowMs)
  }

  /** Abandons the held messages, which the sender repeats on its next connection. */
  close(): void {
    for (const { timer } of this.#trials.values()) timer?.cancel()
    this.#trials.clear()
  }

  #isExpectedReturn(topic: string, series: Series, arrivedAtMs: number): boolean {
    const cycle = this.#cycles.get(topic)
    if (cycle === undefined || series.unreturned === 0) return false
    if (arrivedAtMs - (cycle.awaitedSinceMs ?? Infinity) > CYCLE_MS_MAX) {
      this.#cycles.delete(topic)
      return false
    }
    cycle.awaitedSinceMs = undefined
    series.unreturned--
    return true
  }

  #send(topic: string, fingerprint: string, release: Release): void {
    const sentAtMs = this.#clock.wallNow()
    const series = this.#series.get(fingerprint) ?? {
      sentAtMs,
      previousSentAtMs: sentAtMs,
      repeats: 0,
      gapMs: 0,
      trialAtRepeats: FIRST_TRIAL_AT_REPEATS,
      unreturned: 0,
    }
    series.previousSentAtMs = series.sentAtMs
    series.sentAtMs = this.#lastSentAtMs = sentAtMs
    this.#series.set(fingerprint, series)
    const cycle = this.#cycles.get(topic)
    if (cycle !== undefined && cycle.evidence !== fingerprint) {
      series.unreturned++
      cycle.awaitedSinceMs ??= sentAtMs
    }
    release()
  }

  #startRound(topic: string, trial: Trial): void {
    const { returnMs, counts } = trial
    this.#trials.set(topic, trial)
    trial.timer = this.#clock.schedule(returnMs, () => {
      if (counts.prompt < counts.sent) return this.#release(topic, trial)
      const restMs = returnMs * ((ROUNDS[trial.round] as number) - 1)
      trial.timer = this.#clock.schedule(restMs, () => this.#endRound(topic, trial))
    })
  }

  #count(topic: string, trial: Trial, arrivedAtMs: number): void {
    const { counts, series, returnMs } = trial
    const gapMs = arrivedAtMs - series.sentAtMs
    if (gapMs >= 0 && gapMs <= returnMs) counts.prompt++
    else if (++counts.other >= counts.prompt) this.#release(topic, trial)
  }

  #endRound(topic: string, trial: Trial): void {
    if (++trial.round < ROUNDS.length) {
      trial.counts = { sent: trial.counts.prompt + trial.counts.other, prompt: 0, other: 0 }
      this.#release(topic, trial)
      return this.#startRound(topic, trial)
    }
    if (this.#cycles.size >= CYCLIC_TOPICS_MAX) this.#cycles.clear()
    this.#cycles.set(topic, { evidence: trial.fingerprint, awaitedSinceMs: undefined })
    Object.assign(trial.series, { repeats: 0, trialAtRepeats: FIRST_TRIAL_AT_REPEATS })
    this.#release(topic, trial, trial.fingerprint)
  }

  /** Stops holding the topic, and sends its held messages, except those with the fingerprint `looping`. */
  #release(topic: string, trial: Trial, looping?: string): void {
    trial.timer?.cancel()
    this.#trials.delete(topic)
    // A round can outlast the record of its series.
    this.#series.set(trial.fingerprint, trial.series)
    for (const { fingerprint, release } of trial.held.splice(0))
      if (fingerprint === looping) release(LOOPING)
      else this.#send(topic, fingerprint, release)
  }
}
