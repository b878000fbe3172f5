import { compareTokens } from '../../core/ids.ts'
import type { ConnectionHistory } from './lab-client.ts'

/**
 * Checks connections against PROTOCOL 15.6 and 15.15. Returns one line for each pair of connections with the same
 * client id where the older one sent a message after the newer one was established, and still got a PUBACK. Messages
 * sent earlier may be acknowledged late, since bytes in transit cannot be recalled.
 */
export function ownershipViolations(histories: readonly ConnectionHistory[]): string[] {
  const violations: string[] = []
  for (const older of histories) {
    const { establishedAtMs, acknowledgements, clientId } = older
    if (establishedAtMs === undefined) continue
    for (const newer of histories) {
      if (newer === older || newer.clientId !== clientId) continue
      const takenAtMs = newer.establishedAtMs
      if (takenAtMs === undefined || takenAtMs < establishedAtMs) continue
      const late = acknowledgements.filter(({ sentAtMs }) => sentAtMs > takenAtMs)
      if (late.length > 0) {
        violations.push(
          `${clientId}: ${older.where} acknowledged ${late.length} messages sent after ${newer.where} had taken over`,
        )
      }
    }
  }
  return violations
}

/** Returns the location (`where`) of each open connection with this client id. */
export function openConnections(histories: readonly ConnectionHistory[], clientId: string): string[] {
  return histories
    .filter(history => history.clientId === clientId)
    .filter(({ establishedAtMs, closedAtMs }) => establishedAtMs !== undefined && closedAtMs === undefined)
    .map(({ where }) => where)
}

/** A session's owner as reported by `/api/v1/session`. Times are from `performance.now()` in the test process. */
export interface OwnerSighting {
  readonly clientId: string
  readonly nodeId: string
  readonly incarnation: number
  readonly token: { readonly epoch: number; readonly revision: number }
  readonly askedAtMs: number
  readonly answeredAtMs: number
}

/**
 * Checks ownership reports against PROTOCOL 15.6. Returns one line per violation: a session's fencing token was reported with two
 * different owners, or the token decreased. Reports whose requests overlap in time may show tokens in any order.
 */
export function tokenViolations(sightings: readonly OwnerSighting[]): string[] {
  const violations: string[] = []
  const owners = new Map<string, OwnerSighting>()
  for (const sighting of sightings) {
    const { clientId, nodeId, incarnation, token } = sighting
    const key = JSON.stringify([clientId, token.epoch, token.revision])
    const other = owners.get(key) ?? sighting
    owners.set(key, other)
    if (other.nodeId !== nodeId || other.incarnation !== incarnation)
      violations.push(`${clientId}: ${nameOf(other)} and ${nameOf(sighting)} had one token`)
    const earlier = sightings.find(
      seen =>
        seen.clientId === clientId &&
        seen.answeredAtMs < sighting.askedAtMs &&
        compareTokens(seen.token, token) > 0,
    )
    if (earlier !== undefined)
      violations.push(`${clientId}: ${nameOf(sighting)} came after ${nameOf(earlier)}`)
  }
  return violations
}

function nameOf({ nodeId, incarnation, token }: OwnerSighting): string {
  return `${nodeId} (incarnation ${incarnation}) under ${token.epoch}:${token.revision}`
}
