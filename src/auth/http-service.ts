/**
 * One endpoint of the service under `auth.http`.
 *
 * Requests wait here for a free connection, so that `timeoutMs` measures the service and not a reconnect storm. After repeated failures, a
 * circuit breaker sends only probe requests, and the others fail without delay.
 */
import { addressOf } from '../../core/address-of.ts'
import { errorMessage } from '../../core/errors.ts'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { HttpCaller, type HttpCallerOptions, type HttpResponse } from './http-caller.ts'
import type { HttpRequest } from './http-request-template.ts'
import { LoginQueue } from './login-queue.ts'

const FAILURES_MAX = 5
const PROBE_INTERVAL_MS = 5_000
const WAITING_MAX = 100_000
/** Statuses of a rate-limiting, overloaded or failed service. They count towards opening the circuit breaker, as request errors do. */
const UNAVAILABLE_STATUSES: readonly number[] = [429, 502, 503, 504]

export type HttpFormat = 'emqx' | 'go-auth-status' | 'go-auth-json'

export interface ServicePorts {
  readonly clock: Clock
  readonly logger: Logger
}

interface ServiceOptions extends HttpCallerOptions {
  readonly purpose: 'authentication' | 'authorization'
  readonly format: HttpFormat
  readonly connectionsMax: number
}

interface WaitingClient {
  readonly remote: string
  readonly isAbandoned: boolean
}

/** `ignore` means that the service has no decision. `fields` is the JSON body in EMQX's format. */
type ServiceDecision =
  | { readonly result: 'allow' | 'deny' | 'ignore'; readonly fields?: Readonly<Record<string, unknown>> }
  | { readonly result: 'failed'; readonly fault: string }

export class HttpService {
  readonly format: HttpFormat
  readonly #purpose: ServiceOptions['purpose']
  readonly #caller: HttpCaller
  readonly #queue: LoginQueue
  readonly #clock: Clock
  readonly #log: ThrottledLog
  #consecutiveFailures = 0
  #retryAtMs = 0

  constructor(options: ServiceOptions, { clock, logger }: ServicePorts) {
    this.format = options.format
    this.#purpose = options.purpose
    this.#caller = new HttpCaller(options, clock)
    this.#queue = new LoginQueue(options.connectionsMax, WAITING_MAX)
    this.#clock = clock
    this.#log = new ThrottledLog(clock, (fault, count) => {
      logger.warn(`requests to the ${options.purpose} service failed`, {
        event: 'auth.service-failed',
        url: this.#caller.name,
        fault,
        count,
      })
    })
  }

  /** Never rejects. Never resolves if the client has left when its turn comes. */
  ask(request: HttpRequest, client: WaitingClient): Promise<ServiceDecision> {
    return new Promise(resolve => {
      const isQueued = this.#queue.add(addressOf(client.remote), {
        get isAbandoned() {
          return client.isAbandoned
        },
        run: () => this.#send(request).then(resolve),
      })
      if (!isQueued) resolve(this.failure(`is too slow: ${WAITING_MAX} requests are waiting`))
    })
  }

  /** Logs a failure, and returns it with a `fault` that names the service. */
  failure(fault: string): ServiceDecision & { readonly result: 'failed' } {
    this.#log.note(fault)
    return { result: 'failed', fault: `the ${this.#purpose} service ${this.#caller.name} ${fault}` }
  }

  async #send(request: HttpRequest): Promise<ServiceDecision> {
    if (!this.#maySend()) return this.failure('is skipped after repeated failures (circuit breaker open)')
    const { format } = this
    let response: HttpResponse
    try {
      response = await this.#caller.fetchJson(request, status =>
        format === 'emqx' ? status === 200 : format === 'go-auth-json' && status < 300,
      )
      if (UNAVAILABLE_STATUSES.includes(response.status)) throw new Error(`answered HTTP ${response.status}`)
    } catch (error) {
      if (++this.#consecutiveFailures === FAILURES_MAX)
        this.#retryAtMs = this.#clock.now() + PROBE_INTERVAL_MS
      return this.failure(errorMessage(error))
    }
    // An error from here on may be specific to this client, so it must not open the circuit breaker for the others.
    this.#consecutiveFailures = 0
    if (response.status >= 500) return this.failure(`answered HTTP ${response.status}`)
    return format === 'emqx' ? this.#readEmqx(response) : this.#readGoAuth(response)
  }

  #readEmqx({ status, json }: HttpResponse): ServiceDecision {
    if (status === 204) return { result: 'allow' }
    if (status >= 400) this.#log.note(`answered HTTP ${status}`)
    if (status !== 200) return { result: 'ignore' }
    const fields = (json ?? {}) as Readonly<Record<string, unknown>>
    const { result } = fields
    return result === 'allow' || result === 'deny' || result === 'ignore'
      ? { result, fields }
      : this.failure('answered JSON without a result of allow, deny or ignore; check auth.http.format')
  }

  /** mosquitto-go-auth asks its next backend after any refusal, so a refusal is `ignore`. */
  #readGoAuth({ status, json }: HttpResponse): ServiceDecision {
    // 401 and 403 are the usual refusals. Other statuses may mean a wrong URL or body.
    if (status >= 400 && status !== 401 && status !== 403) this.#log.note(`answered HTTP ${status}`)
    if (status >= 400) return { result: 'ignore' }
    if (this.format === 'go-auth-status') return { result: 'allow' }
    // Go matches JSON field names in any case, and services use both `ok` and `Ok`.
    const ok: unknown = Object.entries(json ?? {}).findLast(([name]) => name.toLowerCase() === 'ok')?.[1]
    return { result: ok === true ? 'allow' : 'ignore' }
  }

  /** True if a request may be sent. While the circuit breaker is open, allows one probe request per `PROBE_INTERVAL_MS`. */
  #maySend(): boolean {
    if (this.#consecutiveFailures < FAILURES_MAX) return true
    const nowMs = this.#clock.now()
    if (nowMs < this.#retryAtMs) return false
    this.#retryAtMs = nowMs + PROBE_INTERVAL_MS
    return true
  }
}
