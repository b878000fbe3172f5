import type { Verdict } from '../../core/ports/access-policy.ts'

export const UNKNOWN: Verdict = { type: 'unknown' }

/** Refuses with 0x87 Not authorized. */
export function denied(detail: string): Verdict {
  return { type: 'refused', reasonCode: 0x87, detail }
}

/** Refuses with 0x89 Server busy. */
export function busy(detail: string): Verdict {
  return { type: 'refused', reasonCode: 0x89, detail }
}

export function deniedUser(username: string, what: string): Verdict {
  return denied(`user ${JSON.stringify(username.slice(0, 64))} ${what}`)
}
