import { NEVER_EXPIRES } from './limits.ts'
import type { SessionRecord } from './ports/storage/session-journal.ts'

/** The default of `sessions.expiryIntervalMax` in releases up to 0.7.0, which their stored sessions have as their interval. */
export const FORMER_EXPIRY_INTERVAL_MAX = 604_800

/**
 * Lifts that limit from a record that comes from such a release, unless the operator has set one. The interval that the client asked for
 * is unknown, so the session no longer expires, until its client connects and states the interval again.
 */
export function withoutFormerCap(
  { mayBeCapped, ...record }: SessionRecord,
  expiryIntervalMax: number,
): SessionRecord {
  const isCapped = mayBeCapped === true && record.expiryIntervalSeconds === FORMER_EXPIRY_INTERVAL_MAX
  return isCapped && expiryIntervalMax === Infinity
    ? { ...record, expiryIntervalSeconds: NEVER_EXPIRES }
    : record
}
