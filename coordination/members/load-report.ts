import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { MemberLoad } from '../../core/ports/membership.ts'

/** Minimum interval between load updates to the member key. */
export const LOAD_REPORT_INTERVAL_MS = 15_000
/** Fraction by which a count must change for the load to be written again, unless it changes to or from zero. */
const NOTICEABLE_PART = 0.1
/** A count that changes by less than this causes no write, whatever the fraction, unless it changes to or from zero. */
const NOTICEABLE_COUNT = 10

/**
 * Publishes a node's load in its member key. Every write reaches every member, so updates are written at most
 * every 15 s, and only when a count has changed significantly.
 */
export class LoadReport {
  readonly #clock: Clock
  readonly #write: (change: { readonly load: MemberLoad }) => void
  #written: MemberLoad | undefined
  #latest: MemberLoad | undefined
  #timer: Timer | undefined

  constructor(clock: Clock, write: (change: { readonly load: MemberLoad }) => void) {
    this.#clock = clock
    this.#write = write
  }

  set(load: MemberLoad): void {
    this.#latest = load
    if (this.#timer === undefined) this.#report()
  }

  stop(): void {
    this.#timer?.cancel()
  }

  #report(): void {
    this.#timer = undefined
    const load = this.#latest
    if (load === undefined) return
    if (this.#written !== undefined && !isSignificantChange(this.#written, load)) return
    this.#written = load
    this.#write({ load })
    this.#timer = this.#clock.schedule(LOAD_REPORT_INTERVAL_MS, () => this.#report())
  }
}

function isSignificantChange(before: MemberLoad, now: MemberLoad): boolean {
  return (['connections', 'sessions', 'subscriptions'] as const).some(count => {
    const change = Math.abs(now[count] - before[count])
    const isToOrFromZero = (now[count] === 0) !== (before[count] === 0)
    return isToOrFromZero || change >= Math.max(NOTICEABLE_COUNT, before[count] * NOTICEABLE_PART)
  })
}
