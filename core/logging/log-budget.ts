import { limits } from '../limits.ts'

/** Log budget for one interval: a total cap, and a cap per source so that one source cannot hide the others. */
export class LogBudget {
  readonly #bySource = new Map<string, number>()
  #count = 0

  /** Returns true, and counts the line, if the budget allows another line for this source. */
  take(source: string): boolean {
    const ofSource = this.#bySource.get(source) ?? 0
    if (this.#count >= limits.loggedLinesMax || ofSource >= limits.loggedLinesPerClientMax) return false
    this.#count++
    this.#bySource.set(source, ofSource + 1)
    return true
  }
}
