import { createPublicKey, hash, KeyObject, type webcrypto } from 'node:crypto'
import {
  createLocalJWKSet,
  errors,
  jwtVerify,
  type JSONWebKeySet,
  type JWTPayload,
  type JWTVerifyOptions,
} from 'jose'
import { TokenKey } from '../../core/token-key.ts'

export interface VerifiedToken {
  readonly payload: JWTPayload
  readonly key: TokenKey
}

export function tokenKeyOf(key: KeyObject): TokenKey {
  const bytes = key.type === 'secret' ? key.export() : key.export({ type: 'spki', format: 'der' })
  return new TokenKey(hash('sha256', bytes))
}

/** One version of a JSON Web Key Set. */
export class KeySet {
  readonly fingerprints: ReadonlySet<string>
  /** Equal for sets with equal keys. */
  readonly revision: string
  readonly #find: ReturnType<typeof createLocalJWKSet>
  readonly #usedKeys = new WeakMap<webcrypto.CryptoKey, TokenKey>()

  /** Throws JWKSInvalid if `json` is not a key set. */
  constructor(json: unknown) {
    const set = json as JSONWebKeySet
    this.#find = createLocalJWKSet(set)
    this.fingerprints = new Set(
      set.keys.flatMap(key => {
        try {
          return tokenKeyOf(createPublicKey({ key, format: 'jwk' })).fingerprint
        } catch {
          return [] // an unusable key verifies no token either
        }
      }),
    )
    this.revision = [...this.fingerprints].sort().join()
  }

  trusts({ fingerprint }: TokenKey): boolean {
    return this.fingerprints.has(fingerprint)
  }

  async verify(token: string, options: JWTVerifyOptions): Promise<VerifiedToken> {
    try {
      const { payload, key } = await jwtVerify(token, this.#find, options)
      return this.#verified(payload, key)
    } catch (error) {
      if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error
      // Several keys match the token's header, for example because it has no `kid`, so try each of them.
      for await (const key of error) {
        try {
          return this.#verified((await jwtVerify(token, key, options)).payload, key)
        } catch (fault) {
          if (!(fault instanceof errors.JWSSignatureVerificationFailed)) throw fault
        }
      }
      throw new errors.JWSSignatureVerificationFailed()
    }
  }

  #verified(payload: JWTPayload, key: webcrypto.CryptoKey): VerifiedToken {
    return { payload, key: this.#usedKeys.getOrInsertComputed(key, () => tokenKeyOf(KeyObject.from(key))) }
  }
}
