import { isDeepStrictEqual } from 'node:util'
import type { CredentialSource } from '../../core/ports/access-policy.ts'
import type { PasswordHash } from './password-hash.ts'
import type { PasswordVerifier } from './password-verifier.ts'
import { UNKNOWN } from './verdicts.ts'

/** Authentication by `auth.passwordFile`. */
export function passwordUsers(
  hashes: ReadonlyMap<string, PasswordHash>,
  verifier: PasswordVerifier,
): CredentialSource {
  // The decoy is the first user's hash. It hides which users exist only if all hashes have the same cost.
  const [decoy] = hashes.values()
  return {
    check(credentials, done, isLast = true) {
      if (credentials.username === undefined) return done(UNKNOWN)
      const hash = hashes.get(credentials.username)
      if (hash === undefined) verifier.passOn(credentials, isLast ? decoy : undefined, done)
      else verifier.verify(credentials, hash, { proof: hash }, done)
    },
    isProofValid: (username, proof) => isDeepStrictEqual(hashes.get(username), proof),
  }
}
