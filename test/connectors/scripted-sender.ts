import assert from 'node:assert/strict'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { microtaskDrainer } from '../../sim/world/ambient.ts'
import { pause } from '../../core/backoff.ts'
import type { ConnectorMessage, SendLimits, SendResult } from '../../core/ports/connectors.ts'
import type { Delivery } from '../../core/ports/queues.ts'
import { Sender } from '../../src/connectors/sender/sender.ts'
import { silentLogger } from '../support/silent-logger.ts'

export const SINK: SendLimits = {
  batchMessagesMax: 1000,
  batchBytesMax: 2 ** 20,
  batchesMax: 1,
  inflightMax: 1000,
}
export const PIPELINE: SendLimits = { ...SINK, batchMessagesMax: 20, batchesMax: Infinity, inflightMax: 80 }
export const TIMEOUT_MS = 3000

export interface Numbered {
  readonly number: number
  readonly topic: string
}

/** A sender between a scripted queue and a scripted destination, in virtual time. Messages are numbered from 0. */
export class ScriptedSender {
  readonly clock = new VirtualClock(microtaskDrainer())
  readonly random: SeededRandom
  readonly sender: Sender
  /** Every write, including duplicates. */
  readonly stored: Numbered[] = []
  readonly rejected: number[] = []
  /** The time of each request. */
  readonly requestsMs: number[] = []
  opens = 0
  isDown = false
  /** `hang` neither stores the batch nor responds. */
  respond: (batch: readonly Numbered[]) => SendResult | 'hang' = () => 'accepted'
  latencyMs: (batch: readonly Numbered[]) => number = () => 5
  /** Set before the first connection, to report the destination's progress. */
  progress: (() => number) | undefined
  readonly #queue: Delivery[] = []
  #isFeeding = false
  #takenCount = 0
  #settledCount = 0

  constructor(limits: SendLimits, seed = 1) {
    const { clock } = this
    this.random = new SeededRandom(seed)
    const send = async (messages: readonly ConnectorMessage[]): Promise<SendResult> => {
      const batch = messages.map(({ id, topic }) => ({ number: Number(id), topic }))
      this.requestsMs.push(clock.now())
      if (this.isDown) throw new Error('connection reset')
      const result = this.respond(batch)
      if (result === 'hang') return new Promise(() => undefined)
      this.stored.push(
        ...batch.filter((_, at) => typeof (Array.isArray(result) ? result[at] : result) === 'string'),
      )
      await pause(clock, this.latencyMs(batch))
      return result
    }
    this.sender = new Sender(
      {
        clock,
        random: this.random,
        logger: silentLogger,
        isOwner: () => true,
        discards: () => false,
        redact: text => text,
        open: async events => {
          this.opens++
          if (this.progress !== undefined) events.watchProgress?.(this.progress)
          await pause(clock, 5)
          if (this.isDown) throw new Error('connection refused')
          return { limits, send, close: () => undefined }
        },
        messageOf: ({ position, publication }) =>
          ({ id: String(position), topic: publication.topic }) as ConnectorMessage,
        requestMore: () => this.#feed(),
        settle: ({ position }, rejection) => {
          this.#settledCount++
          this.#feed()
          if (rejection !== undefined) this.rejected.push(position)
        },
      },
      { timeoutMs: TIMEOUT_MS, publishesPerSecond: undefined },
    )
    clock.repeat(1000, () => this.#feed())
  }

  get backlog(): number {
    return this.#queue.length - this.#settledCount
  }

  get duplicates(): number {
    return this.stored.length - new Set(this.stored.map(({ number }) => number)).size
  }

  enqueue(count: number, topicOf: (number: number) => string = () => 't'): void {
    const payload = new Uint8Array()
    for (let left = count; left > 0; left--) {
      const position = this.#queue.length
      this.#queue.push({ position, publication: { topic: topicOf(position), payload } } as Delivery)
    }
    this.#feed()
  }

  /** Fills the sender's window, at the same moments as a queue's dispatcher does. */
  #feed(): void {
    if (this.#isFeeding) return
    this.#isFeeding = true
    this.clock.defer(() => {
      this.#isFeeding = false
      while (this.#takenCount < this.#queue.length && this.sender.hasRoom)
        this.sender.add(this.#queue[this.#takenCount++] as Delivery)
    })
  }

  pass(seconds: number): Promise<void> {
    return this.clock.advance(seconds * 1000)
  }

  /** Asserts that the backlog is gone within `seconds`, that exactly `rejected` were rejected, and that the rest arrived in order per topic. */
  async assertDrains(seconds: number, rejected: readonly number[] = []): Promise<void> {
    for (let passed = 0; passed < seconds && this.backlog > 0; passed++) await this.pass(1)
    assert.deepEqual([this.backlog, this.rejected.toSorted((a, b) => a - b)], [0, rejected])
    const firsts = [...new Map(this.stored.map(message => [message.number, message])).values()]
    assert.equal(firsts.length, this.#queue.length - rejected.length)
    const latest = new Map<string, number>()
    for (const { number, topic } of firsts) {
      assert.ok(number > (latest.get(topic) ?? -1), `message ${number} arrived after ${latest.get(topic)}`)
      latest.set(topic, number)
    }
  }
}
