import type { Clock } from '../core/ports/clock.ts'
import { machineOf } from '../core/ports/membership.ts'
import type { Placed } from './keeper-choice.ts'

/** For so long a machine that has failed is not asked again, while there is another one. */
const AVOIDED_MS = 600_000

/** Machines that are members, and at which a copy gets nowhere: their disk is full, or the link to them is cut. */
export class FailedKeepers {
  readonly #clock: Pick<Clock, 'now'>
  readonly #looksMax: number
  /** When each has failed. */
  readonly #failedMs = new Map<string, number>()
  /** Looks in a row at which the copy was no further. They are counted because time passes also while this node stands still. */
  #looks = 0
  /** The most that a comparison has reached. */
  #rows = 0

  constructor(clock: Pick<Clock, 'now'>, looksMax: number) {
    this.#clock = clock
    this.#looksMax = looksMax
  }

  /** The keeper has everything, or is another one. */
  reset(): void {
    this.#looks = this.#rows = 0
  }

  /** The keeper lacks something. A large store may take long, as long as its comparison gets on. True: the keeper has failed. */
  noteBehind(keeper: Placed, rowsCompared: number): boolean {
    this.#looks = rowsCompared > this.#rows ? 0 : this.#looks + 1
    this.#rows = Math.max(this.#rows, rowsCompared)
    if (this.#looks < this.#looksMax) return false
    this.#failedMs.set(machineOf(keeper), this.#clock.now())
    this.reset()
    return true
  }

  /** Those that have not failed lately. When all have, the fault may be this node's: each is asked again. */
  without<Member extends Placed>(members: readonly Member[]): readonly Member[] {
    const sinceMs = this.#clock.now() - AVOIDED_MS
    const others = members.filter(member => (this.#failedMs.get(machineOf(member)) ?? sinceMs) <= sinceMs)
    if (others.length > 0) return others
    this.#failedMs.clear()
    return members
  }
}
