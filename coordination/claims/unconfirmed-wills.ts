/**
 * The wills that this node has published, but that could still be lost with it (PROTOCOL 11.6).
 *
 * Invariant: a client's stored will is not deleted or overwritten while the client is listed here. A will leaves the list once its
 * publication is confirmed, or once it has a detached copy in the store.
 */
import type { ClientId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'

interface Unconfirmed {
  /** For each will, the function that stores its detached copy and, on success, removes it from this set. */
  readonly wills: Set<() => Promise<void>>
  readonly waiting: (() => void)[]
}

/** How long a claim waits for a confirmation before it pays for a detached copy. */
const DETACH_AFTER_MS = 250

export class UnconfirmedWills {
  readonly #clock: Clock
  readonly #byClient = new Map<ClientId, Unconfirmed>()
  #copyCount = 0
  #onDrained: (() => void) | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  has(clientId: ClientId): boolean {
    return this.#byClient.has(clientId)
  }

  add(clientId: ClientId, confirmed: Promise<unknown>, detach: () => Promise<boolean>): void {
    const entry: Unconfirmed = this.#byClient.get(clientId) ?? { wills: new Set(), waiting: [] }
    this.#byClient.set(clientId, entry)
    const remove = (): void => {
      if (!entry.wills.delete(will) || entry.wills.size > 0) return
      this.#byClient.delete(clientId)
      for (const action of entry.waiting) action()
      if (this.#isDrained) this.#onDrained?.()
    }
    const will = async (): Promise<void> => {
      if (await detach()) remove()
    }
    entry.wills.add(will)
    void confirmed.then(remove)
  }

  /** Runs `action` as soon as the client is not listed, which may be at once. Actions run in the order of the calls. */
  after(clientId: ClientId, action: () => void): void {
    const entry = this.#byClient.get(clientId)
    if (entry === undefined) action()
    else entry.waiting.push(action)
  }

  /** Like `after`, but detaches the wills after `waitMs`. Calls `done` once: with false if the client is still listed after that attempt. */
  secure(clientId: ClientId, done: (isSecured: boolean) => void, waitMs = DETACH_AFTER_MS): void {
    const entry = this.#byClient.get(clientId)
    if (entry === undefined) return done(true)
    const onSecured = (): void => {
      timer.cancel()
      done(true)
    }
    const timer = this.#clock.schedule(waitMs, () => {
      void Promise.all(Array.from(entry.wills, detach => detach())).then(() => {
        if (entry.wills.size === 0) return
        entry.waiting.splice(entry.waiting.indexOf(onSecured), 1)
        done(false)
      })
    })
    entry.waiting.push(onSecured)
  }

  /** Makes `drained` wait for the deletion of a detached copy. */
  addCopy(deleted: Promise<void>): void {
    this.#copyCount++
    void deleted.then(() => {
      this.#copyCount--
      if (this.#isDrained) this.#onDrained?.()
    })
  }

  /** Resolves when no will is listed or has a detached copy, or after `timeoutMs`. Returns undefined if there is none. Call it only once. */
  drained(timeoutMs: number): Promise<void> | undefined {
    if (this.#isDrained) return undefined
    return new Promise(resolve => {
      const timer = this.#clock.schedule(timeoutMs, resolve)
      this.#onDrained = () => {
        timer.cancel()
        resolve()
      }
    })
  }

  get #isDrained(): boolean {
    return this.#byClient.size === 0 && this.#copyCount === 0
  }
}
