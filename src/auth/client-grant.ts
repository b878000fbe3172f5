import { claimText } from '../../core/jwt-claims.ts'
import type { AccessClient, Grant } from '../../core/ports/access-policy.ts'
import { PINNED } from '../../core/user-binding.ts'
import { ClientAcl, flagOf, isAbsent, type ClientAttributes } from './client-acl.ts'

/** Unvalidated claims about a client, from a token, an HTTP response or a hook. */
export interface GrantClaims {
  /** When the client's credentials expire, in seconds since the epoch. */
  readonly expiresAt?: unknown
  readonly isSuperuser?: unknown
  readonly acl?: unknown
  readonly attributes?: unknown
  /** The value of `clientid_override`, which `pinnedIdFault` has accepted. */
  readonly pinnedId?: unknown
}

/**
 * Stands for `acl: []`, and matches nothing. Without it the ACL would be stored like an empty `{pub, sub, all}`, beside which an
 * `acl.conf` grants nothing either.
 */
const ABSTAINING_RULE = { permission: 'deny', action: 'publish', topic: 'eq #' }

/**
 * Converts claims to a grant. Throws on an invalid expiry, ACL or attributes rather than grant too much. An empty list allows nothing
 * by itself: it leaves the decision to the other ACLs and, with `hasAuthorizer`, to the authorization service.
 */
export function grantOf(
  { expiresAt, isSuperuser, acl, attributes, pinnedId }: GrantClaims,
  client: AccessClient,
  hasAuthorizer: boolean,
): Grant {
  const seconds = typeof expiresAt === 'string' && /^\d+$/.test(expiresAt) ? Number(expiresAt) : expiresAt
  if (!isAbsent(seconds) && !Number.isFinite(seconds)) throw new Error('its time of expiry is not a number')
  const values = attributesOf(attributes ?? {})
  const isEmpty = Array.isArray(acl) && acl.length === 0
  const hasRules = !isAbsent(acl) && !(isEmpty && hasAuthorizer)
  const rules = hasRules ? ClientAcl.parse(isEmpty ? [ABSTAINING_RULE] : acl, client, values) : undefined
  return {
    expiresAtMs: isAbsent(seconds) ? undefined : (seconds as number) * 1000,
    rules: flagOf(isSuperuser) === true ? 'any' : rules,
    ...(client.username === undefined && claimText(pinnedId) === client.clientId && { namelessTag: PINNED }),
  }
}

/** Returns the reason for refusing a client whose id differs from the one that EMQX's field `clientid_override` pins. */
export function pinnedIdFault(override: unknown, clientId: string): string | undefined {
  if (isAbsent(override) || override === '' || claimText(override) === clientId) return undefined
  return `clientid_override allows only the client id ${JSON.stringify(override).slice(0, 128)}`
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
