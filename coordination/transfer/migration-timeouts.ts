/**
 * Lengthens the timeouts of migrations while many are in progress. Their steps then queue behind each other on both nodes, and aborting or
 * repeating one only adds work. A failed peer is still noticed in time, because its link closes.
 */
import type { Clock, Timer } from '../../core/ports/clock.ts'

const BUSY_MIGRATIONS_MIN = 32
const BUSY_FACTOR = 4

/** Returns the factor for a timeout while this many migrations are in progress. */
export function timeoutFactor(migrationCount: number): number {
  return migrationCount < BUSY_MIGRATIONS_MIN ? 1 : BUSY_FACTOR
}

/** Counts the migrations when `timeoutMs` has elapsed, because the first migration of a burst begins alone. */
export function migrationTimeout(
  clock: Clock,
  timeoutMs: number,
  countMigrations: () => number,
  onTimeout: () => void,
): Timer {
  let timer = clock.schedule(timeoutMs, () => {
    const extraMs = timeoutMs * (timeoutFactor(countMigrations()) - 1)
    if (extraMs === 0) onTimeout()
    else timer = clock.schedule(extraMs, onTimeout)
  })
  return { cancel: () => timer.cancel() }
}
