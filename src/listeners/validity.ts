/** The validity periods of certificates and CRLs, and when their renewal is due. */
import type { X509Certificate } from 'node:crypto'
import { dateTime } from '../../core/time-text.ts'
import type { RevocationList } from './revocation-list.ts'

const DAY_MS = 86_400_000
/** Automated renewal happens earlier in a lifetime than this last part, and so causes no warning. */
const NOTICE_SHARE = 1 / 7
const NOTICE_MS_MIN = 2 * DAY_MS
const NOTICE_MS_MAX = 90 * DAY_MS

export interface Validity {
  /** Names the certificate or CRL and its configuration key. */
  readonly what: string
  readonly warnFromMs: number
  readonly endMs: number
}

/** `key` names the file. A certificate is left out if the file also has its successor, with the same subject and a later expiry. */
export function certificateValidities(key: string, certificates: readonly X509Certificate[]): Validity[] {
  const byExpiry = certificates.toSorted((a, b) => a.validToDate.getTime() - b.validToDate.getTime())
  const latest = new Map(
    byExpiry.map(certificate => [`${certificate.ca} ${certificate.subject}`, certificate]),
  )
  return Array.from(latest.values(), ({ subject, validFromDate, validToDate }) => {
    const endMs = validToDate.getTime()
    const lifetimeMs = endMs - validFromDate.getTime()
    const noticeMs = Math.max(noticeFor(lifetimeMs), lifetimeMs < NOTICE_MS_MIN ? 0 : NOTICE_MS_MIN)
    // A certificate with only alternative names has no subject.
    const name = subject ? ` "${subject.replaceAll('\n', ', ')}"` : ''
    return { what: `the certificate${name} in ${key}`, warnFromMs: endMs - noticeMs, endMs }
  })
}

/** Returns the validity of each issuer's latest CRL. */
export function crlValidities(
  key: string,
  lists: readonly Pick<RevocationList, 'issuer' | 'thisUpdateMs' | 'nextUpdateMs'>[],
): Validity[] {
  const latest = new Map(
    lists.toSorted((a, b) => a.nextUpdateMs - b.nextUpdateMs).map(list => [list.issuer, list]),
  )
  return Array.from(latest.values(), ({ thisUpdateMs, nextUpdateMs: endMs }) => ({
    what: `a CRL in ${key}`,
    warnFromMs: endMs - noticeFor(endMs - thisUpdateMs),
    endMs,
  }))
}

/** Describes those that are due for renewal. */
export function expiryWarnings(validities: readonly Validity[], nowMs: number): string[] {
  const texts = validities
    .filter(({ warnFromMs }) => nowMs >= warnFromMs)
    .map(({ what, endMs }) => `${what} ${nowMs > endMs ? 'expired' : 'expires'} at ${dateTime(endMs)} UTC`)
  return [...new Set(texts)]
}

function noticeFor(lifetimeMs: number): number {
  return Math.min(NOTICE_MS_MAX, lifetimeMs * NOTICE_SHARE)
}
