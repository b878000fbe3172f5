import type { Clock } from '../../../core/ports/clock.ts'
import { machineOf } from '../../../core/ports/membership.ts'
import type { Placed } from './replica-placement.ts'

/** A machine on which replication stalled is not chosen as replica host for this long, if there is an alternative. */
const AVOIDED_MS = 600_000

/** Detects live members on which a replica makes no progress, for example because of a full disk or a broken link. */
export class FailedHosts {
  readonly #clock: Pick<Clock, 'now'>
  readonly #stalledChecksMax: number
  /** Time of each machine's last failure. */
  readonly #failedMs = new Map<string, number>()
  /** Consecutive checks without progress. Counting checks instead of time ignores pauses of this node. */
  #stalledChecks = 0
  /** The highest row count that a resync with the current host has reached. */
  #rows = 0

  constructor(clock: Pick<Clock, 'now'>, stalledChecksMax: number) {
    this.#clock = clock
    this.#stalledChecksMax = stalledChecksMax
  }

  /** Call when the replica is in sync or its host changes. */
  reset(): void {
    this.#stalledChecks = this.#rows = 0
  }

  /** Records a check that found the replica lagging. Returns true after `stalledChecksMax` checks with no new high in `rowsCompared`. */
  recordLag(host: Placed, rowsCompared: number): boolean {
    this.#stalledChecks = rowsCompared > this.#rows ? 0 : this.#stalledChecks + 1
    this.#rows = Math.max(this.#rows, rowsCompared)
    if (this.#stalledChecks < this.#stalledChecksMax) return false
    this.#failedMs.set(machineOf(host), this.#clock.now())
    this.reset()
    return true
  }

  /** Filters out members on recently failed machines. If none remain, the fault may be this node's, so all are returned. */
  without<Member extends Placed>(members: readonly Member[]): readonly Member[] {
    const sinceMs = this.#clock.now() - AVOIDED_MS
    for (const [machine, failedMs] of this.#failedMs) if (failedMs <= sinceMs) this.#failedMs.delete(machine)
    const others = members.filter(member => !this.#failedMs.has(machineOf(member)))
    if (others.length > 0) return others
    this.#failedMs.clear()
    return members
  }
}
