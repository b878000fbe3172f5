import type { CauseCounts } from '../ports/queues.ts'

type Cause = CauseCounts['causes'][number]

/** An error that quotes a value from the payload can differ for every message. */
const ERRORS_MAX = 100
const OTHER_ERRORS = '(other errors)'

/** Adds up dead letters that have the same source, reason and error. */
export class CauseTally {
  readonly #causes = new Map<string, Cause>()

  add(cause: Cause): void {
    const isKnown = this.#causes.has(keyOf(cause))
    const isExcess = !isKnown && this.#causes.size >= ERRORS_MAX && cause.error !== undefined
    const counted = isExcess ? { ...cause, error: OTHER_ERRORS } : cause
    const key = keyOf(counted)
    const before = this.#causes.get(key)
    this.#causes.set(key, before === undefined ? counted : { ...before, count: before.count + cause.count })
  }

  /** Returns the most frequent cause first. */
  list(): Cause[] {
    return [...this.#causes.values()].sort((a, b) => b.count - a.count)
  }
}

function keyOf({ source, reason, error = '' }: Cause): string {
  return `${source} ${reason} ${error}`
}
