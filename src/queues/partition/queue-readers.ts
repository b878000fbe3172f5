/**
 * Serves the `$stream` readers of one partition. From its start position on, each receives every committed message that is still queued and
 * has not expired. Reading removes nothing.
 *
 * Invariant: no message is inserted before one that a reader has read here. Readers stop at messages that wait for a migration tail, and
 * positions that were read are closed to late tail messages.
 */
import { readCommitted } from './partition-reads.ts'
import { errorMessage } from '../../../core/errors.ts'
import { limits } from '../../../core/limits.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { QueueDeclaration, StreamStart, QueueConsumer } from '../../../core/ports/queues.ts'
import type { QueuedRecord } from '../../../core/ports/storage/session-journal.ts'
import { metadataOf } from './message-metadata.ts'
import type { QueueSession } from './queue-session.ts'

/** Delay before an uncommitted message is read again. */
const RETRY_MS = 10
/** Minimum interval between two `caughtUp` notifications to an idle reader. */
const WATERMARK_INTERVAL_MS = 500

interface Reader {
  readonly consumer: QueueConsumer
  position: number
  /** The requested start time, until it has been resolved to a position. */
  sinceUs: number | undefined
  unacknowledgedCount: number
  isReading: boolean
  /** True if the reader was notified that more messages wait than its credit allows. */
  isCreditRequested: boolean
  /** When the reader was last notified that it has caught up; reset by every message. */
  caughtUpMs: number
  isFailureLogged: boolean
}

export interface ReadersPorts {
  readonly clock: Clock
  readonly mayAcknowledge: () => boolean
  readonly declaration: () => QueueDeclaration
}

export class QueueReaders {
  readonly #session: QueueSession
  readonly #ports: ReadersPorts
  readonly #readers = new Map<QueueConsumer, Reader>()

  constructor(session: QueueSession, ports: ReadersPorts) {
    this.#session = session
    this.#ports = ports
  }

  add(consumer: QueueConsumer, start: StreamStart): void {
    const reader: Reader = {
      consumer,
      position: 0,
      sinceUs: undefined,
      isFailureLogged: false,
      unacknowledgedCount: 0,
      isReading: false,
      isCreditRequested: false,
      caughtUpMs: -Infinity,
    }
    if ('sinceMs' in start) {
      const sinceUs = Math.round(start.sinceMs * 1000)
      if (this.#session.times.isFuture(sinceUs)) reader.position = this.#session.queue.nextPosition
      else if (sinceUs > 0) reader.sinceUs = sinceUs
    } else if (start.queueId === this.#ports.declaration().id) reader.position = start.after + 1
    this.#readers.set(consumer, reader)
    void this.#read(reader)
  }

  remove(consumer: QueueConsumer): boolean {
    return this.#readers.delete(consumer)
  }

  creditChanged(consumer: QueueConsumer): void {
    const reader = this.#readers.get(consumer)
    if (reader !== undefined) reader.isCreditRequested = false
  }

  /** Frees one unit of the reader's credit and continues reading. Returns false if `consumer` is not a reader. */
  acknowledged(consumer: QueueConsumer): boolean {
    const reader = this.#readers.get(consumer)
    if (reader === undefined) return false
    // The count may already be 0 if the message was sent before the reader reattached.
    reader.unacknowledgedCount = Math.max(0, reader.unacknowledgedCount - 1)
    void this.#read(reader)
    return true
  }

  /** Continues reading for all readers. Called when there may be new messages or new credit. */
  wake(): void {
    for (const reader of this.#readers.values()) void this.#read(reader)
  }

  clear(): void {
    this.#readers.clear()
  }

  list(): readonly Pick<Reader, 'consumer' | 'unacknowledgedCount'>[] {
    return [...this.#readers.values()]
  }

  #isReady({ consumer, unacknowledgedCount }: Reader): boolean {
    const isHere = this.#readers.has(consumer) && this.#ports.mayAcknowledge()
    return isHere && unacknowledgedCount < consumer.credit && consumer.canAccept()
  }

  async #read(reader: Reader): Promise<void> {
    if (reader.isReading) return
    reader.isReading = true
    try {
      if (reader.sinceUs !== undefined) reader.position = await this.#seek(reader.sinceUs)
      reader.sinceUs = undefined
      while (this.#isReady(reader)) {
        const { queue } = this.#session
        const next = queue.firstFrom(reader.position)
        if (next === Infinity) this.#reportCaughtUp(reader)
        if (next >= queue.holdFrom) return
        const before = reader.position
        const room = Math.min(reader.consumer.credit - reader.unacknowledgedCount, limits.queueWindow)
        const insertedAt = this.#session.insertedAt
        const messages = this.#session.isCommitted(insertedAt)
          ? await readCommitted(this.#session, next, room)
          : []
        // Discard the page and read it again if a migration tail inserted a message meanwhile, since the page may lack that message.
        for (const message of insertedAt === this.#session.insertedAt ? messages : []) {
          if (message.position >= queue.holdFrom || !this.#isReady(reader)) break
          if (!this.#deliver(reader, message)) return
        }
        if (reader.position > before) continue
        this.#ports.clock.schedule(RETRY_MS, () => void this.#read(reader))
        return
      }
    } catch (error) {
      this.#logFailure(reader, error) // the next `wake` retries
    } finally {
      reader.isReading = false
    }
    const { consumer, isCreditRequested, unacknowledgedCount, position } = reader
    if (isCreditRequested || unacknowledgedCount < consumer.credit) return
    if (this.#session.queue.firstFrom(position) === Infinity) return
    reader.isCreditRequested = true
    consumer.requestCredit?.(true)
  }

  /** Logs a reader's first failed read. A removed reader's failure is ignored, because the store may have been closed for shutdown. */
  #logFailure(reader: Reader, error: unknown): void {
    if (reader.isFailureLogged || !this.#readers.has(reader.consumer)) return
    reader.isFailureLogged = true
    this.#session.services.logger.error(
      'cannot read a durable queue from disk: a stream reader or redrive is stalled until a retry succeeds; check the disk',
      {
        event: 'queue.read-failed',
        queue: this.#ports.declaration().name,
        clientId: reader.consumer.clientId,
        error: errorMessage(error),
      },
    )
  }

  /** Returns the position after the last message known to be older than `sinceUs`. */
  async #seek(sinceUs: number): Promise<number> {
    const { queue, times } = this.#session
    let start = times.sampledPosition(sinceUs)
    let low = queue.firstFrom(start)
    let high = queue.nextPosition
    while (low < high) {
      const middle = low + Math.floor((high - low) / 2)
      const [message] = await readCommitted(this.#session, middle, 1)
      const enqueuedUs = message === undefined ? Infinity : metadataOf(message.publication).enqueuedUs
      if (message === undefined || enqueuedUs >= sinceUs) high = middle
      else {
        low = message.position + 1
        // The search skips a message without an enqueue time only if a later message is known to be older than `sinceUs`.
        if (enqueuedUs > 0) start = low
      }
    }
    return start
  }

  #deliver(reader: Reader, { position, publication }: QueuedRecord): boolean {
    if (!this.#session.isExpired(publication)) {
      const queueId = this.#ports.declaration().id
      const offsetUs = this.#session.times.of(position, publication)
      if (!reader.consumer.deliver({ queueId, position, attempt: 0, offsetUs, publication })) return false
      reader.unacknowledgedCount++
      reader.caughtUpMs = -Infinity
    }
    this.#session.queue.pass(position)
    reader.position = position + 1
    return true
  }

  /** In a partitioned queue, tells the reader that it has caught up, so that its node can merge partitions without waiting for this one. */
  #reportCaughtUp(reader: Reader): void {
    const nowMs = this.#ports.clock.now()
    if (this.#ports.declaration().part === undefined || nowMs - reader.caughtUpMs < WATERMARK_INTERVAL_MS)
      return
    reader.caughtUpMs = nowMs
    const { tails, times } = this.#session
    // The watermark is a time that later messages will exceed. Omit it while a migration tail may still bring older messages.
    reader.consumer.caughtUp?.(tails.length > 0 ? undefined : times.watermark())
  }
}
