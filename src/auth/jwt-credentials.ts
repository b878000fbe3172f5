/**
 * Authentication by a JSON Web Token (RFC 7519) in the password or user name. A client without a token goes to the next
 * source, but one with an invalid token is refused. An accepted client is disconnected when its token expires.
 */
import { decodeProtectedHeader, errors, type JWTPayload } from 'jose'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import { errorMessage } from '../../core/errors.ts'
import { claimText, hasClaim, parseClaim } from '../../core/jwt-claims.ts'
import type { CredentialSource, Credentials, Verdict } from '../../core/ports/access-policy.ts'
import { grantOf, overrideCheck } from './client-grant.ts'
import { readCaFile } from './http-caller.ts'
import {
  KeysMissing,
  loadTokenVerifier,
  type KeySetCache,
  type TokenKeys,
  type TokenVerifier,
} from './jwt-keys.ts'
import { busy, denied, UNKNOWN } from './verdicts.ts'

interface JwtOptions {
  readonly from: 'password' | 'username'
  /** Required claims, each as `<claim>=<value>`, where %u or `${username}` is the user name in CONNECT, and %c or `${clientid}` the client id. */
  readonly claims: readonly string[]
  /** The claim that holds the user name. Defaults to the claim required to be %u, or else `sub`. */
  readonly usernameClaim?: string | undefined
  /** How far `nbf` may lie in the future. */
  readonly clockToleranceMs?: number
}

/** Returns undefined if no verification key is configured. Rejects with AUTH_FILE_INVALID. */
export async function loadJwtCredentials(
  { jwt, caFile }: { readonly jwt: JwtOptions & TokenKeys; readonly caFile?: string | undefined },
  ports: ClockAndLogger,
  cache?: KeySetCache,
): Promise<CredentialSource | undefined> {
  const verify = await loadTokenVerifier(jwt, await readCaFile(caFile), ports, 'auth.jwt', cache)
  if (jwt.jwks !== undefined && !jwt.claims.some(claim => /^(?:iss|aud)=/.test(claim)))
    ports.logger.warn(
      'auth.jwt.jwks is set without an issuer or audience, so tokens of every tenant and application that shares these keys are accepted; add iss=… and aud=… to auth.jwt.claims',
      { event: 'auth.jwt-unrestricted' },
    )
  return verify && jwtCredentials(jwt, verify, ports)
}

function jwtCredentials(options: JwtOptions, verify: TokenVerifier, ports: ClockAndLogger): CredentialSource {
  const checkOverride = overrideCheck(ports.logger)
  const claims = options.claims.map(claim =>
    parseClaim(claim.replaceAll('${username}', '%u').replaceAll('${clientid}', '%c')),
  )
  const usernameClaim = options.usernameClaim ?? claims.find(([, value]) => value === '%u')?.[0] ?? 'sub'
  return { check }

  function check(credentials: Credentials, done: (verdict: Verdict) => void): void {
    const { username, password } = credentials
    const isName = options.from === 'username'
    const token = isName ? username : password && Buffer.from(password).toString()
    if (token === undefined || !isToken(token)) done(UNKNOWN)
    else void authenticate(token, credentials.clientId, isName ? undefined : username).then(done)
  }

  async function authenticate(
    token: string,
    clientId: string,
    claimedName: string | undefined,
  ): Promise<Verdict> {
    try {
      // jose rounds the current time down to whole seconds, so its time checks are disabled in favour of `checkTimes`.
      const payload = await verify(token, { clockTolerance: Number.MAX_VALUE })
      checkTimes(payload)
      for (const [name, value] of claims) {
        const expected = value.replace(/%[cu]/g, mark => (mark === '%c' ? clientId : (claimedName ?? '')))
        if ((value.includes('%u') && claimedName === undefined) || !hasClaim(payload, name, expected))
          throw new Error(`its claim ${name} is not ${JSON.stringify(expected)}`)
      }
      const client = { clientId, username: usernameOf(payload, claimedName) }
      checkOverride(payload['clientid_override'], clientId)
      const { exp, acl, client_attrs: attributes } = payload
      return {
        type: 'allowed',
        username: client.username,
        grant: grantOf({ expiresAt: exp, acl, attributes }, client),
      }
    } catch (error) {
      const detail = `its token was not accepted: ${reasonOf(error)}`
      return error instanceof KeysMissing ? busy(detail) : denied(detail)
    }
  }

  /** Checks `nbf` and `exp`. The tolerance applies only to `nbf`: a client with an expired token would be disconnected at once. */
  function checkTimes({ nbf, exp }: JWTPayload): void {
    const nowMs = ports.clock.wallNow()
    if (exp !== undefined && exp * 1000 <= nowMs) throw new Error(`it expired at ${timeOf(exp)}`)
    if (nbf !== undefined && nbf * 1000 > nowMs + (options.clockToleranceMs ?? 0))
      throw new Error(
        `it is not valid before ${timeOf(nbf)}; check the clocks, or raise auth.jwt.clockToleranceMs`,
      )
  }

  /** Returns undefined for an absent or empty claim. Throws for an invalid one, which must not mean anonymous. */
  function usernameOf(payload: JWTPayload, claimedName: string | undefined): string | undefined {
    if (claims.some(([claim, value]) => claim === usernameClaim && value === '%u')) return claimedName
    const claim = payload[usernameClaim] ?? ''
    const username = typeof claim === 'boolean' ? undefined : claimText(claim)
    // Refuse lone surrogates: UTF-8 encodes them all as U+FFFD, so different names would collide.
    if (username === undefined || /\p{Cs}/u.test(username))
      throw new Error(`its claim ${usernameClaim} is not a valid user name`)
    return username === '' ? undefined : username
  }
}

/** Checks only the syntax of a JWT, not its validity. */
function isToken(text: string): boolean {
  if (!/^[\w-]+\.[\w-]+\.[\w-]*$/.test(text)) return false
  try {
    return typeof decodeProtectedHeader(text).alg === 'string'
  } catch {
    return false
  }
}

function reasonOf(error: unknown): string {
  if (error instanceof errors.JWSSignatureVerificationFailed) return 'it was signed with another key'
  if (error instanceof errors.JWKSNoMatchingKey) return 'its key is not among those of auth.jwt.jwks'
  return errorMessage(error)
}

function timeOf(seconds: number): string {
  const date = new Date(seconds * 1000)
  return Number.isNaN(date.getTime()) ? `${seconds} seconds after 1970` : date.toISOString()
}
