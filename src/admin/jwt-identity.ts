/** Single sign-on: derives a caller's name and role from the claims of a verified JWT. */
import {
  hasClaim,
  parseClaim,
  type Claims,
  type JwtVerifier,
  type VerifiedJwt,
} from '../../core/jwt-claims.ts'
import { printable } from '../../core/logging/printable.ts'
import type { NodeConfig } from '../config/schema.ts'
import { refuse } from './admin-error.ts'

/** The reloadable keys of `admin.jwt`. The lists hold `<claim>=<value>`. */
export type JwtRules = Omit<NodeConfig['admin']['jwt'], 'jwks'>

const NAME_LENGTH_MAX = 256

/** Refuses the request unless the token's signature and lifetime are valid. */
export async function verifiedJwt(token: string, verifier: JwtVerifier): Promise<VerifiedJwt> {
  const result = await verifier.verify(token)
  if (result === 'no-keys')
    refuse(
      'JWKS_UNAVAILABLE',
      'this node cannot fetch admin.jwt.jwks; see its log, and use an admin token meanwhile',
    )
  return 'claims' in result ? result : refuseJwt(result.refusal)
}

/** Refuses the request unless the claims identify a person or program that has a role. */
export function jwtIdentity(claims: Claims, rules: JwtRules) {
  const unmet = rules.claims.find(entry => !hasClaim(claims, ...parseClaim(entry)))
  if (unmet !== undefined) refuseJwt(`it lacks the claim ${unmet}, which admin.jwt.claims requires`)
  const subject = nameIn(claims['sub']) ?? refuseJwt('it has no claim sub')
  const name = nameIn(claims[rules.usernameClaim]) ?? subject
  const role =
    jwtRole(claims, rules) ??
    refuse(
      'FORBIDDEN',
      `${name} has no role; ask an operator for a claim in admin.jwt.operatorClaims or admin.jwt.viewerClaims`,
    )
  return { name, role, subject }
}

export function jwtRole(claims: Claims, rules: JwtRules): 'operator' | 'viewer' | undefined {
  const holds = (entry: string): boolean => hasClaim(claims, ...parseClaim(entry))
  if (!rules.claims.every(holds)) return undefined
  if (rules.operatorClaims.some(holds)) return 'operator'
  return rules.viewerClaims.some(holds) ? 'viewer' : undefined
}

/** The dashboard and the CLI recognize this refusal by the start of its message. */
function refuseJwt(reason: string): never {
  refuse('UNAUTHORIZED', `the JWT was refused: ${reason}`)
}

function nameIn(claim: unknown): string | undefined {
  return typeof claim === 'string' && claim !== '' ? printable(claim, NAME_LENGTH_MAX) : undefined
}
