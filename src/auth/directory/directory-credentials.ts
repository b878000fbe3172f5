import type { CredentialSource } from '../../../core/ports/access-policy.ts'
import type { DirectoryReader } from '../../../core/ports/directory.ts'
import { parseStoredHash, type PasswordHash } from '../password-hash.ts'
import type { PasswordVerifier } from '../password-verifier.ts'
import { deniedUser, UNKNOWN } from '../verdicts.ts'

/** Authenticates the directory's users. A user without a password is passed on to the next source. */
export function directoryCredentials(
  directory: DirectoryReader,
  verifier: PasswordVerifier,
): CredentialSource {
  /** The hash of the latest login. */
  let decoy: PasswordHash | undefined
  return {
    check(credentials, done, isLast = true) {
      const { username } = credentials
      if (username === undefined) return done(UNKNOWN)
      const proof = directory.get('users', username)?.passwordHash
      if (proof === undefined) return verifier.passOn(credentials, isLast ? decoy : undefined, done)
      const hash = parseStoredHash(proof)
      if (typeof hash === 'string') return done(deniedUser(username, `could not be checked: ${hash}`))
      decoy = hash
      verifier.verify(credentials, hash, { proof }, done)
    },
    isProofValid: (username, proof) => directory.get('users', username)?.passwordHash === proof,
  }
}
