/** Logs new losses: a line for each receiver and reason, but only a few per minute, followed by a line for all the others. */
import { describeLoss, receiverOf } from '../../core/losses/loss-text.ts'
import { counted } from '../../core/plural.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { LossRecord } from '../../core/ports/storage/loss-journal.ts'

const INTERVAL_MS = 60_000
const LINES_MAX = 10

export class LossLog {
  readonly #ports: ClockAndLogger
  readonly #level: 'info' | 'warn'
  /** The number of messages that each record has gained since the last lines. */
  readonly #unlogged = new Map<LossRecord, number>()
  #otherCount = 0
  #nextAtMs = -Infinity

  constructor(ports: ClockAndLogger, level: 'info' | 'warn') {
    this.#ports = ports
    this.#level = level
  }

  get isEmpty(): boolean {
    return this.#unlogged.size === 0
  }

  note(record: LossRecord, count: number): void {
    const earlier = this.#unlogged.get(record)
    if (earlier === undefined && this.#unlogged.size === LINES_MAX) this.#otherCount += count
    else this.#unlogged.set(record, (earlier ?? 0) + count)
  }

  writeIfDue(): void {
    if (!this.isEmpty && this.#ports.clock.now() >= this.#nextAtMs) this.write()
  }

  write(): void {
    const { clock, logger } = this.#ports
    for (const [record, count] of this.#unlogged) {
      const { reason, topics, lastAtMs } = record
      const receiver = receiverOf(record)
      const fields = { receiver: receiver.name, reason, count, topic: topics.at(-1), lastAtMs }
      logger[this.#level](describeLoss({ ...record, count }, receiver), {
        event: 'messages.discarded',
        ...fields,
      })
    }
    const count = this.#otherCount
    if (count > 0)
      logger[this.#level](
        `discarded ${counted(count, 'message')} for other receivers; see: grapevine losses`,
        { event: 'messages.discarded', count },
      )
    this.#unlogged.clear()
    this.#otherCount = 0
    this.#nextAtMs = clock.now() + INTERVAL_MS
  }
}
