/** Checks passwords for all sources. Slow hashes wait in a `LoginQueue`, and a verified password is cached as a keyed digest. */
import { createHmac, timingSafeEqual } from 'node:crypto'
import { RecentMap } from '../../core/collections/recent-map.ts'
import { errorMessage } from '../../core/errors.ts'
import { limits } from '../../core/limits.ts'
import type { Credentials, Grant, Verdict } from '../../core/ports/access-policy.ts'
import type { Random } from '../../core/ports/random.ts'
import { LoginQueue } from './login-queue.ts'
import { isPasswordOf, matchesSha256, type PasswordHash } from './password-hash.ts'
import { busy, deniedUser, UNKNOWN } from './verdicts.ts'

const BUSY = busy('too many logins are waiting for password verification')
const CACHED_USERS_MIN = 200_000

export class PasswordVerifier {
  readonly #queue = new LoginQueue(limits.loginHashesMax, limits.loginsWaitingMax)
  readonly #secret: Uint8Array
  readonly #verified = new RecentMap<{ digest?: string }>(CACHED_USERS_MIN, () => ({}))

  constructor(random: Random) {
    this.#secret = random.bytes(32)
  }

  /** Accepts the client with `grant` if its password matches `hash`, and refuses it otherwise. */
  verify(credentials: Credentials, hash: PasswordHash, grant: Grant, done: (verdict: Verdict) => void): void {
    const { username = '', password } = credentials
    if (password === undefined) return done(deniedUser(username, 'gave no password'))
    const verdictOf = (isCorrect: boolean): Verdict =>
      isCorrect ? { type: 'allowed', username, grant } : deniedUser(username, 'gave a wrong password')
    if (hash.type === 'sha256') return done(verdictOf(matchesSha256(hash, password)))
    // The digest covers the hash, so a change of password invalidates it.
    const digest = createHmac('sha256', this.#secret).update(JSON.stringify(hash)).update(password).digest()
    if (this.#isCached(username, digest)) return done(verdictOf(true))
    this.#enqueue(credentials, done, async () => {
      // Another client of this user may have been verified while this one was queued.
      const isCorrect = this.#isCached(username, digest) || (await isPasswordOf(hash, password))
      if (isCorrect) this.#verified.get(username).digest = digest.toString('latin1')
      return verdictOf(isCorrect)
    })
  }

  /** Reports an unknown user after hashing its password like `decoy`, so that the delay does not reveal which users exist. */
  passOn(credentials: Credentials, decoy: PasswordHash | undefined, done: (verdict: Verdict) => void): void {
    const { password } = credentials
    if (password === undefined || decoy === undefined || decoy.type === 'sha256') return done(UNKNOWN)
    this.#enqueue(credentials, done, () => isPasswordOf(decoy, password).then(() => UNKNOWN))
  }

  #enqueue(credentials: Credentials, done: (verdict: Verdict) => void, check: () => Promise<Verdict>): void {
    const { username = '' } = credentials
    const failed = (error: unknown): Verdict =>
      deniedUser(username, `could not be checked: ${errorMessage(error)}`)
    const isQueued = this.#queue.add(credentials, () => check().catch(failed).then(done))
    if (!isQueued) done(BUSY)
  }

  #isCached(username: string, digest: Buffer): boolean {
    const cached = this.#verified.peek(username)?.digest
    return cached !== undefined && timingSafeEqual(Buffer.from(cached, 'latin1'), digest)
  }
}
