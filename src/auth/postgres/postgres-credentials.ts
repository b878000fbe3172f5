/**
 * Authenticates users against `auth.postgres`. It fails closed: without a current row, neither an expired row nor the next source decides.
 */
import { limits } from '../../../core/limits.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { CredentialSource, Credentials, Verdict } from '../../../core/ports/access-policy.ts'
import type { DirectoryReader } from '../../../core/ports/directory.ts'
import { DatabaseUser } from '../directory/listed-user.ts'
import { nameFault } from '../directory/record-faults.ts'
import type { PasswordHash } from '../password-hash.ts'
import type { PasswordVerifier } from '../password-verifier.ts'
import type { CachedRow, RowCache } from './row-cache.ts'
import { parseRowHash } from './user-row.ts'
import { busy, deniedUser, UNKNOWN } from '../verdicts.ts'
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'

interface Parts extends ClockAndLogger {
  readonly rows: RowCache
  readonly directory: DirectoryReader
  readonly verifier: PasswordVerifier
}

interface Options {
  readonly cacheMs: number
  readonly timeoutMs: number
}

type Done = (verdict: Verdict) => void

/** How long a missing, invalid or disabled row is cached, and the least time between the reads that wrong passwords cause. */
const REFUSAL_CACHE_MS = 5000

export class PostgresCredentials implements CredentialSource {
  readonly #parts: Parts
  readonly #options: Options
  readonly #invalidRows: ThrottledLog
  /** Includes the logins that have timed out, while their names are still queued. */
  #waiting = 0
  /** The hash of the latest login. */
  #decoy: PasswordHash | undefined

  constructor(parts: Parts, options: Options) {
    this.#parts = parts
    this.#options = options
    this.#invalidRows = new ThrottledLog(parts.clock, (detail, count) =>
      parts.logger.warn('users were refused because their rows in PostgreSQL are invalid', {
        event: 'auth.postgres-row-invalid',
        detail,
        count,
      }),
    )
  }

  check(credentials: Credentials, done: Done, isLast = true): void {
    const { username = '', password } = credentials
    if (password === undefined || nameFault(username) !== undefined) return done(UNKNOWN)
    const { clock, rows } = this.#parts
    const cached = rows.get(username)
    const verify = (): void => this.#verify(credentials, done, isLast)
    if (cached === undefined || !this.#isFresh(cached)) return this.#read(username, done, verify)
    // The password may have changed since the row was read.
    const retryIfRefused = (verdict: Verdict): void => {
      if (verdict.type !== 'refused' || clock.now() < cached.retriedAtMs + REFUSAL_CACHE_MS)
        return done(verdict)
      cached.retriedAtMs = clock.now()
      this.#read(username, done, () => (rows.get(username)?.user === cached.user ? done(verdict) : verify()))
    }
    this.#verify(credentials, retryIfRefused, isLast)
  }

  isProofValid(username: string, proof: unknown): boolean {
    const user = this.#parts.rows.get(username)?.user
    return (
      proof instanceof DatabaseUser &&
      typeof user === 'object' &&
      user.passwordHash === proof.row?.passwordHash
    )
  }

  #isFresh({ user, readAtMs }: CachedRow): boolean {
    const isUsable = typeof user === 'object' && user.disabled !== true
    const ageMs = this.#parts.clock.now() - readAtMs
    return ageMs < this.#options.cacheMs && (isUsable || ageMs < REFUSAL_CACHE_MS)
  }

  /** Calls `onRead` once the row is cached, or else `refuse`. */
  #read(username: string, refuse: Done, onRead: () => void): void {
    const { clock, rows } = this.#parts
    if (this.#waiting >= limits.loginsWaitingMax)
      return refuse(busy('too many logins are waiting for PostgreSQL'))
    this.#waiting++
    let isLate = false
    const timer = clock.schedule(this.#options.timeoutMs, () => {
      isLate = true
      refuse(busy('PostgreSQL did not respond within auth.postgres.timeoutMs'))
    })
    void rows.reader.readNow(username).then(isRead => {
      this.#waiting--
      timer.cancel()
      if (isLate) return
      if (isRead) onRead()
      else refuse(busy('the user query failed; see auth.postgres-failed in the log'))
    })
  }

  #verify(credentials: Credentials, done: Done, isLast: boolean): void {
    const { username = '' } = credentials
    const { rows, directory, verifier } = this.#parts
    const invalid = (fault: string): void => {
      this.#invalidRows.note(`${JSON.stringify(username.slice(0, 64))}: ${fault}`)
      done(deniedUser(username, `has an invalid row: ${fault}`))
    }
    const user = rows.get(username)?.user
    if (user === undefined) return verifier.passOn(credentials, isLast ? this.#decoy : undefined, done)
    if (typeof user === 'string') return invalid(user)
    const role = user.roles?.find(name => !directory.names('roles').includes(name))
    if (role !== undefined) return invalid(`the role ${JSON.stringify(role)} is not defined`)
    const hash = parseRowHash(user.passwordHash ?? '')
    if (typeof hash === 'string') return invalid(hash)
    this.#decoy = hash
    const mark = new DatabaseUser(user)
    verifier.verify(credentials, hash, { rules: mark, proof: mark }, done)
  }
}
