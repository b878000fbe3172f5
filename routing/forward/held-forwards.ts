/**
 * Publications for which a peer reported a slow subscriber (HOLD) and has not yet sent GO.
 *
 * Their publishing clients are paused (held). A publication from the outbox has no waiting publisher, so the outbox is paused instead.
 * Invariant: each hold is released exactly once: by GO, by link loss or by timeout.
 */
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { Acceptance, HoldFilters } from '../../core/ports/routing.ts'
import type { Hold } from '../wire/hold-codec.ts'

/** All of a peer's holds are released once it has had at least one for this long without a break, in case a GO is lost. */
const HOLD_TIMEOUT_MS = 15_000

export class HeldForwards {
  readonly #clock: Clock
  readonly #onTimeout: () => void
  /** The paused publisher by sequence; undefined for a publication from the outbox. */
  readonly #publishers = new Map<number, { publisher: Acceptance | undefined; filters: HoldFilters }>()
  #stored = 0
  #timer: Timer | undefined

  /** `onTimeout` is called after a timeout has released all holds, so that sending from the outbox resumes. */
  constructor(clock: Clock, onTimeout: () => void) {
    this.#clock = clock
    this.#onTimeout = onTimeout
  }

  /** True while sending from the outbox must pause. */
  get isPaused(): boolean {
    return this.#stored > 0
  }

  hold({ sequence, filters }: Hold, publisher: Acceptance | undefined, isStored: boolean): void {
    if (this.#publishers.has(sequence) || (publisher === undefined && !isStored)) return
    this.#timer ??= this.#clock.schedule(HOLD_TIMEOUT_MS, () => {
      this.releaseAll()
      this.#onTimeout()
    })
    this.#publishers.set(sequence, { publisher, filters })
    if (publisher === undefined) this.#stored++
    publisher?.hold?.(filters)
  }

  /** Ignores a sequence that is not held, since the link may have been replaced. */
  release(sequence: number): void {
    const held = this.#publishers.get(sequence)
    if (held === undefined) return
    const { publisher, filters } = held
    this.#publishers.delete(sequence)
    if (publisher === undefined) this.#stored--
    if (this.#publishers.size === 0) {
      this.#timer?.cancel()
      this.#timer = undefined
    }
    publisher?.releaseHold?.(filters)
  }

  releaseAll(): void {
    for (const sequence of [...this.#publishers.keys()]) this.release(sequence)
  }
}
