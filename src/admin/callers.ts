import { createHash, randomUUID } from 'node:crypto'
import { TENANT_TOKEN_PREFIX, type TenantControl } from '../../core/ports/operator/tenant-control.ts'
import { fullName } from '../../core/directory/tenant-names.ts'
import type { JwtVerifier, VerifiedJwt } from '../../core/jwt-claims.ts'
import { refuse } from './admin-error.ts'
import type { GeneratedToken } from './generated-token.ts'
import { jwtIdentity, jwtRole, verifiedJwt, type JwtRules } from './jwt-identity.ts'

/** A viewer has read-only access; an operator can also make changes. */
export type Role = 'viewer' | 'operator'

/** The authenticated sender of a request. */
export interface Caller {
  /**
   * The token's name: `admin.token` for the unnamed or generated token, `loopback` if no token is required. For a JWT, the person's name.
   */
  readonly name: string
  readonly role: Role
  /** Set for a JWT: its claim `sub`. */
  readonly subject?: string
  /** Set for a tenant's token, whose requests only the tenant gateway serves. */
  readonly tenant?: string
  /** The caller's IP address. */
  readonly from: string
  /** The node that forwarded the request, if any. */
  readonly through?: string
  /** True if the node's first worker sent this request to each worker, in order to merge their responses. */
  readonly isWorker?: boolean
  /** True if a member of release 0.7.0 sent the request (see former-names.ts). */
  readonly readsFormerNames?: boolean
}

/** Tokens as configured: `admin.token`, lists of `<name>=<token>`, and the rules for JWTs. */
export interface AdminTokens {
  readonly token?: string | undefined
  readonly viewers?: readonly string[]
  readonly operators?: readonly string[]
  readonly jwt?: JwtRules
}

const JWT_SYNTAX = /^[\w-]+\.[\w-]+\.[\w-]+$/

/** Authenticates callers. Configured tokens are compared as digests, so lookup time does not reveal them. */
export class Callers {
  /** Undefined without single sign-on. */
  verifyJwt: JwtVerifier | undefined
  /** Tells if the cluster has replaced a configured token. Undefined on a standalone node. */
  replacedTokens: { has(token: string): Promise<boolean> } | undefined
  /** Undefined on a node that started with an operator token, or that is open to everybody. */
  generated: GeneratedToken | undefined
  readonly #known = new Map<string, Pick<Caller, 'name' | 'role'>>()
  readonly #forwarded = new Map<string, Caller>()
  readonly #tenants: Pick<TenantControl, 'findToken'> | undefined
  /** The JWTs that callers have sent, so that a reload can check their keys and roles again. */
  readonly #jwts = new WeakMap<Caller, VerifiedJwt>()
  #jwtRules: JwtRules | undefined
  #onReplaced: (() => void) | undefined

  constructor(tokens: AdminTokens, tenants?: Pick<TenantControl, 'findToken'>) {
    this.#tenants = tenants
    this.replace(tokens)
  }

  /** Replaces all configured tokens. */
  replace(tokens: AdminTokens): void {
    this.#jwtRules = tokens.jwt
    this.#known.clear()
    for (const { key, name, token } of listTokens(tokens))
      this.#known.set(digest(token), { name, role: key === 'admin.viewers' ? 'viewer' : 'operator' })
    // A configured operator token replaces the generated one.
    if (this.#known.values().some(({ role }) => role === 'operator')) this.generated = undefined
    this.#onReplaced?.()
  }

  replaceJwtKeys(verifier: JwtVerifier | undefined): void {
    this.verifyJwt = verifier
    this.#onReplaced?.()
  }

  onReplaced(listener: () => void): void {
    this.#onReplaced = listener
  }

  /** If false, the admin server listens on loopback. */
  get hasConfiguredToken(): boolean {
    return this.#known.size > 0
  }

  /** If false, every direct caller is an operator. */
  get requiresToken(): boolean {
    return this.hasConfiguredToken || this.generated !== undefined
  }

  /**
   * Returns the caller for an `Authorization` header, or undefined for an unknown token. Rejects with an `AdminError` for a replaced token
   * or a refused JWT.
   */
  async authenticate(authorization: string | undefined, from: string): Promise<Caller | undefined> {
    const token = bearerToken(authorization)
    if (
      token !== undefined &&
      this.#known.has(digest(token)) &&
      (await this.replacedTokens?.has(token)) === true
    )
      refuse(
        'UNAUTHORIZED',
        'the cluster has replaced this token; put the current one into the configuration of this node',
      )
    const known = this.#find(token, from)
    if (known !== undefined || token === undefined || !JWT_SYNTAX.test(token)) return known
    const jwt = this.verifyJwt && (await verifiedJwt(token, this.verifyJwt))
    if (jwt === undefined || this.#jwtRules === undefined) return undefined
    const caller = { ...jwtIdentity(jwt.claims, this.#jwtRules), from }
    this.#jwts.set(caller, jwt)
    return caller
  }

  /** Returns the role that the current configuration gives to a caller who was authenticated earlier with this header. */
  currentRole(caller: Caller, authorization: string | undefined): Role | undefined {
    const jwt = this.#jwts.get(caller)
    if (jwt !== undefined)
      return this.verifyJwt?.trusts(jwt.key) === true
        ? this.#jwtRules && jwtRole(jwt.claims, this.#jwtRules)
        : undefined
    return this.#find(bearerToken(authorization), caller.from)?.role
  }

  #find(given: string | undefined, from: string): Caller | undefined {
    const forwarded = given === undefined ? undefined : this.#forwarded.get(given)
    if (forwarded !== undefined) return forwarded
    // Before the loopback shortcut, which would make a tenant's token, or a revoked one, an operator's.
    if (given?.startsWith(TENANT_TOKEN_PREFIX) === true && !this.#known.has(digest(given))) {
      const token = this.#tenants?.findToken(given)
      return token && { ...token, name: fullName(token.tenant, token.name), from }
    }
    if (!this.requiresToken) return { name: 'loopback', role: 'operator', from }
    if (given === undefined) return undefined
    if (this.generated?.bearerTokens.map(digest).includes(digest(given)) === true)
      return { name: 'admin.token', role: 'operator', from }
    const known = this.#known.get(digest(given))
    return known && { ...known, from }
  }

  /**
   * Runs `act` with an `Authorization` header for a caller that this or another member has already authenticated. The
   * header is valid until `act` settles.
   */
  async as<T>(caller: Caller, act: (authorization: string) => Promise<T>): Promise<T> {
    const pass = randomUUID()
    this.#forwarded.set(pass, caller)
    try {
      return await act(`Bearer ${pass}`)
    } finally {
      this.#forwarded.delete(pass)
    }
  }
}

/** Returns each configured token, with its name and its configuration key. */
export function listTokens({ token, operators = [], viewers = [] }: AdminTokens) {
  return [
    ...(token === undefined ? [] : [{ key: 'admin.token', name: 'admin.token', token }]),
    ...operators.map(entry => ({ key: 'admin.operators', ...namedToken(entry) })),
    ...viewers.map(entry => ({ key: 'admin.viewers', ...namedToken(entry) })),
  ]
}

/** Returns any configured token, or undefined if none is required. */
export function anyToken(tokens: AdminTokens): string | undefined {
  return listTokens(tokens)[0]?.token
}

function bearerToken(authorization = ''): string | undefined {
  return /^Bearer +(\S+)$/i.exec(authorization)?.[1]
}

function namedToken(entry: string): { readonly name: string; readonly token: string } {
  const end = entry.indexOf('=')
  return { name: entry.slice(0, end), token: entry.slice(end + 1) }
}

function digest(text: string): string {
  return createHash('sha256').update(text).digest('base64')
}
