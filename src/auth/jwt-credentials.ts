/**
 * Authentication by a JSON Web Token (RFC 7519) in the password or user name. A client without a token goes to the next
 * source, but one with an invalid token is refused. An accepted client is disconnected when its token expires, or its key is no longer
 * trusted.
 */
import { decodeProtectedHeader, errors, type JWTPayload } from 'jose'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import { errorMessage } from '../../core/errors.ts'
import { claimText, hasClaim, parseClaim } from '../../core/jwt-claims.ts'
import type { CredentialSource, Credentials, TrustedKeys, Verdict } from '../../core/ports/access-policy.ts'
import { TokenKey } from '../../core/token-key.ts'
import { ANY_TOKEN } from '../../core/user-binding.ts'
import { isAbsent } from './client-acl.ts'
import { grantOf, pinnedIdFault } from './client-grant.ts'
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
  /**
   * Required claims, each as `<claim>=<value>`, where %u or `${username}` is the user name in CONNECT, and %c or `${clientid}` the client
   * id.
   */
  readonly claims: readonly string[]
  /** The claim that holds the user name. Defaults to the claim required to be %u, or else `sub`. */
  readonly usernameClaim?: string | undefined
  /** How far `nbf` may lie in the future. */
  readonly clockToleranceMs?: number
}

interface AuthSettings {
  readonly jwt: JwtOptions & TokenKeys
  readonly caFile?: string | undefined
  readonly http?: { readonly authorize: { readonly url?: string | undefined } }
}

export interface JwtCredentials extends CredentialSource {
  readonly keys: TrustedKeys
}

/** The entry of `claims` for an issuer whose tokens have no audience. */
const NO_AUDIENCE = 'aud='

/** Returns undefined if no verification key is configured. Rejects with AUTH_FILE_INVALID. */
export async function loadJwtCredentials(
  auth: AuthSettings,
  ports: ClockAndLogger,
  cache?: KeySetCache,
): Promise<JwtCredentials | undefined> {
  const { jwt, caFile } = auth
  const keys = await loadTokenVerifier(jwt, await readCaFile(caFile), ports, 'auth.jwt', cache)
  if (jwt.jwks !== undefined && !jwt.claims.some(claim => /^(?:iss|aud)=./.test(claim)))
    ports.logger.warn(
      'auth.jwt.jwks is set without an issuer or audience, so tokens of every tenant that shares these keys are accepted; add iss=… to auth.jwt.claims',
      { event: 'auth.jwt-unrestricted' },
    )
  else if (!jwt.claims.some(claim => claim.startsWith('aud=')))
    ports.logger.info(
      'auth.jwt.claims names no audience, so tokens with the claim aud are refused; if yours have one, add aud=<its value>',
      { event: 'auth.jwt-no-audience' },
    )
  return keys && jwtCredentials(auth, keys, ports)
}

function jwtCredentials(
  { jwt: options, http }: AuthSettings,
  keys: TokenVerifier,
  ports: ClockAndLogger,
): JwtCredentials {
  const hasAuthorizer = http?.authorize.url !== undefined
  const claims = options.claims
    .filter(claim => claim !== NO_AUDIENCE)
    .map(claim => parseClaim(claim.replaceAll('${username}', '%u').replaceAll('${clientid}', '%c')))
  const hasAudience = claims.some(([name]) => name === 'aud')
  const usernameClaim = options.usernameClaim ?? claims.find(([, value]) => value === '%u')?.[0] ?? 'sub'
  return { keys, check, isProofValid: (_username, proof) => proof instanceof TokenKey && keys.trusts(proof) }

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
      const { payload, key } = await keys.verify(token, { clockTolerance: Number.MAX_VALUE })
      checkTimes(payload)
      // RFC 7519 section 4.1.3: a recipient that does not find itself in `aud` must reject the token.
      if (!hasAudience && !isAbsent(payload.aud))
        throw new Error(
          `it is for the audience ${JSON.stringify(payload.aud).slice(0, 256)}; if that is this broker, add aud=<that value> to auth.jwt.claims`,
        )
      for (const [name, value] of claims) {
        const expected = value.replace(/%[cu]/g, mark => (mark === '%c' ? clientId : (claimedName ?? '')))
        if ((value.includes('%u') && claimedName === undefined) || !hasClaim(payload, name, expected))
          throw new Error(`its claim ${name} is not ${JSON.stringify(expected)}`)
      }
      const client = { clientId, username: usernameOf(payload, claimedName) }
      const { exp, acl, client_attrs: attributes, clientid_override: pinnedId } = payload
      const idFault = pinnedIdFault(pinnedId, clientId)
      if (idFault !== undefined) throw new Error(`its claim ${idFault}`)
      const grant = grantOf({ expiresAt: exp, acl, attributes, pinnedId }, client, hasAuthorizer)
      return {
        type: 'allowed',
        username: client.username,
        grant: { ...(client.username === undefined && { namelessTag: ANY_TOKEN }), ...grant, proof: key },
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
