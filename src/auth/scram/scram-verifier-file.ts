import type { Hash } from 'node:crypto'
import { forEachAuthLine, lineError } from '../auth-file.ts'
import { saslPrepared } from './saslprep.ts'
import { parseVerifier, type ScramVerifier } from './scram-verifier.ts'
import { probeSecretOf, SCRAM_SEPARATOR } from '../user-file.ts'

/**
 * Reads `auth.scram.file`, with `<user name>:<verifier>` lines in PostgreSQL's format (see `formatVerifier`). The
 * result is keyed by `saslPrepared` user name. `onProbeSecret` is called for each probe secret in the file.
 *
 * Rejects with AUTH_FILE_INVALID if the file is unreadable or has an invalid line, which it names without quoting it.
 */
export async function loadScramVerifiers(
  path: string,
  digest?: Hash,
  onProbeSecret?: (secret: Uint8Array) => void,
): Promise<ReadonlyMap<string, ScramVerifier>> {
  const onComment = (text: string): void => {
    const secret = probeSecretOf(text)
    if (secret !== undefined) onProbeSecret?.(secret)
  }
  const file = { path, what: 'the SCRAM verifiers', key: 'auth.scram.file', digest, onComment }
  const verifiers = new Map<string, ScramVerifier>()
  const lineOf = new Map<string, number>()
  await forEachAuthLine(file, (text, number) => {
    const entry = parseEntry(text)
    if (typeof entry === 'string') throw lineError(file, number, entry)
    const earlier = lineOf.get(entry.username)
    if (earlier !== undefined) throw lineError(file, number, `the user is on line ${earlier} already`)
    lineOf.set(entry.username, number)
    verifiers.set(entry.username, entry.verifier)
  })
  return verifiers
}

function parseEntry(line: string): { username: string; verifier: ScramVerifier } | string {
  const mark = line.lastIndexOf(SCRAM_SEPARATOR)
  if (mark === -1) return `expected <user name>${SCRAM_SEPARATOR}<iterations>:<salt>$<StoredKey>:<ServerKey>`
  const name = line.slice(0, mark)
  if (name !== name.trim()) return 'there is white space around the user name'
  const username = saslPrepared(name)
  if (username === undefined) return 'the user name is empty or has control characters'
  const verifier = parseVerifier(line.slice(mark + 1))
  return typeof verifier === 'string' ? verifier : { username, verifier }
}
