/**
 * Delivers the messages that were taken for poison only because part of the destination was down (PROTOCOL 19.3).
 *
 * A pass reads the connector's default dead-letter queue as a stream, and gives each dead letter with the reason `failed` one attempt. A
 * dead letter is removed once the destination has accepted it. It never returns to the backlog, where real poison would delay other
 * messages.
 */
import { Backoff } from '../../../core/backoff.ts'
import type { BasePorts } from '../../../core/ports/base-ports.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { Delivery, QueueConsumer } from '../../../core/ports/queues.ts'
import { within } from '../../../core/promises.ts'
import { defaultDeadLettersOf } from '../../../core/queues/dead-letter-queue.ts'
import type { BrokerQueues } from '../../queues/broker-queues.ts'
import { failedMessageOf } from '../../queues/partition/dead-letter.ts'

const PASS_INTERVAL_MS_MIN = 10_000
const PASS_INTERVAL_MS_MAX = 600_000
/** A pass ends when the queue has had no further dead letter for this long. */
const IDLE_MS = 2000
const CREDIT = 16
/** The pause after a failure is at least this long, and long enough that timeouts take only a tenth of the connection's time. */
const FAILURE_PAUSE_MS_MIN = 1000
const FAILURE_PAUSE_FACTOR = 9

interface RetriesPorts extends Pick<BasePorts, 'clock' | 'random'> {
  readonly queues: Pick<BrokerQueues, 'connector' | 'records'>
  /** Resolves to true if the destination has accepted the message. */
  readonly tryOnce: (message: Delivery) => Promise<boolean>
}

export class DeadLetterRetries {
  readonly #connector: { readonly name: string; readonly id: string }
  readonly #queue: string
  readonly #ports: RetriesPorts
  readonly #backoff: Backoff
  /** The offset before which no dead letter is left to try. */
  #sinceUs = 0
  #timer: Timer
  #reader: { close(): void } | undefined
  #isStopped = false

  constructor(connector: { readonly name: string; readonly id: string }, ports: RetriesPorts) {
    this.#connector = connector
    this.#queue = defaultDeadLettersOf(connector.name)
    this.#ports = ports
    this.#backoff = new Backoff(ports.clock, ports.random, PASS_INTERVAL_MS_MIN, PASS_INTERVAL_MS_MAX)
    this.#timer = ports.clock.schedule(PASS_INTERVAL_MS_MIN, () => void this.#run())
  }

  stop(): void {
    this.#isStopped = true
    this.#timer.cancel()
    this.#reader?.close()
  }

  async #run(): Promise<void> {
    const { clock, queues } = this.#ports
    const isInVain = queues.records.get(this.#queue) !== undefined && (await this.#pass())
    if (this.#isStopped) return
    if (!isInVain) this.#backoff.reset()
    this.#timer = clock.schedule(
      isInVain ? this.#backoff.next() : PASS_INTERVAL_MS_MIN,
      () => void this.#run(),
    )
  }

  /** Resolves to true if there were attempts, and all have failed. */
  async #pass(): Promise<boolean> {
    const { clock, queues } = this.#ports
    const letters: Delivery[] = []
    let onLetter = (): void => undefined
    const consumer: QueueConsumer = {
      clientId: `connector ${this.#connector.name}`,
      nodeId: queues.connector.nodeId,
      credit: CREDIT,
      canAccept: () => true,
      deliver: letter => {
        letters.push(letter)
        onLetter()
        return true
      },
    }
    const reader = (this.#reader = queues.connector.read(this.#queue, consumer, this.#sinceUs / 1000))
    let [hasFailed, hasSucceeded] = [false, false]
    for (;;) {
      if (letters.length === 0)
        await within(clock, IDLE_MS, new Promise<void>(resolve => (onLetter = resolve)))
      const letter = letters.shift()
      if (letter === undefined || this.#isStopped) break
      if (!hasFailed) this.#sinceUs = letter.offsetUs ?? 0
      const outcome = await this.#attempt(letter)
      if (outcome === 'accepted') reader.remove(letter)
      reader.settle(letter)
      hasSucceeded ||= outcome === 'accepted'
      hasFailed ||= outcome === 'failed'
    }
    reader.close()
    return hasFailed && !hasSucceeded
  }

  async #attempt(letter: Delivery): Promise<'accepted' | 'failed' | 'skipped'> {
    const { clock, tryOnce } = this.#ports
    const publication = failedMessageOf(letter, this.#queue, this.#connector)
    if (publication === undefined) return 'skipped'
    const startMs = clock.now()
    if (await tryOnce({ ...letter, publication })) return 'accepted'
    const pauseMs = Math.min(PASS_INTERVAL_MS_MAX, FAILURE_PAUSE_FACTOR * (clock.now() - startMs))
    await new Promise<void>(
      resolve => (this.#timer = clock.schedule(Math.max(FAILURE_PAUSE_MS_MIN, pauseMs), resolve)),
    )
    return 'failed'
  }
}
