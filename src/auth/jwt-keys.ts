/** Loads the keys for JWT verification from a file or a JWKS URL. */
import { createPublicKey, createSecretKey } from 'node:crypto'
import { errors, jwtVerify, type JWTVerifyOptions } from 'jose'
import type { TrustedKeys } from '../../core/ports/access-policy.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import { decodePem, decodeSecret, decodeText } from '../../core/decode-text.ts'
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import { isPlaceholder, PLACEHOLDER_IN_FILE } from '../../core/placeholder.ts'
import { within } from '../../core/promises.ts'
import type { TokenKey } from '../../core/token-key.ts'
import { KEY_FILE_BYTES_MAX, readLimitedFile } from './auth-file.ts'
import { HttpCaller } from './http-caller.ts'
import { KeySet, tokenKeyOf, type VerifiedToken } from './key-set.ts'

/** The configured source of the JWT verification keys. At most one field is set. */
export interface TokenKeys {
  readonly secretFile?: string | undefined
  readonly publicKeyFile?: string | undefined
  /** Path or URL of a JSON Web Key Set. */
  readonly jwks?: string | undefined
}

export interface TokenVerifier extends TrustedKeys {
  /** Rejects if the token is invalid, and with KeysMissing if no key set is available. */
  verify(token: string, options: JWTVerifyOptions): Promise<VerifiedToken>
  /** False if a key that has verified a token has been replaced or withdrawn since. Refreshes an old key set in the background. */
  trusts(key: TokenKey): boolean
}

/** No key set has been fetched yet; the same token may be accepted later. */
export class KeysMissing extends Error {}

/** Holds the latest keys from a JWKS URL. A verifier that is given a filled cache refreshes it at its first use. */
export interface KeySetCache {
  keys?: KeySet
  /** The fingerprints of keys that were in use before `keys` was fetched. Any other key may be newer than `keys`. */
  earlier?: ReadonlySet<string>
}

/**
 * Returns undefined if no key is configured. Rejects with AUTH_FILE_INVALID if the key file is unusable. `ca` is an extra CA (PEM) for
 * the JWKS URL. `section` is the part of the configuration that errors name.
 */
export async function loadTokenVerifier(
  { secretFile, publicKeyFile, jwks }: TokenKeys,
  ca: string | undefined,
  ports: ClockAndLogger,
  section = 'auth.jwt',
  cache: KeySetCache = {},
): Promise<TokenVerifier | undefined> {
  if (secretFile !== undefined) return readSecret(`${section}.secretFile`, secretFile)
  if (publicKeyFile !== undefined) return readPublicKey(`${section}.publicKeyFile`, publicKeyFile)
  if (jwks === undefined) return undefined
  if (!/^https?:\/\//.test(jwks)) return readKeySet(`${section}.jwks`, jwks)
  const caller = new HttpCaller({ url: jwks, timeoutMs: TIMEOUT_MS, ca }, ports.clock)
  return remoteKeySet(caller, cache, ports)
}

const TIMEOUT_MS = 5_000
const SECRET_ALGORITHMS = ['HS256', 'HS384', 'HS512']

/** Reads an HMAC secret. */
async function readSecret(setting: string, path: string): Promise<TokenVerifier> {
  const secret = await readKeyFile(setting, path, bytes =>
    isText(bytes) ? Buffer.from(decodeSecret(bytes)) : bytes,
  )
  if (secret.length === 0) throw unusable(setting, path, 'it is empty')
  if (isPlaceholder(secret.toString())) throw unusable(setting, path, PLACEHOLDER_IN_FILE)
  return singleKey(tokenKeyOf(createSecretKey(secret)), (token, options) =>
    jwtVerify(token, secret, { ...options, algorithms: SECRET_ALGORITHMS }),
  )
}

/** False for a binary key. Random bytes after a byte order mark are often valid UTF-16, but hardly ever contain an ASCII character. */
function isText(bytes: Buffer): boolean {
  try {
    const text = decodeText(bytes)
    return /[\n -~]/.test(text) && !/[^\P{Cc}\n]/u.test(text)
  } catch {
    return false
  }
}

/** Accepts a PEM public key or certificate. */
function readPublicKey(setting: string, path: string): Promise<TokenVerifier> {
  return readKeyFile(setting, path, contents => {
    const key = createPublicKey(decodePem(contents))
    return singleKey(tokenKeyOf(key), (token, options) => jwtVerify(token, key, options))
  })
}

function singleKey(
  key: TokenKey,
  verify: (token: string, options: JWTVerifyOptions) => Promise<Pick<VerifiedToken, 'payload'>>,
): TokenVerifier {
  return {
    verify: async (token, options) => ({ payload: (await verify(token, options)).payload, key }),
    trusts: ({ fingerprint }) => fingerprint === key.fingerprint,
    revision: () => key.fingerprint,
    isWithdrawn: fingerprint => Promise.resolve(fingerprint !== key.fingerprint),
  }
}

async function readKeySet(setting: string, path: string): Promise<TokenVerifier> {
  const keys = await readKeyFile(setting, path, contents => new KeySet(JSON.parse(decodeText(contents))))
  return {
    verify: (token, options) => keys.verify(token, options),
    trusts: key => keys.trusts(key),
    revision: () => keys.revision,
    isWithdrawn: fingerprint => Promise.resolve(!keys.fingerprints.has(fingerprint)),
  }
}

async function readKeyFile<T>(setting: string, path: string, parse: (contents: Buffer) => T): Promise<T> {
  try {
    return parse(await readLimitedFile(path, KEY_FILE_BYTES_MAX))
  } catch (error) {
    throw unusable(setting, path, errorMessage(error), error)
  }
}

function unusable(setting: string, path: string, reason: string, cause?: unknown): GrapevineError {
  return new GrapevineError(
    'AUTH_FILE_INVALID',
    `cannot use ${path} to verify tokens: ${reason}; correct ${setting} or the file`,
    { cause },
  )
}

const MAX_AGE_MS = 300_000
const PAUSE_MS = 10_000
/** How long verification waits for the refresh of a stale key set before it tries the cached keys. */
const REFRESH_WAIT_MS = 250

/**
 * Caches the key set of a JWKS URL. To follow key rotation, it is fetched again after `MAX_AGE_MS` or when no key
 * verifies a token, but at most once per `PAUSE_MS`. If a fetch fails, the cached keys stay in use.
 */
function remoteKeySet(caller: HttpCaller, cache: KeySetCache, ports: ClockAndLogger): TokenVerifier {
  const { clock, logger } = ports
  let fault = ''
  let fetchedAtMs = -Infinity
  let fetching: Promise<void> | undefined
  /** Resolves when the refresh of an old key set has ended or has taken `REFRESH_WAIT_MS`. */
  let refreshWait: Promise<void> | undefined
  /** The keys that `isWithdrawn` has been asked about. They may have verified tokens only on other nodes. */
  const queried = new Set<string>()

  return { verify, trusts, revision, isWithdrawn }

  function revision(): string {
    if (cache.keys === undefined) return ''
    refreshIfOld()
    return cache.keys.revision
  }

  async function isWithdrawn(fingerprint: string): Promise<boolean> {
    const isNew = !queried.has(fingerprint)
    queried.add(fingerprint)
    refreshIfOld()
    await refreshWait
    const isTrusted = (): boolean => cache.keys?.fingerprints.has(fingerprint) === true
    const isUndecided = (): boolean => !isTrusted() && cache.earlier?.has(fingerprint) !== true
    // A request that is in progress may have been sent before the key was published.
    if (isUndecided()) await fetching
    if (isUndecided() && (isNew || clock.now() - fetchedAtMs > PAUSE_MS)) fetching ??= fetchKeys()
    if (isUndecided()) await fetching
    return !isTrusted() && !isUndecided()
  }

  function trusts(key: TokenKey): boolean {
    refreshIfOld()
    return cache.keys?.trusts(key) === true
  }

  async function verify(token: string, options: JWTVerifyOptions): Promise<VerifiedToken> {
    const keys = await currentKeys()
    try {
      return await keys.verify(token, options)
    } catch (error) {
      if (
        !(error instanceof errors.JWKSNoMatchingKey) &&
        !(error instanceof errors.JWSSignatureVerificationFailed)
      )
        throw error
      const next = await latestKeys()
      if (next === keys) throw error
      return next.verify(token, options)
    }
  }

  async function currentKeys(): Promise<KeySet> {
    if (cache.keys === undefined) return latestKeys()
    refreshIfOld()
    await refreshWait
    return cache.keys
  }

  function refreshIfOld(): void {
    if (clock.now() - fetchedAtMs > MAX_AGE_MS)
      refreshWait = within(clock, REFRESH_WAIT_MS, (fetching ??= fetchKeys()))
  }

  async function latestKeys(): Promise<KeySet> {
    if (clock.now() - fetchedAtMs > PAUSE_MS) fetching ??= fetchKeys()
    await fetching
    if (cache.keys === undefined) throw new KeysMissing(`no keys are available: ${caller.name} ${fault}`)
    return cache.keys
  }

  async function fetchKeys(): Promise<void> {
    fetchedAtMs = clock.now()
    const earlier = new Set([...queried, ...(cache.earlier ?? []), ...(cache.keys?.fingerprints ?? [])])
    try {
      const { status, json } = await caller.fetchJson()
      if (status !== 200) throw new Error(`answered HTTP ${status}`)
      cache.keys = new KeySet(json)
      cache.earlier = earlier
    } catch (error) {
      fault =
        error instanceof errors.JWKSInvalid ? 'answered JSON that is not a key set' : errorMessage(error)
      logger.warn('the JWKS request failed; any cached keys stay in use', {
        event: 'auth.jwks-failed',
        url: caller.name,
        fault,
      })
    } finally {
      fetching = undefined
    }
  }
}
