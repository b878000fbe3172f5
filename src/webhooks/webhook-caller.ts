import { HttpCaller } from '../auth/http-caller.ts'
import type { Clock } from '../../core/ports/clock.ts'

const TIMEOUT_MS = 10_000

/** The HTTP client of one webhook, whose trusted CA can change. It makes one request at a time. */
export class WebhookCaller {
  readonly #url: string
  readonly #clock: Clock
  #ca: string | undefined
  #current: HttpCaller
  /** The client of the request in flight, if any. */
  #busy: HttpCaller | undefined
  #isClosed = false

  constructor(url: string, clock: Clock) {
    this.#url = url
    this.#clock = clock
    this.#current = new HttpCaller({ url, timeoutMs: TIMEOUT_MS }, clock)
  }

  /** Later requests trust `ca` (PEM) and use new connections. A request in flight completes, so that its events are not sent twice. */
  trust(ca: string | undefined): void {
    if (ca === this.#ca || this.#isClosed) return
    this.#ca = ca
    if (this.#current !== this.#busy) this.#current.close()
    this.#current = new HttpCaller({ url: this.#url, timeoutMs: TIMEOUT_MS, ca }, this.#clock)
  }

  async post(...request: Parameters<HttpCaller['post']>): ReturnType<HttpCaller['post']> {
    const caller = (this.#busy = this.#current)
    try {
      return await caller.post(...request)
    } finally {
      this.#busy = undefined
      if (caller !== this.#current) caller.close()
    }
  }

  close(): void {
    this.#isClosed = true
    this.#busy?.close()
    this.#current.close()
  }
}
