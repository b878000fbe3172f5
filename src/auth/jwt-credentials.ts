/**
 * Authentication by a JSON Web Token (RFC 7519) in the password or user name. A client without a token goes to the next
 * source, but one with an invalid token is refused. An accepted client is disconnected when its token expires.
 */
import { decodeProtectedHeader, errors, type JWTPayload } from 'jose'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import { errorMessage } from '../../core/errors.ts'
import { claimText, hasClaim, parseClaim } from '../../core/jwt-claims.ts'
import type { CredentialSource, Credentials, Verdict } from '../../core/ports/access-policy.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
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
): Promise<JwtCredentials | undefined> {
  const verify = await loadTokenVerifier(jwt, await readCaFile(caFile), ports, 'auth.jwt', cache)
  if (jwt.jwks !== undefined && !jwt.claims.some(claim => /^(?:iss|aud)=/.test(claim)))
    ports.logger.warn(
      'auth.jwt.jwks is set without an issuer or audience, so tokens of every tenant and application that shares these keys are accepted; add iss=… and aud=… to auth.jwt.claims',
      { event: 'auth.jwt-unrestricted' },
    )
  return verify && new JwtCredentials(jwt, verify, ports.clock, ports.logger)
}

export class JwtCredentials implements CredentialSource {
  readonly #options: JwtOptions
  readonly #usernameClaim: string
  readonly #claims: readonly (readonly [name: string, value: string])[]
  readonly #verify: TokenVerifier
  readonly #clock: Clock
  readonly #checkOverride: ReturnType<typeof overrideCheck>

  constructor(options: JwtOptions, verify: TokenVerifier, clock: Clock, logger: Logger) {
    const { claims, usernameClaim } = options
    this.#options = options
    this.#verify = verify
    this.#clock = clock
    this.#checkOverride = overrideCheck(logger)
    this.#claims = claims.map(claim =>
      parseClaim(claim.replaceAll('${username}', '%u').replaceAll('${clientid}', '%c')),
    )
    this.#usernameClaim = usernameClaim ?? this.#claims.find(([, value]) => value === '%u')?.[0] ?? 'sub'
  }

  check(credentials: Credentials, done: (verdict: Verdict) => void): void {
    const { username, password } = credentials
    const isName = this.#options.from === 'username'
    const token = isName ? username : password && Buffer.from(password).toString()
    if (token === undefined || !isToken(token)) done(UNKNOWN)
    else void this.#authenticate(token, credentials.clientId, isName ? undefined : username).then(done)
  }

  async #authenticate(token: string, clientId: string, claimedName: string | undefined): Promise<Verdict> {
    try {
      // jose rounds the current time down to whole seconds, so its time checks are disabled in favour of `#checkTimes`.
      const payload = await this.#verify(token, { clockTolerance: Number.MAX_VALUE })
      this.#checkTimes(payload)
      for (const [name, value] of this.#claims) {
        const expected = value.replace(/%[cu]/g, mark => (mark === '%c' ? clientId : (claimedName ?? '')))
        if ((value.includes('%u') && claimedName === undefined) || !hasClaim(payload, name, expected))
          throw new Error(`its claim ${name} is not ${JSON.stringify(expected)}`)
      }
      const client = { clientId, username: this.#usernameOf(payload, claimedName) }
      this.#checkOverride(payload['clientid_override'], clientId)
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
  #checkTimes({ nbf, exp }: JWTPayload): void {
    const nowMs = this.#clock.wallNow()
    if (exp !== undefined && exp * 1000 <= nowMs) throw new Error(`it expired at ${timeOf(exp)}`)
    if (nbf !== undefined && nbf * 1000 > nowMs + (this.#options.clockToleranceMs ?? 0))
      throw new Error(
        `it is not valid before ${timeOf(nbf)}; check the clocks, or raise auth.jwt.clockToleranceMs`,
      )
  }

  /** Returns undefined for an absent or empty claim. Throws for an invalid one, which must not mean anonymous. */
  #usernameOf(payload: JWTPayload, claimedName: string | undefined): string | undefined {
    const name = this.#usernameClaim
    if (this.#claims.some(([claim, value]) => claim === name && value === '%u')) return claimedName
    const claim = payload[name] ?? ''
    const username = typeof claim === 'boolean' ? undefined : claimText(claim)
    // Refuse lone surrogates: UTF-8 encodes them all as U+FFFD, so different names would collide.
    if (username === undefined || /\p{Cs}/u.test(username))
      throw new Error(`its claim ${name} is not a valid user name`)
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
