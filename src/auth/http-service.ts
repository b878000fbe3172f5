/**
 * One endpoint of the service under `auth.http`.
 *
 * Requests wait here for a free connection, so that `timeoutMs` measures the service and not a reconnect storm. Requests that
 * the circuit breaker skips fail without delay.
 */
import { errorMessage } from '../../core/errors.ts'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import { CircuitBreaker, type BreakerClient } from './circuit-breaker.ts'
import { HttpCaller, InvalidResponse, type HttpResponse } from './http-caller.ts'
import type { HttpRequest } from './http-request-template.ts'
import { LoginQueue, type WaitingClient } from './login-queue.ts'

const WAITING_MAX = 100_000
/** Statuses of a rate-limiting, overloaded or failed service. They count towards opening the circuit breaker, as request errors do. */
const UNAVAILABLE_STATUSES: readonly number[] = [429, 502, 503, 504]
/** Statuses with which a server or proxy asks for the request to be repeated. Proxies use 499 for a cancelled request. */
const TRY_AGAIN_STATUSES: readonly number[] = [408, 421, 425, 449, 499]
/** Authorization has more, because a device that reconnects also needs decisions on its will, subscriptions and first messages. */
const CONNECTIONS_MAX = { authentication: 64, authorization: 256 }

/** The keys of `auth.http` that both endpoints share. */
export interface ServiceSettings {
  readonly format: 'emqx' | 'go-auth-status' | 'go-auth-json'
  readonly timeoutMs: number
}

interface ServiceOptions extends ServiceSettings {
  readonly purpose: keyof typeof CONNECTIONS_MAX
  readonly url: string
  readonly ca: string | undefined
}

/** `ignore` means that the service has no decision. `fields` is the JSON body in EMQX's format. */
type ServiceDecision =
  | { readonly result: 'allow' | 'deny' | 'ignore'; readonly fields?: Readonly<Record<string, unknown>> }
  | { readonly result: 'failed'; readonly fault: string }

export class HttpService {
  readonly format: ServiceSettings['format']
  readonly #purpose: ServiceOptions['purpose']
  readonly #caller: HttpCaller
  readonly #queue: LoginQueue
  readonly #breaker: CircuitBreaker
  readonly #log: ThrottledLog

  constructor(options: ServiceOptions, { clock, logger }: ClockAndLogger) {
    this.format = options.format
    this.#purpose = options.purpose
    const connectionsMax = CONNECTIONS_MAX[options.purpose]
    this.#caller = new HttpCaller({ ...options, connectionsMax }, clock)
    this.#queue = new LoginQueue(connectionsMax, WAITING_MAX)
    this.#breaker = new CircuitBreaker(clock)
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
  ask(request: HttpRequest, client: BreakerClient & WaitingClient): Promise<ServiceDecision> {
    return new Promise(resolve => {
      const isQueued = this.#queue.add(client, () => this.#send(request, client).then(resolve))
      if (!isQueued) resolve(this.failure(`is too slow: ${WAITING_MAX} requests are waiting`))
    })
  }

  /** Logs a failure, and returns it with a `fault` that names the service. */
  failure(fault: string): ServiceDecision & { readonly result: 'failed' } {
    this.#log.note(fault)
    return { result: 'failed', fault: `the ${this.#purpose} service ${this.#caller.name} ${fault}` }
  }

  async #send(request: HttpRequest, client: BreakerClient): Promise<ServiceDecision> {
    if (!this.#breaker.admit(client))
      return this.failure('is skipped after repeated failures (circuit breaker open)')
    const { format } = this
    let response: HttpResponse
    try {
      response = await this.#caller.fetchJson(request, status =>
        format === 'emqx' ? status === 200 : format === 'go-auth-json' && status < 300,
      )
      if (this.#isUnavailable(response)) throw new Error(`answered HTTP ${response.status}`)
    } catch (error) {
      if (error instanceof InvalidResponse) this.#breaker.noteResponse(client)
      else this.#breaker.noteFailure(client)
      return this.failure(errorMessage(error))
    }
    this.#breaker.noteResponse(client)
    if (response.status >= 500) return this.failure(`answered HTTP ${response.status}`)
    return format === 'emqx' ? this.#readEmqx(response) : this.#readGoAuth(response)
  }

  #isUnavailable({ status, headers }: HttpResponse): boolean {
    if (UNAVAILABLE_STATUSES.includes(status)) return true
    // At login, other 4xx responses go to the next source. As failures, they would admit the client under `onFailure: allow`.
    if (this.#purpose === 'authentication') return false
    return TRY_AGAIN_STATUSES.includes(status) || (status >= 400 && headers['retry-after'] !== undefined)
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
}
