import type { SessionJournal } from '../../../core/ports/storage/session-journal.ts'
import type { ScanBudget } from './scan-budget.ts'

type Journal = Pick<SessionJournal, 'appended' | 'committed' | 'onCommitted'>

/** A scan pauses while the journal has more uncommitted writes than this. */
const UNCOMMITTED_MAX = 10_000

/** Runs scans that change retained messages, one at a time, within the `ScanBudget` and no faster than the journal commits. */
export class BackgroundScans {
  readonly #budget: ScanBudget
  readonly #journal: Journal
  readonly #scans: Iterator<void>[] = []

  constructor(budget: ScanBudget, journal: Journal) {
    this.#budget = budget
    this.#journal = journal
    journal.onCommitted(this.#resume)
  }

  get isIdle(): boolean {
    return this.#scans.length === 0
  }

  /** `scan` must yield after each small step. */
  run(scan: Iterator<void>): void {
    this.#scans.push(scan)
    this.#resume()
  }

  stop(): void {
    this.#scans.length = 0
  }

  readonly #resume = (): void => {
    while (!this.isIdle && this.#journal.appended - this.#journal.committed <= UNCOMMITTED_MAX) {
      if (!this.#budget.take(this.#resume)) return
      if (this.#scans[0]?.next().done === true) this.#scans.shift()
    }
  }
}
