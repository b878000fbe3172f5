import { isDeepStrictEqual } from 'node:util'
import type { CredentialSource, Credentials, Verdict } from '../../core/ports/access-policy.ts'
import type { PasswordHash } from './password-hash.ts'
import type { PasswordVerifier } from './password-verifier.ts'
import { UNKNOWN } from './verdicts.ts'

/** Authentication by `auth.passwordFile`. */
export class PasswordUsers implements CredentialSource {
  readonly #hashes: ReadonlyMap<string, PasswordHash>
  readonly #verifier: PasswordVerifier
  /** The first user's hash. It hides which users exist only if all hashes have the same cost. */
  readonly #decoy: PasswordHash | undefined

  constructor(hashes: ReadonlyMap<string, PasswordHash>, verifier: PasswordVerifier) {
    this.#hashes = hashes
    this.#verifier = verifier
    ;[this.#decoy] = hashes.values()
  }

  check(credentials: Credentials, done: (verdict: Verdict) => void, isLast = true): void {
    if (credentials.username === undefined) return done(UNKNOWN)
    const hash = this.#hashes.get(credentials.username)
    if (hash === undefined) this.#verifier.passOn(credentials, isLast ? this.#decoy : undefined, done)
    else this.#verifier.verify(credentials, hash, { proof: hash }, done)
  }

  isProofValid(username: string, proof: unknown): boolean {
    return isDeepStrictEqual(this.#hashes.get(username), proof)
  }
}
