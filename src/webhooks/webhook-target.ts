import type { BasePorts } from '../../core/ports/base-ports.ts'
import { within } from '../../core/promises.ts'
import { Backoff } from '../../core/backoff.ts'
import { batches } from '../../core/collections/batches.ts'
import { errorMessage } from '../../core/errors.ts'
import { limits } from '../../core/limits.ts'
import { signatureHeaders, signingKey } from './signature.ts'
import type { WebhookCaller } from './webhook-caller.ts'

/** An event in the send queue. It is serialized only when it is sent. */
export interface QueuedEvent {
  /** Approximate size in memory. */
  readonly bytes: number
  toJSON(): object
}

/** Events that a receiver has not accepted and that will not be sent again. */
export interface Loss {
  readonly count: number
  /** True after a crash, when the exact count is unknown. The count may then be 0. */
  readonly isEstimate: boolean
}

interface TargetOptions {
  readonly name: string
  readonly secret: string
  readonly cluster: string
  /** Creates the `events.dropped` event that reports a loss. */
  readonly lossEvent: (loss: Loss) => QueuedEvent
}

interface TargetPorts extends BasePorts {
  readonly caller: Pick<WebhookCaller, 'post' | 'close'>
}

/** `loss` is set if the event is a loss report. */
type Entry = { readonly event: QueuedEvent; readonly loss?: Loss }

/** An idle sender waits this long after the first event, so that later events can share its request. Shutdown ends the wait. */
const BATCH_DELAY_MS = 200
const RETRY_FIRST_MS = 1000
const RETRY_MAX_MS = 60_000
/** Time allowed for flushing the queue at shutdown. */
const CLOSE_MS = 3000
/** How long a batch size that was lowered after HTTP 413 stays in force. */
const LOWERED_LIMIT_MS = 600_000
const TOO_LARGE = 413
/** Statuses after which sending the same request again is pointless. */
const REJECTED: readonly number[] = [400, TOO_LARGE, 422]
const NO_LOSS: Loss = { count: 0, isEstimate: false }

/**
 * Delivers events to one receiver: in order, in batches, one request at a time, with retries. The queue is bounded in count and bytes.
 *
 * Invariant: every event is acknowledged by the receiver, or is counted in `undelivered` until the receiver has acknowledged a loss
 * report that covers it.
 */
export class WebhookTarget {
  readonly name: string
  readonly stats = { sent: 0, dropped: 0, failures: 0 }
  readonly #options: TargetOptions
  readonly #ports: TargetPorts
  readonly #key: Buffer
  readonly #backoff: Backoff
  #queue: Entry[] = []
  #queuedBytes = 0
  #inFlight: readonly Entry[] = []
  /** Events dropped because the queue was full. They are reported at the tail of the queue. */
  #overflow = 0
  /** Lost events to report before the next batch: rejected by the receiver, or left by the previous process. */
  #unreported = NO_LOSS
  #isOverflowLogged = false
  #loweredLimit = { bytes: 0, untilMs: -Infinity }
  #sending: Promise<void> | undefined
  #isFailing = false
  #state: 'open' | 'closing' | 'closed' = 'open'
  #wake = (): void => {}

  constructor(options: TargetOptions, ports: TargetPorts) {
    this.name = options.name
    this.#options = options
    this.#ports = ports
    this.#key = signingKey(options.secret)
    this.#backoff = new Backoff(ports.clock, ports.random, RETRY_FIRST_MS, RETRY_MAX_MS)
  }

  get queuedCount(): number {
    return this.#queue.length
  }

  /** The loss that the receiver would not know about if the process ended now. */
  get undelivered(): Loss {
    const overflow = { count: this.#overflow, isEstimate: false }
    return lossOf([...this.#inFlight, ...this.#queue], sum(this.#unreported, overflow))
  }

  /** Queues an event. If the queue is full, `make` is not called and the event is dropped. */
  offer(make: () => QueuedEvent): void {
    if (this.#queue.length < limits.webhookEventsMax && this.#queuedBytes < limits.webhookBytesMax) {
      this.#enqueue({ event: make() })
      this.#start()
      return
    }
    if (!this.#isOverflowLogged)
      this.#ports.logger.warn('webhook queue is full; new events are dropped until the receiver catches up', {
        event: 'webhook.queue-full',
        webhook: this.name,
      })
    this.#isOverflowLogged = true
    this.#overflow++
    this.stats.dropped++
  }

  /** Reports a loss from before this process started, ahead of all other events. */
  reportLoss(loss: Loss): void {
    this.#unreported = sum(this.#unreported, loss)
    if (isLoss(loss)) this.#start()
  }

  /** Flushes the queue for at most `CLOSE_MS`, or until a request would need a retry, and logs how many events were not delivered. */
  async close(): Promise<void> {
    if (this.#state !== 'open') return
    this.#state = 'closing'
    this.#wake()
    await within(this.#ports.clock, CLOSE_MS, this.#sending ?? Promise.resolve())
    this.#state = 'closed'
    this.#ports.caller.close()
    this.stats.dropped += eventCount([...this.#inFlight, ...this.#queue])
    const { count } = this.undelivered
    if (count > 0)
      this.#ports.logger.warn(
        'webhook events were not delivered before shutdown and are lost; events.dropped reports them after the next start',
        { event: 'webhook.lost-at-shutdown', webhook: this.name, dropped: count },
      )
  }

  #start(): void {
    this.#sending ??= this.#sendAll().then(() => {
      this.#sending = undefined
      if (this.#queue.length > 0 && this.#state === 'open') this.#start()
    })
  }

  async #sendAll(): Promise<void> {
    await this.#pause(BATCH_DELAY_MS)
    for (;;) {
      if (isLoss(this.#unreported)) {
        // This loss report is sent alone, so that a receiver that rejects it does not reject other events with it.
        const loss = this.#unreported
        this.#unreported = NO_LOSS
        if (!(await this.#send([this.#report(loss)]))) return
      }
      if (this.#queue.length === 0) break
      if (!(await this.#send(this.#takeBatch()))) return
    }
    this.#isOverflowLogged = false
  }

  #takeBatch(): readonly Entry[] {
    const { bytes: lowered, untilMs } = this.#loweredLimit
    const bytesMax = this.#ports.clock.now() < untilMs ? lowered : limits.webhookBatchBytesMax
    const [batch = []] = batches(
      this.#queue,
      limits.webhookBatchEventsMax,
      bytesMax,
      ({ event }) => event.bytes,
    )
    for (const { event } of this.#queue.splice(0, batch.length)) this.#queuedBytes -= event.bytes
    if (this.#overflow > 0) this.#enqueue(this.#report({ count: this.#overflow, isEstimate: false }))
    this.#overflow = 0
    return batch
  }

  #report(loss: Loss): Entry {
    return { event: this.#options.lossEvent(loss), loss }
  }

  #enqueue(entry: Entry): void {
    this.#queue.push(entry)
    this.#queuedBytes += entry.event.bytes
  }

  /** Delivers, splits or drops one batch. Returns false if shutdown interrupted it; the batch then stays in `#inFlight`. */
  async #send(batch: readonly Entry[]): Promise<boolean> {
    const { clock, logger } = this.#ports
    this.#inFlight = batch
    const status = await this.#post(batch)
    if (status === undefined || this.#state === 'closed') return false
    this.#inFlight = []
    if (!REJECTED.includes(status)) {
      this.stats.sent += batch.length
    } else if (status === TOO_LARGE && batch.length > 1) {
      const bytes = batch.reduce((total, { event }) => total + event.bytes, 0)
      this.#loweredLimit = { bytes: bytes / 2, untilMs: clock.now() + LOWERED_LIMIT_MS }
      this.#queue.unshift(...batch)
      this.#queuedBytes += bytes
    } else {
      this.#unreported = lossOf(batch, this.#unreported)
      const dropped = eventCount(batch)
      this.stats.dropped += dropped
      if (dropped > 0)
        logger.warn('webhook receiver rejected events; they are dropped', {
          event: 'webhook.rejected',
          webhook: this.name,
          error: `answered with HTTP ${status}`,
          dropped,
        })
    }
    return true
  }

  /** Retries until the receiver accepts or rejects the batch, and returns that status. Returns undefined if shutdown ends the attempts. */
  async #post(batch: readonly Entry[]): Promise<number | undefined> {
    const { clock, random, logger, caller } = this.#ports
    const { cluster, name: webhook } = this.#options
    const id = `msg_${Buffer.from(random.bytes(16)).toString('hex')}`
    const body = Buffer.from(JSON.stringify({ cluster, events: batch.map(({ event }) => event) }))
    for (;;) {
      const headers = signatureHeaders(this.#key, id, clock.wallNow(), body)
      const outcome = await caller.post(body, headers).catch(errorMessage)
      if (this.#state === 'closed') return undefined // `close` aborted the request and has counted its events as lost
      const isAccepted = typeof outcome === 'number' && outcome >= 200 && outcome < 300
      if (!isAccepted) this.stats.failures++
      if (typeof outcome === 'number' && (isAccepted || REJECTED.includes(outcome))) {
        this.#backoff.reset()
        if (this.#isFailing)
          logger.info('webhook receiver has recovered', { event: 'webhook.recovered', webhook })
        this.#isFailing = false
        return outcome
      }
      if (!this.#isFailing)
        logger.warn('webhook request failed; events are queued and retried', {
          event: 'webhook.request-failed',
          webhook,
          error: typeof outcome === 'number' ? `answered with HTTP ${outcome}` : outcome,
        })
      this.#isFailing = true
      if (this.#state !== 'open') return undefined
      await this.#pause(this.#backoff.next())
    }
  }

  /** Waits for `ms`. Shutdown ends or skips the wait. */
  async #pause(ms: number): Promise<void> {
    if (this.#state !== 'open') return
    await within(this.#ports.clock, ms, new Promise<void>(resolve => (this.#wake = resolve)))
  }
}

export function isLoss({ count, isEstimate }: Loss): boolean {
  return count > 0 || isEstimate
}

function sum(a: Loss, b: Loss): Loss {
  return { count: a.count + b.count, isEstimate: a.isEstimate || b.isEstimate }
}

/** Returns `before` plus the loss of `entries`. An `events.dropped` entry counts as the events that it reports. */
function lossOf(entries: readonly Entry[], before: Loss): Loss {
  let loss = sum(before, { count: eventCount(entries), isEstimate: false })
  for (const entry of entries) if (entry.loss !== undefined) loss = sum(loss, entry.loss)
  return loss
}

/** Counts the entries that are not loss reports. */
function eventCount(entries: readonly Entry[]): number {
  return entries.filter(({ loss }) => loss === undefined).length
}
