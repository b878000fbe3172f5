import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { Backoff } from '../../core/backoff.ts'

/** Consecutive failures that open a closed breaker. A half-open one reopens after a single failure. */
const FAILURES_TO_OPEN = 5
const FIRST_PAUSE_MS = 500
const LONGEST_PAUSE_MS = 4000

/** `closed`: calls pass. `open`: calls fail fast. `half-open`: one probe call is in flight. */
export type BreakerState = 'closed' | 'open' | 'half-open'

/**
 * Circuit breaker for the coordination store: calls to a failing store fail fast instead of piling up until their
 * deadlines.
 *
 * Once open, it admits a single probe call after each pause. `succeeded` closes it; `reached` ends the pause, so that
 * the next call is admitted.
 */
export class StoreBreaker {
  state: BreakerState = 'closed'
  readonly #clock: Clock
  readonly #logger: Logger
  readonly #backoff: Backoff
  #failures = 0
  #retryAtMs = 0
  #lastReason = ''
  /** Number of transitions from closed to open. */
  opened = 0

  constructor({ clock, random, logger }: BasePorts) {
    this.#clock = clock
    this.#logger = logger
    this.#backoff = new Backoff(clock, random, FIRST_PAUSE_MS, LONGEST_PAUSE_MS)
  }

  /** Returns why a call is rejected, or undefined if it may proceed. An admitted call must report its outcome. */
  refusal(): string | undefined {
    if (this.state === 'closed') return undefined
    if (this.state === 'open' && this.#clock.now() >= this.#retryAtMs) {
      this.state = 'half-open'
      return undefined
    }
    return `the coordination store failed ${this.#failures} times in a row, so the circuit breaker is open; last error: ${this.#lastReason}`
  }

  succeeded(): void {
    this.#failures = 0
    if (this.state === 'closed') return
    this.state = 'closed'
    this.#backoff.reset()
    this.#logger.info('the coordination store has recovered; circuit breaker closed', {
      event: 'coordination.breaker-closed',
    })
  }

  /** Reports the failure of a call that bypasses the breaker. It counts towards opening but is not a probe. */
  missed(reason: string): void {
    if (this.state === 'closed') this.failed(reason)
  }

  failed(reason: string): void {
    this.#failures++
    this.#lastReason = reason
    // A late failure of a call that started before the breaker opened must not extend the pause.
    if (this.state === 'open') return
    if (this.state === 'closed') {
      if (this.#failures < FAILURES_TO_OPEN) return
      this.opened++
      this.#logger.warn(
        'the coordination store keeps failing; circuit breaker opened, so requests fail immediately until it recovers',
        {
          event: 'coordination.breaker-opened',
          failures: this.#failures,
          reason,
        },
      )
    }
    this.state = 'open'
    this.#retryAtMs = this.#clock.now() + this.#backoff.next()
  }

  /** Reports a response to a call that bypasses the breaker. Resets the failure count, or ends an open pause. */
  reached(): void {
    if (this.state === 'closed') this.#failures = 0
    else this.#retryAtMs = this.#clock.now()
  }
}
