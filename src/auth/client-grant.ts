import { claimText } from '../../core/jwt-claims.ts'
import type { AccessClient, Grant } from '../../core/ports/access-policy.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { ClientAcl, flagOf, isAbsent, type ClientAttributes } from './client-acl.ts'

/** Unvalidated claims about a client, from a token, an HTTP response or a hook. */
export interface GrantClaims {
  /** When the client's credentials expire, in seconds since the epoch. */
  readonly expiresAt?: unknown
  readonly isSuperuser?: unknown
  readonly acl?: unknown
  readonly attributes?: unknown
}

/** Converts claims to a grant. Throws on an invalid expiry, ACL or attributes rather than grant too much. */
export function grantOf(
  { expiresAt, isSuperuser, acl, attributes }: GrantClaims,
  client: AccessClient,
): Grant {
  const seconds = typeof expiresAt === 'string' && /^\d+$/.test(expiresAt) ? Number(expiresAt) : expiresAt
  if (!isAbsent(seconds) && !Number.isFinite(seconds)) throw new Error('its time of expiry is not a number')
  const values = attributesOf(attributes ?? {})
  // A service may send an empty list for a client without an ACL, so treat it as absent, not as an ACL that allows nothing.
  const hasRules = !isAbsent(acl) && !(Array.isArray(acl) && acl.length === 0)
  const rules = hasRules ? ClientAcl.parse(acl, client, values) : undefined
  return {
    expiresAtMs: isAbsent(seconds) ? undefined : (seconds as number) * 1000,
    rules: flagOf(isSuperuser) === true ? 'any' : rules,
  }
}

/** Returns a check of EMQX's field `clientid_override`, which warns of the first one that would change a client id. */
export function overrideCheck(logger: Logger): (override: unknown, clientId: string) => void {
  let hasWarned = false
  return (override, clientId) => {
    if (hasWarned || !override || override === clientId) return
    hasWarned = true
    logger.warn(
      'clientid_override is ignored, so sessions and ${clientid} use the id that the client chose; verify that id at login instead',
      { event: 'auth.emqx-differs', clientId },
    )
  }
}

/** Converts `client_attrs` to strings. Omits values that `claimText` cannot convert, so their placeholders stay unresolved. */
function attributesOf(attributes: unknown): ClientAttributes {
  if (typeof attributes !== 'object') throw new Error('client_attrs is not an object')
  return Object.fromEntries(
    Object.entries(attributes as object).flatMap(([name, value]) => {
      const text = claimText(value)
      return text === undefined ? [] : [[name, text]]
    }),
  )
}
