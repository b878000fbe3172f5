import { limits } from '../../core/limits.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { WebhookBacklog } from './webhook-backlog.ts'
import { TOO_LARGE } from './webhook-receiver.ts'

/** How long a batch size that was lowered after HTTP 413 stays in force. */
const LOWERED_LIMIT_MS = 600_000
/** From this backlog on, a batch with an invalid event is rejected whole, so that a flood of them cannot slow the webhook down for good. */
const BISECTED_BACKLOG_BYTES_MAX = 4 * 1024 * 1024

/** Lowers a webhook's batch size after a rejection, to fit the receiver's limit or to find the events at fault. */
export class BatchSize {
  readonly #backlog: Pick<WebhookBacklog, 'bytes' | 'split'>
  readonly #clock: Pick<Clock, 'now'>
  #receiverLimit = { bytes: 0, untilMs: -Infinity }
  /** Halves with each invalid batch, and doubles with each accepted one. */
  #bisectedBytes = Infinity

  constructor(backlog: Pick<WebhookBacklog, 'bytes' | 'split'>, clock: Pick<Clock, 'now'>) {
    this.#backlog = backlog
    this.#clock = clock
  }

  get bytesMax(): number {
    const { bytes, untilMs } = this.#receiverLimit
    const bytesMax = this.#clock.now() < untilMs ? bytes : limits.webhookBatchBytesMax
    return this.#mayBisect ? Math.min(bytesMax, this.#bisectedBytes) : bytesMax
  }

  accepted(): void {
    this.#bisectedBytes *= 2
  }

  /** Splits the current batch, which the receiver has rejected with `status`. Returns false if it must be dead-lettered whole. */
  split(status: number): boolean {
    if (status === TOO_LARGE)
      this.#receiverLimit = { bytes: this.#backlog.split(), untilMs: this.#clock.now() + LOWERED_LIMIT_MS }
    else if (this.#mayBisect) this.#bisectedBytes = this.#backlog.split()
    else return false
    return true
  }

  get #mayBisect(): boolean {
    return this.#backlog.bytes < BISECTED_BACKLOG_BYTES_MAX
  }
}
