import { counted } from './plural.ts'

/**
 * - `repaired`: restored from a good copy, or corrected by its checksum.
 * - `discarded`: deleted, because it is bookkeeping, or a retained message that other members send again.
 * - `lost`: deleted, because no good copy exists.
 */
export const DAMAGE_OUTCOMES = ['repaired', 'discarded', 'lost'] as const
export type DamageOutcome = (typeof DAMAGE_OUTCOMES)[number]

export interface DamageFinding {
  readonly outcome: DamageOutcome
  /** Describes the record to an operator. */
  readonly record: string
  readonly count: number
}

/** The summary goes into the member record, so its size is bounded. The log names every record. */
const NAMES_MAX = 3
const NAME_LENGTH_MAX = 160

/** The damage that a process has found in its own store and in the replicas that it hosts or has promoted. */
export class DamageReport {
  readonly counts: Record<DamageOutcome, number> = { repaired: 0, discarded: 0, lost: 0 }
  /** The open stores. */
  readonly stores = new Set<{ readonly unrepairedCount: number }>()
  scrubPasses = 0
  readonly #lostNames: string[] = []
  readonly #onFinding: ((finding: DamageFinding) => void) | undefined

  constructor(onFinding?: (finding: DamageFinding) => void) {
    this.#onFinding = onFinding
  }

  add(finding: DamageFinding): void {
    const { outcome, record, count } = finding
    this.counts[outcome] += count
    if (outcome === 'lost' && this.#lostNames.length < NAMES_MAX)
      this.#lostNames.push(record.slice(0, NAME_LENGTH_MAX))
    this.#onFinding?.(finding)
  }

  get unrepairedCount(): number {
    return [...this.stores].reduce((sum, store) => sum + store.unrepairedCount, 0)
  }

  /** Undefined if no damage was found. */
  get summary(): string | undefined {
    const counts = Object.entries({ 'not repaired yet': this.unrepairedCount, ...this.counts })
    const total = counts.reduce((sum, [, count]) => sum + count, 0)
    if (total === 0) return undefined
    const parts = counts.filter(([, count]) => count > 0).map(([outcome, count]) => `${count} ${outcome}`)
    const more = this.counts.lost > NAMES_MAX ? '; see storage.record-lost in the log' : ''
    const names = this.counts.lost > 0 ? ` (${this.#lostNames.join('; ')}${more})` : ''
    return `${counted(total, 'damaged record')} on disk: ${parts.join(', ')}${names}`
  }
}
