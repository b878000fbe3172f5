/** Verifies the signature and lifetime of admin JWTs. Imported only if `admin.jwt.jwks` is set, because it loads `jose`. */
import { errors } from 'jose'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import { errorMessage } from '../../core/errors.ts'
import type { JwtVerifier } from '../../core/jwt-claims.ts'
import { readCaFile } from './http-caller.ts'
import { KeysMissing, loadTokenVerifier, type KeySetCache } from './jwt-keys.ts'

const CLOCK_TOLERANCE_SECONDS = 5

/** Rejects with AUTH_FILE_INVALID. */
export async function loadJwtVerifier(
  jwks: string,
  caFile: string | undefined,
  ports: ClockAndLogger,
  cache: KeySetCache,
): Promise<JwtVerifier> {
  const keys = (await loadTokenVerifier({ jwks }, await readCaFile(caFile), ports, 'admin.jwt', cache))!
  return {
    trusts: key => keys.trusts(key),
    verify: token =>
      keys
        .verify(token, {
          requiredClaims: ['exp'],
          clockTolerance: CLOCK_TOLERANCE_SECONDS,
          currentDate: new Date(ports.clock.wallNow()),
        })
        .then(
          ({ payload, key }) => ({ claims: payload, key }),
          (error: unknown) => (error instanceof KeysMissing ? 'no-keys' : { refusal: reasonOf(error) }),
        ),
  }
}

function reasonOf(error: unknown): string {
  if (error instanceof errors.JWTExpired) return 'it has expired; sign in again'
  if (error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWSSignatureVerificationFailed)
    return 'it was not signed with a key of admin.jwt.jwks'
  return errorMessage(error)
}
