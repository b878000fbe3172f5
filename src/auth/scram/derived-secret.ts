import { createHash, scrypt } from 'node:crypto'
import { formatVerifier, type ScramVerifier } from './scram-verifier.ts'

/** About 32 MiB and 100 ms per derivation. All nodes of a cluster must use the same cost. */
const COST = { N: 2 ** 15, r: 8, p: 1, maxmem: 64 * 1024 * 1024 }

/**
 * Derives `ScramOptions.probeSecret` for a SCRAM file that has none, so that all nodes and restarts agree while the users are the same.
 *
 * An unknown user's salt is public, so it lets a client test a guess at this function's input offline. The input therefore covers every
 * user, whose passwords must all be guessed at once, and scrypt makes each guess far more expensive than a login attempt.
 */
export function deriveProbeSecret(verifiers: ReadonlyMap<string, ScramVerifier>): Promise<Uint8Array> {
  const lines = Array.from(verifiers, ([username, verifier]) => `${username}:${formatVerifier(verifier)}\n`)
  const digest = createHash('sha256')
  for (const line of lines.sort()) digest.update(line)
  return new Promise((resolve, reject) => {
    scrypt(digest.digest(), 'SCRAM-SHA-256 unknown-user-secret', 32, COST, (error, secret) =>
      error === null ? resolve(secret) : reject(error),
    )
  })
}
