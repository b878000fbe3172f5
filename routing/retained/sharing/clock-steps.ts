import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { RetainedStamp } from '../../../core/publication.ts'
import type { SharingContext } from './sharing-context.ts'

/** A clock reading reaches every reader within this many ticks: through its own source, the other sources, and their responses. */
const PROPAGATION_TICKS = 3
/** A stamp may be this far ahead of the clock that readers derive from those readings. */
const STEP_MS_MAX = 2

/** Detects stamps that readers cannot anticipate, because this member has just started or its clock has just been set (PROTOCOL 10.1). */
export class ClockSteps {
  readonly #context: Pick<SharingContext, 'clock' | 'replica'>
  /** Oldest first. */
  readonly #readings: { readonly time: number; readonly atMs: number }[] = []

  constructor(context: Pick<SharingContext, 'clock' | 'replica'>) {
    this.#context = context
  }

  /** Call at every tick at which this member sends its clock. */
  tick(): void {
    const { clock, replica } = this.#context
    this.#readings.push({ time: replica.hybridClock.next(), atMs: clock.now() })
    if (this.#readings.length > PROPAGATION_TICKS + 1) this.#readings.shift()
  }

  reset(): void {
    this.#readings.length = 0
  }

  isUnexpected({ time }: RetainedStamp): boolean {
    const known = this.#readings.at(-1 - PROPAGATION_TICKS)
    if (known === undefined) return true
    return wallMsOf(time - known.time) > this.#context.clock.now() - known.atMs + STEP_MS_MAX
  }
}
