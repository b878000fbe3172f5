/**
 * Authentication by `auth.passwordFile`. A verified password is cached as a keyed digest, so a reconnect needs no
 * hashing. A reload creates a new instance with an empty cache.
 *
 * An unknown user's password is checked against the first user's hash, so that the hashing time does not reveal which users exist,
 * provided that all hashes have the same cost.
 */
import { createHmac, timingSafeEqual } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { addressOf } from '../../core/address-of.ts'
import { errorMessage } from '../../core/errors.ts'
import { limits } from '../../core/limits.ts'
import type { CredentialSource, Credentials, Verdict } from '../../core/ports/access-policy.ts'
import type { Random } from '../../core/ports/random.ts'
import { LoginQueue } from './login-queue.ts'
import { isPasswordOf, type PasswordHash } from './password-hash.ts'

const UNKNOWN: Verdict = { type: 'unknown' }

export class PasswordUsers implements CredentialSource {
  readonly #hashes: ReadonlyMap<string, PasswordHash>
  readonly #queue = new LoginQueue(limits.loginHashesMax, limits.loginsWaitingMax)
  readonly #secret: Uint8Array
  readonly #verified = new Map<string, Buffer>()
  /** The hash against which passwords of unknown users are checked. */
  readonly #decoyHash: PasswordHash | undefined

  constructor(hashes: ReadonlyMap<string, PasswordHash>, random: Random) {
    this.#hashes = hashes
    this.#secret = random.bytes(32)
    ;[this.#decoyHash] = hashes.values()
  }

  check(credentials: Credentials, done: (verdict: Verdict) => void): void {
    const { username, password, remote } = credentials
    if (username === undefined) {
      done(UNKNOWN)
      return
    }
    const known = this.#hashes.get(username)
    if (password === undefined) {
      done(known === undefined ? UNKNOWN : refused(username, 'gave no password'))
      return
    }
    const hash = known ?? this.#decoyHash
    if (hash === undefined || this.#isCached(username, password)) {
      done(hash === undefined ? UNKNOWN : { type: 'allowed', username, grant: { proof: hash } })
      return
    }
    const isQueued = this.#queue.add(addressOf(remote), {
      get isAbandoned() {
        return credentials.isAbandoned
      },
      run: async () => done(await this.#verify(username, password, hash, known !== undefined)),
    })
    if (!isQueued)
      done({
        type: 'refused',
        reasonCode: 0x89,
        detail: 'too many logins are waiting for password verification',
      })
  }

  isProofValid(username: string, proof: unknown): boolean {
    return isDeepStrictEqual(this.#hashes.get(username), proof)
  }

  async #verify(
    username: string,
    password: Uint8Array,
    hash: PasswordHash,
    isKnown: boolean,
  ): Promise<Verdict> {
    try {
      // Another client of this user may have been verified while this one was queued.
      const isCorrect = this.#isCached(username, password) || (await isPasswordOf(hash, password))
      if (!isKnown) return UNKNOWN
      if (!isCorrect) return refused(username, 'gave a wrong password')
      this.#verified.set(username, this.#digestOf(username, password))
      return { type: 'allowed', username, grant: { proof: hash } }
    } catch (error) {
      return refused(username, `could not be checked: ${errorMessage(error)}`)
    }
  }

  #isCached(username: string, password: Uint8Array): boolean {
    const digest = this.#verified.get(username)
    return digest !== undefined && timingSafeEqual(digest, this.#digestOf(username, password))
  }

  #digestOf(username: string, password: Uint8Array): Buffer {
    return createHmac('sha256', this.#secret).update(username).update('\0').update(password).digest()
  }
}

function refused(username: string, what: string): Verdict {
  return {
    type: 'refused',
    reasonCode: 0x87,
    detail: `user ${JSON.stringify(username.slice(0, 64))} ${what}`,
  }
}
