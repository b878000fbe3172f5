import { Backoff } from '../../core/backoff.ts'
import { errorMessage } from '../../core/errors.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { WebhookMember } from '../../core/ports/webhooks.ts'
import { retryAfterOf } from '../http/retry-after.ts'
import { signatureHeaders, signingKey } from './signature.ts'
import { jsonOf, type Batch } from './stored-events.ts'
import type { WebhookCaller } from './webhook-caller.ts'

export type Caller = Pick<WebhookCaller, 'post' | 'trust' | 'close'>

interface ReceiverOptions {
  readonly name: string
  readonly secret: string
  readonly cluster: string
}

/** `failed`: the same request should be sent again. A number is the HTTP status with which the receiver has rejected it. */
export type Outcome = 'accepted' | 'failed' | number

/** The destination of a backlog. `WebhookReceiver` documents the members. */
export interface Receiver extends Pick<WebhookReceiver, 'failures' | 'isFailing' | 'delayMs' | 'close'> {
  readonly caller?: Caller
  post(batch: Batch, member: WebhookMember): Promise<Outcome>
}

const RETRY_FIRST_MS = 1000
const RETRY_MAX_MS = 60_000
/** A mistaken Retry-After must not stop a webhook for days. */
const RETRY_AFTER_MS_MAX = 3_600_000
export const TOO_LARGE = 413
/** Statuses after which sending the same request again is pointless. */
const REJECTED: readonly number[] = [400, TOO_LARGE, 422]

/** The HTTP server of one webhook: signs its requests, and tracks its failures. */
export class WebhookReceiver {
  /** Requests that failed or were rejected. */
  failures = 0
  readonly caller: Caller
  readonly #options: ReceiverOptions
  readonly #ports: BasePorts
  readonly #key: Buffer
  readonly #backoff: Backoff
  /** Set while the last request has failed. */
  #retryAtMs: number | undefined
  #isClosed = false

  constructor(options: ReceiverOptions, caller: Caller, ports: BasePorts) {
    this.caller = caller
    this.#options = options
    this.#ports = ports
    this.#key = signingKey(options.secret)
    this.#backoff = new Backoff(ports.clock, ports.random, RETRY_FIRST_MS, RETRY_MAX_MS)
  }

  get isFailing(): boolean {
    return this.#retryAtMs !== undefined
  }

  /** The time until the next request may be sent. */
  get delayMs(): number {
    return Math.max(0, (this.#retryAtMs ?? -Infinity) - this.#ports.clock.now())
  }

  async post({ id, events }: Batch): Promise<Outcome> {
    const { clock, logger } = this.#ports
    const { cluster, name: webhook } = this.#options
    const body = Buffer.from(`{"cluster":${JSON.stringify(cluster)},"events":[${events.map(jsonOf).join()}]}`)
    const headers = signatureHeaders(this.#key, id, clock.wallNow(), body)
    const response = await this.caller.post(body, headers).catch(errorMessage)
    if (this.#isClosed) return 'failed'
    if (typeof response === 'string') return this.#fail(response)
    const { status } = response
    const isAccepted = status >= 200 && status < 300
    if (!isAccepted && !REJECTED.includes(status))
      return this.#fail(`answered with HTTP ${status}`, retryAfterOf(response.headers, clock.wallNow()))
    if (this.isFailing) logger.info('webhook receiver has recovered', { event: 'webhook.recovered', webhook })
    this.#retryAtMs = undefined
    this.#backoff.reset()
    if (isAccepted) return 'accepted'
    this.failures++
    return status
  }

  /** Aborts the request in flight. */
  close(): void {
    this.#isClosed = true
    this.caller.close()
  }

  #fail(error: string, retryAfterMs = 0): 'failed' {
    const { clock, logger } = this.#ports
    if (!this.isFailing)
      logger.warn('webhook request failed; events wait on disk and are retried', {
        event: 'webhook.request-failed',
        webhook: this.#options.name,
        error,
      })
    this.failures++
    this.#retryAtMs = clock.now() + Math.max(this.#backoff.next(), Math.min(retryAfterMs, RETRY_AFTER_MS_MAX))
    return 'failed'
  }
}
