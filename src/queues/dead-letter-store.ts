/**
 * Stores dead letters, and creates a missing dead-letter queue when its first message is due: a default one
 * (core/queues/dead-letter-queue.ts), or an ordinary queue if the source names it in `deadLetters`.
 */
import { newNonce } from '../../coordination/store/store-calls.ts'
import { pause } from '../../core/backoff.ts'
import { errorMessage } from '../../core/errors.ts'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { Publication } from '../../core/publication.ts'
import { queueOfTopic } from '../../core/queues/queue-names.ts'
import type { RefusedPublisher } from '../mqtt/queue-port.ts'
import { webhookLetterOf } from './partition/dead-letter.ts'
import { refusedLetterOf } from './partition/refused-message.ts'
import type { NewQueue, QueueRecords } from './queue-records.ts'

const POLL_MS = 50
const POLLS_MAX = 100
const OPTIONS = {
  filters: [],
  inflightMax: 10,
  ackTimeoutMs: 60_000,
  attemptsMax: 5,
} as const

type QueueKind = 'default' | 'named'

interface DeadLetterStorePorts extends BasePorts {
  readonly records: Pick<QueueRecords, 'get'>
  readonly declare: (queue: NewQueue) => ReturnType<QueueRecords['declare']>
  readonly isRouted: (name: string) => Promise<boolean>
  readonly publish: (letter: Publication) => Promise<boolean>
}

export class DeadLetterStore {
  readonly #ports: DeadLetterStorePorts
  /** The queues that this node routes to. An updated or recreated queue has another declaration, and is checked again. */
  readonly #routed = new WeakSet<object>()
  readonly #preparing = new Map<string, Promise<boolean>>()
  readonly #failureLog: ThrottledLog

  constructor(ports: DeadLetterStorePorts) {
    this.#ports = ports
    this.#failureLog = new ThrottledLog(ports.clock, (error, count) =>
      ports.logger.warn('cannot create a dead-letter queue; rejected messages wait in their source', {
        event: 'queue.dead-letters-unavailable',
        error,
        count,
      }),
    )
  }

  /** Stores a dead letter in the queue that its topic names. Resolves to false if that must be tried again later. */
  async store(letter: Publication, kind: QueueKind = 'default'): Promise<boolean> {
    const { records, publish } = this.#ports
    const name = queueOfTopic(letter.topic)
    const queue = records.get(name)
    if (queue !== undefined && this.#routed.has(queue)) return publish(letter)
    const isReady = await this.#preparing.getOrInsertComputed(name, () =>
      this.#prepare(name, kind).finally(() => this.#preparing.delete(name)),
    )
    return isReady && publish(letter)
  }

  /** See `WebhookMember.deadLetter`. */
  async storeEvents(
    webhook: string,
    batchId: string,
    events: readonly Uint8Array[],
    error?: string,
  ): Promise<boolean> {
    const letters = events.map((event, index) =>
      webhookLetterOf(webhook, `${batchId} ${index}`, event, error),
    )
    return (await Promise.all(letters.map(letter => this.store(letter)))).every(Boolean)
  }

  /** See `QueuePort.storeRefused`. */
  storeRefused(publisher: RefusedPublisher, message: Publication, error: string): Promise<boolean> {
    return this.store(refusedLetterOf(publisher, message, error, newNonce(this.#ports.random))).catch(
      () => false,
    )
  }

  async #prepare(name: string, kind: QueueKind): Promise<boolean> {
    const { clock, records, isRouted } = this.#ports
    try {
      if (records.get(name) === undefined) await this.#declare(name, kind)
    } catch (error) {
      this.#failureLog.note(`${name}: ${errorMessage(error)}`)
      return false
    }
    for (let polls = 0; polls < POLLS_MAX; polls++) {
      const queue = records.get(name)
      if (queue !== undefined && (await isRouted(name))) {
        this.#routed.add(queue)
        return true
      }
      await pause(clock, POLL_MS)
    }
    return false
  }

  async #declare(name: string, kind: QueueKind): Promise<void> {
    const outcome = await this.#ports.declare({
      ...OPTIONS,
      name,
      ...(kind === 'default' && { usage: 'dead-letters' }),
    })
    if (outcome === 'full') throw new Error('there are too many queues; delete unused ones')
    if (outcome === 'declared')
      this.#ports.logger.info('created a dead-letter queue for rejected messages', {
        event: 'queue.dead-letters-created',
        queue: name,
      })
  }
}
