import { hkdfSync } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import type { AuthenticationMethod } from '../../../core/ports/enhanced-authentication.ts'
import type { Random } from '../../../core/ports/random.ts'
import { scramExchange, type FoundVerifier } from './scram-exchange.ts'
import {
  SCRAM_ITERATIONS_MIN,
  SCRAM_KEY_BYTES,
  SCRAM_SALT_BYTES_MAX,
  type ScramVerifier,
} from './scram-verifier.ts'

export interface ScramOptions {
  /** The users' verifiers, keyed by `saslPrepared` user name. The map must not change afterwards. */
  readonly verifiers: ReadonlyMap<string, ScramVerifier>
  readonly random: Random
  /**
   * A secret of at least 16 bytes from which unknown users' salts are derived. A salt that changes reveals that the user is unknown, so
   * the secret should be the same on all nodes and across restarts. `grapevine passwd --scram` stores one in the SCRAM file.
   */
  readonly probeSecret: Uint8Array
}

/** Salt length of a decoy verifier if there are no users. PostgreSQL uses the same length. */
const SALT_BYTES = 16
const NONCE_BYTES = 18

/**
 * The SCRAM-SHA-256 authentication method (RFC 7677). A reload creates a new instance; exchanges in progress finish
 * with the old verifiers.
 */
export function scramSha256({ verifiers, random, probeSecret }: ScramOptions): AuthenticationMethod {
  if (probeSecret.length < 16) throw new Error('the probe secret is shorter than 16 bytes')
  const models = [...verifiers.values()]
  return {
    name: 'SCRAM-SHA-256',
    // Ignores the client id: any user may use any id.
    begin: () => scramExchange(Buffer.from(random.bytes(NONCE_BYTES)).toString('base64'), verifierOf),
    isProofValid: (username, proof) => isDeepStrictEqual(verifiers.get(username), proof),
  }

  function verifierOf(username: string): FoundVerifier {
    // Computed for known users too, so that both cases take the same time.
    const decoy = decoyVerifier(username)
    const known = verifiers.get(username)
    return known === undefined ? { verifier: decoy, isKnown: false } : { verifier: known, isKnown: true }
  }

  /** Derives a fake verifier from an unknown user's name and `probeSecret`, with the iteration count and salt length of some real user. */
  function decoyVerifier(username: string): ScramVerifier {
    const length = 4 + SCRAM_SALT_BYTES_MAX + 2 * SCRAM_KEY_BYTES
    const bytes = Buffer.from(hkdfSync('sha256', probeSecret, username, 'SCRAM-SHA-256 unknown user', length))
    const model = models[bytes.readUInt32BE(0) % Math.max(1, models.length)]
    const salt = bytes.subarray(4, 4 + SCRAM_SALT_BYTES_MAX)
    const keys = bytes.subarray(4 + SCRAM_SALT_BYTES_MAX)
    return {
      iterations: model?.iterations ?? SCRAM_ITERATIONS_MIN,
      salt: salt.subarray(0, model?.salt.length ?? SALT_BYTES),
      storedKey: keys.subarray(0, SCRAM_KEY_BYTES),
      serverKey: keys.subarray(SCRAM_KEY_BYTES),
    }
  }
}
