/** Checks of JWT claims, for MQTT clients and for the admin API. */
import type { TokenKey } from './token-key.ts'

export type Claims = Readonly<Record<string, unknown>>

export interface VerifiedJwt {
  readonly claims: Claims
  readonly key: TokenKey
}

export interface JwtVerifier {
  /** Checks the signature and lifetime of an admin JWT. Resolves to `no-keys` if no key set has been fetched yet, and never rejects. */
  verify(token: string): Promise<VerifiedJwt | { readonly refusal: string } | 'no-keys'>
  trusts(key: TokenKey): boolean
}

/**
 * Returns a string, boolean or number as text. Returns undefined for other types, and for numbers of magnitude 2^53 or more, which
 * parsing may have rounded.
 */
export function claimText(value: unknown): string | undefined {
  if (typeof value === 'number') return Math.abs(value) <= Number.MAX_SAFE_INTEGER ? String(value) : undefined
  return typeof value === 'string' || typeof value === 'boolean' ? String(value) : undefined
}

/** Splits a configured `<claim>=<value>`. */
export function parseClaim(entry: string): readonly [name: string, value: string] {
  const equals = entry.indexOf('=')
  return [entry.slice(0, equals), entry.slice(equals + 1)]
}

/**
 * True if the claim has the required value. A list matches any of its items, and `scope` any of its space-separated
 * words (RFC 8693 section 4.2).
 */
export function hasClaim(claims: Claims, name: string, expected: string): boolean {
  const claim = claims[name]
  const words = name === 'scope' && typeof claim === 'string' ? (claim.match(/[^ ]+/g) ?? []) : []
  return [claim, words].flat().some(value => claimText(value) === expected)
}
