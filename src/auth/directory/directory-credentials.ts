import type { CredentialSource, Credentials, Verdict } from '../../../core/ports/access-policy.ts'
import type { DirectoryReader } from '../../../core/ports/directory.ts'
import { parseStoredHash, type PasswordHash } from '../password-hash.ts'
import type { PasswordVerifier } from '../password-verifier.ts'
import { deniedUser, UNKNOWN } from '../verdicts.ts'

/** Authenticates the directory's users. A user without a password is passed on to the next source. */
export class DirectoryCredentials implements CredentialSource {
  readonly #directory: DirectoryReader
  readonly #verifier: PasswordVerifier
  /** The hash of the latest login. */
  #decoy: PasswordHash | undefined

  constructor(directory: DirectoryReader, verifier: PasswordVerifier) {
    this.#directory = directory
    this.#verifier = verifier
  }

  check(credentials: Credentials, done: (verdict: Verdict) => void, isLast = true): void {
    const { username } = credentials
    if (username === undefined) return done(UNKNOWN)
    const proof = this.#directory.get('users', username)?.passwordHash
    if (proof === undefined) return this.#verifier.passOn(credentials, isLast ? this.#decoy : undefined, done)
    const hash = parseStoredHash(proof)
    if (typeof hash === 'string') return done(deniedUser(username, `could not be checked: ${hash}`))
    this.#decoy = hash
    this.#verifier.verify(credentials, hash, { proof }, done)
  }

  isProofValid(username: string, proof: unknown): boolean {
    return this.#directory.get('users', username)?.passwordHash === proof
  }
}
