/**
 * Authentication by an HTTP service. Responses are not cached, and have the format that EMQX documents:
 * `{"result": "allow" | "deny" | "ignore", "is_superuser", "acl", "expire_at", "client_attrs"}`.
 *
 * After repeated failures, a circuit breaker sends only probe requests; for all other clients, `onFailure` applies without delay.
 */
import { addressOf } from '../../core/address-of.ts'
import { errorMessage } from '../../core/errors.ts'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { AccessClient, CredentialSource, Credentials, Verdict } from '../../core/ports/access-policy.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { grantOf } from './client-grant.ts'
import { HttpCaller, readCaFile, type HttpResponse } from './http-caller.ts'
import { fillRequest, type RequestTemplate } from './http-request-template.ts'

const FAILURES_MAX = 5
const PAUSE_MS = 5_000
/** Statuses of a rate-limiting, overloaded or failed service. They count towards opening the circuit breaker, as request errors do. */
const UNAVAILABLE: readonly number[] = [429, 502, 503, 504]

interface HttpOptions extends RequestTemplate {
  /** The action if the request fails or is skipped, the status is 3xx, 429 or 5xx, or a 200 response has no valid `result`. */
  readonly onFailure: 'deny' | 'ignore' | 'allow'
}

interface HttpSettings extends Omit<HttpOptions, 'url'> {
  readonly url?: string | undefined
  readonly timeoutMs: number
}

/** Returns undefined if no service is configured. Rejects with AUTH_FILE_INVALID. */
export async function loadHttpCredentials(
  { http, caFile }: { readonly http: HttpSettings; readonly caFile?: string | undefined },
  ports: { readonly clock: Clock; readonly logger: Logger },
): Promise<HttpCredentials | undefined> {
  const { url, timeoutMs } = http
  if (url === undefined) return undefined
  const caller = new HttpCaller({ url, timeoutMs, ca: await readCaFile(caFile) }, ports.clock)
  return new HttpCredentials({ ...http, url }, caller, ports)
}

export class HttpCredentials implements CredentialSource {
  readonly #options: HttpOptions
  readonly #caller: HttpCaller
  readonly #clock: Clock
  readonly #log: ThrottledLog
  #consecutiveFailures = 0
  #retryAtMs = 0

  constructor(
    options: HttpOptions,
    caller: HttpCaller,
    { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
  ) {
    this.#options = options
    this.#caller = caller
    this.#clock = clock
    this.#log = new ThrottledLog(clock, (fault, count) => {
      logger.warn('requests to the authentication service failed', {
        event: 'auth.service-failed',
        url: caller.name,
        fault,
        count,
      })
    })
  }

  check(credentials: Credentials, done: (verdict: Verdict) => void): void {
    void this.#authenticate(credentials).then(done)
  }

  async #authenticate({ clientId, username, password, remote }: Credentials): Promise<Verdict> {
    const request = fillRequest(this.#options, {
      clientid: clientId,
      username,
      password: password && Buffer.from(password).toString(),
      peerhost: addressOf(remote),
    })
    if (typeof request === 'string') return denied(request)
    if (!this.#maySend())
      return this.#failed(username, 'is skipped after repeated failures (circuit breaker open)')
    let answer: HttpResponse
    try {
      answer = await this.#caller.fetchJson(request)
      if (UNAVAILABLE.includes(answer.status)) throw new Error(`answered HTTP ${answer.status}`)
    } catch (error) {
      if (++this.#consecutiveFailures === FAILURES_MAX) this.#retryAtMs = this.#clock.now() + PAUSE_MS
      return this.#failed(username, errorMessage(error))
    }
    // An error from here on may be specific to this client, so it must not open the circuit breaker for the others.
    this.#consecutiveFailures = 0
    return this.#verdictOf(answer, { clientId, username })
  }

  #verdictOf({ status, json }: HttpResponse, client: AccessClient): Verdict {
    if (status === 204) return { type: 'allowed', username: client.username }
    if (status >= 500) return this.#failed(client.username, `answered HTTP ${status}`)
    if (status >= 400) this.#log.note(`answered HTTP ${status}`)
    if (status !== 200) return { type: 'unknown' }
    const body = (json ?? {}) as Readonly<Record<string, unknown>>
    const { result, expire_at: expiresAt, is_superuser: isSuperuser, acl, client_attrs: attributes } = body
    if (result === 'deny') return denied('the authentication service denied the client')
    if (result === 'ignore') return { type: 'unknown' }
    if (result !== 'allow')
      return this.#failed(client.username, 'answered JSON without a result of allow, deny or ignore')
    try {
      const grant = grantOf({ expiresAt, isSuperuser, acl, attributes }, client)
      if ((grant.expiresAtMs ?? Infinity) <= this.#clock.wallNow())
        return denied('the authentication service sent an expire_at in the past')
      return { type: 'allowed', username: client.username, grant }
    } catch (error) {
      // `onFailure` does not apply: `allow` would admit the client without the restrictions that the service meant to impose.
      const fault = `sent an invalid response: ${errorMessage(error)}`
      this.#log.note(fault)
      return this.#busy(fault)
    }
  }

  /** True if a request may be sent. While the circuit breaker is open, allows one probe request per `PAUSE_MS`. */
  #maySend(): boolean {
    if (this.#consecutiveFailures < FAILURES_MAX) return true
    const nowMs = this.#clock.now()
    if (nowMs < this.#retryAtMs) return false
    this.#retryAtMs = nowMs + PAUSE_MS
    return true
  }

  #failed(username: string | undefined, fault: string): Verdict {
    this.#log.note(fault)
    const { onFailure } = this.#options
    if (onFailure === 'allow') return { type: 'allowed', username }
    return onFailure === 'ignore' ? { type: 'unknown' } : this.#busy(fault)
  }

  #busy(fault: string): Verdict {
    return {
      type: 'refused',
      reasonCode: 0x89,
      detail: `the authentication service ${this.#caller.name} ${fault}`,
    }
  }
}

function denied(detail: string): Verdict {
  return { type: 'refused', reasonCode: 0x87, detail }
}
