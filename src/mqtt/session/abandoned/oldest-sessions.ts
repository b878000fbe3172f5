import type { Session } from '../session.ts'

/** Collects the abandoned sessions that have been offline longest, up to `max` empty ones and `max` with messages. */
export class OldestSessions {
  readonly empty: Oldest
  readonly withMessages: Oldest

  constructor(max: number) {
    this.empty = new Oldest(max)
    this.withMessages = new Oldest(max)
  }

  add(session: Session): void {
    ;(isEmpty(session) ? this.empty : this.withMessages).add(session)
  }
}

/** A session with a pending migration tail may have messages on its previous owner. */
export function isEmpty({ queuedCount, tails }: Session): boolean {
  return queuedCount === 0 && tails.length === 0
}

class Oldest {
  /** Counts all sessions that were added. */
  count = 0
  readonly #max: number
  readonly #kept: { readonly session: Session; readonly sinceMs: number }[] = []
  /** A session that went offline at this time or later is not among the oldest. */
  #cutoffMs = Infinity

  constructor(max: number) {
    this.#max = max
  }

  add(session: Session): void {
    this.count++
    const sinceMs = session.disconnectedAtMs ?? Infinity
    if (sinceMs < this.#cutoffMs && this.#kept.push({ session, sinceMs }) >= 2 * this.#max) this.#trim()
  }

  /** Returns up to `count` sessions, oldest first. */
  first(count = this.#max): Session[] {
    this.#trim()
    return this.#kept.slice(0, count).map(({ session }) => session)
  }

  #trim(): void {
    const [firstDropped] = this.#kept.sort((a, b) => a.sinceMs - b.sinceMs).splice(this.#max)
    if (firstDropped !== undefined) this.#cutoffMs = firstDropped.sinceMs
  }
}
