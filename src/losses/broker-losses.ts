/** Keeps a broker's loss records: adds each discarded message to them, logs it, and warns of those that nobody asked for. */
import { isRequested } from '../../core/losses/discard-reasons.ts'
import type { Discard, DiscardObserver, Discards } from '../../core/losses/discards.ts'
import { describeLoss, receiverOf } from '../../core/losses/loss-text.ts'
import { counter } from '../../core/metric-builders.ts'
import { counted } from '../../core/plural.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { Feature } from '../../core/ports/feature.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { LossJournal } from '../../core/ports/storage/loss-journal.ts'
import { dateTime } from '../../core/time-text.ts'
import { LossHandover, type HandoverPorts } from './loss-handover.ts'
import { LossLedger } from './loss-ledger.ts'
import { LossLog } from './loss-log.ts'

interface LossPorts extends ClockAndLogger, HandoverPorts {
  readonly nodeId: string
  readonly discards: Discards
  readonly lossJournal: LossJournal
}

const FLUSH_DELAY_MS = 1000
const EXPIRY_INTERVAL_MS = 3_600_000
/** A loss causes a health warning for this long. */
const WARNING_MS = 3_600_000
const WARNING_RECORDS_MAX = 3

export class BrokerLosses implements Feature, DiscardObserver {
  readonly needsMessages = false
  readonly ledger: LossLedger
  readonly handover: LossHandover
  readonly #ports: LossPorts
  readonly #requestedLog: LossLog
  readonly #unrequestedLog: LossLog
  #unrequestedCount = 0
  #flushTimer: Timer | undefined
  #expiryTimer: Timer | undefined
  #isStopped = false

  constructor(ports: LossPorts) {
    this.#ports = ports
    this.ledger = new LossLedger(ports)
    this.handover = new LossHandover(this.ledger, ports)
    this.#requestedLog = new LossLog(ports, 'info')
    this.#unrequestedLog = new LossLog(ports, 'warn')
    ports.discards.observers.add(this)
  }

  discarded(discard: Discard): void {
    // Neither is a loss: the subscriber gets the newer message, or has asked for no message while it is offline.
    if (discard.reason === 'outdated' || discard.reason === 'offline') return
    const record = this.ledger.add(discard)
    if (isRequested(discard.reason)) this.#requestedLog.note(record, discard.count)
    else {
      this.#unrequestedLog.note(record, discard.count)
      this.#unrequestedCount += discard.count
    }
    this.#flushSoon()
  }

  /** No record expires at once, because the clock of a starting machine is the least reliable. */
  start(): void {
    this.#expiryTimer = this.#ports.clock.repeat(EXPIRY_INTERVAL_MS, () => this.ledger.removeExpired())
  }

  stop(): void {
    this.#isStopped = true
    this.#flushTimer?.cancel()
    this.#expiryTimer?.cancel()
    this.handover.stop()
    this.#flush()
  }

  /** Describes the recent losses that nobody asked for; undefined if there are none. */
  get warning(): string | undefined {
    const sinceMs = this.#ports.clock.wallNow() - WARNING_MS
    const recent = [...this.ledger.unrequested].filter(({ lastAtMs }) => lastAtMs > sinceMs).reverse()
    if (recent.length === 0) return undefined
    const parts = recent
      .slice(0, WARNING_RECORDS_MAX)
      .map(record => `${describeLoss(record, receiverOf(record))} (last at ${dateTime(record.lastAtMs)} UTC)`)
    const others = recent.length - parts.length
    if (others > 0) parts.push(`and ${counted(others, 'other loss', 'other losses')}`)
    return `${parts.join('; ')}; see: grapevine losses`
  }

  metrics(): readonly Metric[] {
    const help =
      'Messages that were discarded although no client or operator had asked for it; see grapevine losses.'
    return [counter('messages_lost', help, () => this.#unrequestedCount)]
  }

  #flushSoon(): void {
    // The MQTT core stops later, and its clean sessions then end.
    if (this.#isStopped) return this.ledger.flush()
    this.#flushTimer ??= this.#ports.clock.schedule(FLUSH_DELAY_MS, () => {
      this.#flushTimer = undefined
      this.ledger.flush()
      this.#requestedLog.writeIfDue()
      this.#unrequestedLog.writeIfDue()
      if (!this.#requestedLog.isEmpty || !this.#unrequestedLog.isEmpty) this.#flushSoon()
    })
  }

  #flush(): void {
    this.ledger.flush()
    this.#requestedLog.write()
    this.#unrequestedLog.write()
  }
}
