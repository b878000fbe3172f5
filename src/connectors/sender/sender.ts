/**
 * Sends the messages of one partition to its destination, and keeps a connection to it open.
 *
 * The sender settles a message only when the destination has accepted or permanently rejected it, `SendWindow` has isolated it as a poison
 * message, or `discards` applies. `SendWindow` decides what to send next and how to react to a failure; the sender has the connection and
 * the timers. Results of a closed connection are ignored.
 */
import { Backoff } from '../../../core/backoff.ts'
import { errorMessage } from '../../../core/errors.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import { oncePerTurn } from '../../../core/once-per-turn.ts'
import type { BasePorts } from '../../../core/ports/base-ports.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type {
  ConnectorMessage,
  Destination,
  DestinationEvents,
  SenderStatus,
  SendResult,
  SendFailure,
} from '../../../core/ports/connectors.ts'
import type { Delivery } from '../../../core/ports/queues.ts'
import { RateLimit } from '../../../core/rate-limit.ts'
import { startStallTimer, type Progress } from '../../../core/stall-timer.ts'
import { isPerMessage, SendWindow, type Batch } from './send-window.ts'

const BACKOFF_MS_MIN = 100
const BACKOFF_MS_MAX = 10_000
/** Limit on `retryAfterMs`, so that a wrong date or unit does not stop a connector for days. */
const RETRY_AFTER_MS_MAX = 3_600_000
/** Interval for discarding expired messages, and for resuming after this node was suspended. */
const SWEEP_MS = 1000
/** The rate limit allows a burst of this many milliseconds' worth of messages. */
const BURST_MS = 100

export interface SenderPorts extends BasePorts {
  open(events: DestinationEvents): Promise<Destination>
  isOwner(): boolean
  messageOf(delivery: Delivery): ConnectorMessage
  /** Settles a message that must no longer be sent, such as an expired one, and returns true for it. */
  readonly discards: (delivery: Delivery) => boolean
  /** `rejection` is the last failure of a message that is not done. */
  settle(delivery: Delivery, rejection: SendFailure | undefined): void
  /** Asks the queue for messages. Settling a message does that too. */
  requestMore(): void
  /** Redacts secrets and escapes control characters in an error text, for logs and the admin API. */
  redact(text: string): string
}

export interface SenderOptions {
  readonly timeoutMs: number
  readonly publishesPerSecond: number | undefined
}

/** One connection to the destination, from the attempt to open it until it is closed. */
interface Connection {
  destination: Destination | undefined
  progress: Progress | undefined
  /** In the order in which they were sent. */
  readonly batches: Batch[]
  /** Times the opening, or else the first of `batches`. The later ones are queued behind it. */
  timeout: Timer | undefined
}

export class Sender {
  readonly #ports: SenderPorts
  readonly #options: SenderOptions
  readonly #window: SendWindow
  readonly #backoff: Backoff
  readonly #rate: RateLimit | undefined
  readonly #sweepTimer: Timer
  readonly #failureLog: ThrottledLog
  readonly #rejectionLog: ThrottledLog
  #connection: Connection | undefined
  /** Timer that resumes sending; set during a backoff and while waiting for the rate limit. */
  #pause: Timer | undefined
  /** Timer that resumes sending when a held message is due. */
  #wake: Timer | undefined
  /** True after a failure, until no batch is in flight: a resent message must not overtake one that may still fail. */
  #isRewinding = false
  /** Defers sending, so that the messages of one event loop turn share a batch. */
  readonly #schedule: () => void
  #isStopped = false
  #isFailureLogged = false
  #state: SenderStatus['state'] = 'connecting'
  #lastError: SenderStatus['lastError']
  #failures = 0

  constructor(ports: SenderPorts, options: SenderOptions) {
    const { clock, random, logger } = ports
    const { publishesPerSecond: rate } = options
    this.#ports = ports
    this.#schedule = oncePerTurn(ports.clock, () => this.#advance())
    this.#options = options
    const { discards } = ports
    const windowPorts = { clock, random, discards, settle: this.#settle, takeToken: this.#takeToken }
    this.#window = new SendWindow(windowPorts, options.timeoutMs)
    this.#backoff = new Backoff(clock, random, BACKOFF_MS_MIN, BACKOFF_MS_MAX)
    if (rate !== undefined) this.#rate = new RateLimit(clock, rate, 1 + (rate * BURST_MS) / 1000)
    this.#failureLog = new ThrottledLog(clock, (error, count) => {
      this.#isFailureLogged = true
      logger.warn('connector cannot send; its messages stay queued and are retried', {
        event: 'connector.failing',
        error,
        count,
      })
    })
    this.#rejectionLog = new ThrottledLog(clock, (error, count) =>
      logger.warn('the destination of a connector rejected messages permanently', {
        event: 'connector.rejected',
        error,
        count,
      }),
    )
    this.#sweepTimer = clock.repeat(SWEEP_MS, () => {
      this.#window.prune()
      this.#advance()
    })
    this.#schedule()
  }

  get hasRoom(): boolean {
    return this.#window.hasRoom(this.#connection?.destination?.limits.inflightMax)
  }

  add(delivery: Delivery): void {
    this.#window.add(delivery)
    this.#schedule()
  }

  /** See `SendWindow.tryOnce`. */
  tryOnce(delivery: Delivery): Promise<boolean> {
    this.#schedule()
    return this.#window.tryOnce(delivery)
  }

  status(): SenderStatus {
    const inflight = this.#window.inFlightCount
    return { state: this.#state, lastError: this.#lastError, failures: this.#failures, inflight }
  }

  /** Stops sending and closes the connection. Unsettled messages stay in the queue. */
  stop(): void {
    this.#isStopped = true
    this.#failureLog.flush()
    this.#rejectionLog.flush()
    this.#sweepTimer.cancel()
    this.#pause?.cancel()
    this.#wake?.cancel()
    this.#close()
  }

  #advance(): void {
    if (this.#window.inFlightCount === 0) this.#isRewinding = false
    if (this.#isStopped || this.#isRewinding || this.#pause !== undefined || !this.#ports.isOwner()) return
    const connection = this.#connection
    if (connection === undefined) return void this.#open()
    const { destination } = connection
    if (destination === undefined) return
    while (this.#connection === connection) {
      const batch = this.#window.nextBatch(destination.limits)
      if (batch === undefined) break
      void this.#send(connection, destination, batch)
    }
    if (this.#window.size === 0 && this.#connection === connection) this.#setHealthy()
    if (this.#window.heldCount > 0 && this.hasRoom) this.#ports.requestMore()
    const { wakeInMs } = this.#window
    this.#wake?.cancel()
    this.#wake =
      wakeInMs === Infinity ? undefined : this.#ports.clock.schedule(wakeInMs, () => this.#advance())
  }

  readonly #takeToken = (): boolean => {
    if (this.#rate?.take(1) !== false) return true
    if (this.#pause === undefined) this.#pauseFor(BURST_MS / 2)
    return false
  }

  async #open(): Promise<void> {
    const connection: Connection = {
      destination: undefined,
      progress: undefined,
      batches: [],
      timeout: undefined,
    }
    this.#connection = connection
    const startTimeout = (): void =>
      this.#startTimeout(connection, 'no connection', this.#options.timeoutMs, error =>
        this.#disconnect(connection, error),
      )
    startTimeout()
    try {
      const destination = await this.#ports.open({
        // Deferred, so that batch results that the driver reported just before the loss are applied first.
        lost: error => this.#ports.clock.defer(() => this.#disconnect(connection, error)),
        watchProgress: progress => {
          connection.progress = progress
          if (this.#connection === connection) startTimeout()
        },
      })
      if (this.#connection !== connection) return destination.close()
      connection.timeout?.cancel()
      connection.destination = destination
      if (this.#state === 'connecting') this.#state = 'connected'
      this.#schedule()
    } catch (error) {
      const retryAfterMs = (error as Partial<SendFailure> | undefined)?.retryAfterMs
      this.#disconnect(connection, errorMessage(error), retryAfterMs)
    }
  }

  async #send(connection: Connection, destination: Destination, batch: Batch): Promise<void> {
    if (connection.batches.push(batch) === 1) this.#timeOldestBatch(connection)
    let result: SendResult
    try {
      result = await destination.send(batch.entries.map(({ delivery }) => this.#ports.messageOf(delivery)))
      if (isPerMessage(result) && result.length !== batch.entries.length)
        throw new Error(`the driver returned ${result.length} results for ${batch.entries.length} messages`)
    } catch (error) {
      result = { outcome: 'suspect', error: errorMessage(error) }
    }
    if (this.#connection !== connection) return
    const index = connection.batches.indexOf(batch)
    connection.batches.splice(index, 1)
    if (index === 0) this.#timeOldestBatch(connection)
    this.#finish(batch, result)
  }

  #timeOldestBatch(connection: Connection): void {
    const [batch] = connection.batches
    if (batch === undefined) return connection.timeout?.cancel()
    const timeoutMs = batch.shortTimeoutMs ?? this.#options.timeoutMs
    this.#startTimeout(connection, 'no acknowledgement', timeoutMs, error =>
      this.#finish(batch, { outcome: 'suspect', error, isTimeout: true }),
    )
  }

  #finish(batch: Batch, result: SendResult): void {
    const { hasAccepted, failure, pause, mustReconnect } = this.#window.finish(batch, result)
    if (hasAccepted) this.#backoff.reset()
    if (mustReconnect) this.#close()
    if (failure === undefined) {
      if (!this.#isRewinding && this.#window.heldCount === 0) this.#setHealthy()
    } else if (!this.#isRewinding || mustReconnect) {
      this.#noteFailure(failure.error)
      const ms = pause === 'backoff' ? this.#backoff.next() : pause === 'brief' ? BACKOFF_MS_MIN : 0
      this.#rewindAfter(ms, failure.retryAfterMs)
    }
    this.#schedule()
  }

  readonly #settle = (delivery: Delivery, rejection: SendFailure | undefined): void => {
    if (rejection !== undefined) this.#rejectionLog.note(this.#noteError(rejection.error))
    this.#ports.settle(delivery, rejection)
  }

  /** Replaces the connection's timeout with one that ends after `timeoutMs` without progress. */
  #startTimeout(
    connection: Connection,
    what: string,
    timeoutMs: number,
    onTimeout: (error: string) => void,
  ): void {
    connection.timeout?.cancel()
    connection.timeout = startStallTimer(this.#ports.clock, timeoutMs, connection.progress, () =>
      onTimeout(`timeout: ${what} after ${timeoutMs} ms`),
    )
  }

  #disconnect(connection: Connection, error: string, retryAfterMs?: number): void {
    if (this.#connection !== connection) return
    this.#window.noteDisconnect(connection.destination !== undefined)
    this.#close()
    this.#noteFailure(error)
    this.#rewindAfter(this.#backoff.next(), retryAfterMs)
  }

  #close(): void {
    const connection = this.#connection
    this.#connection = undefined
    connection?.timeout?.cancel()
    this.#window.rewind()
    connection?.destination?.close()
  }

  #noteFailure(error: string): void {
    this.#state = 'failing'
    this.#failures++
    this.#failureLog.note(this.#noteError(error))
  }

  #rewindAfter(delayMs: number, retryAfterMs = 0): void {
    const ms = Math.max(delayMs, Math.min(retryAfterMs, RETRY_AFTER_MS_MAX))
    if (ms === 0) return
    this.#isRewinding = true
    this.#pauseFor(ms)
  }

  #noteError(error: string): string {
    this.#lastError = { text: this.#ports.redact(error), atMs: this.#ports.clock.wallNow() }
    return this.#lastError.text
  }

  #setHealthy(): void {
    const { clock, logger } = this.#ports
    this.#state = 'connected'
    // An open connection resets the backoff only well after the last error. Otherwise the delay would never grow for a destination that
    // disconnects at once.
    if (clock.wallNow() - (this.#lastError?.atMs ?? 0) > 2 * BACKOFF_MS_MAX) this.#backoff.reset()
    if (!this.#isFailureLogged) return
    this.#failureLog.flush()
    logger.info('connector is sending again', { event: 'connector.recovered' })
    this.#isFailureLogged = false
  }

  #pauseFor(ms: number): void {
    this.#pause?.cancel()
    this.#pause = this.#ports.clock.schedule(ms, () => {
      this.#pause = undefined
      this.#advance()
    })
  }
}
