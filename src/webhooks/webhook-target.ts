/**
 * Fills and empties the backlog of one webhook. Batches leave in order, one at a time: to the receiver, or to another member if this one
 * is leaving or does not have the webhook (PROTOCOL 19.5).
 */
import { errorMessage } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { LogEventFields } from '../../core/ports/logger.ts'
import type { Acceptance } from '../../core/ports/routing.ts'
import type { WebhookMember } from '../../core/ports/webhooks.ts'
import { within } from '../../core/promises.ts'
import { BacklogLimit, type LimitCapacity } from './backlog-limit.ts'
import type { BacklogTransfer, Offer } from './backlog-transfer.ts'
import { BatchSize } from './batch-size.ts'
import { rejectedBatchOf } from './dead-letter-receiver.ts'
import { isLossReport, type Batch, type StoredEvent } from './stored-events.ts'
import { WebhookBacklog, type BacklogPorts } from './webhook-backlog.ts'
import type { Receiver } from './webhook-receiver.ts'

export interface TargetPorts extends BasePorts, BacklogPorts {
  readonly room: LimitCapacity
  readonly transfer: Pick<BacklogTransfer, 'findTaker' | 'give'>
  /** Commits a webhook's rejected events to its second backlog (dead-letter-receiver.ts). Resolves to false if that cannot take them. */
  readonly setAside: (webhook: string, batch: Batch) => Promise<boolean>
}

/** An idle sender waits this long after the first event, so that later events can share its request. */
const BATCH_DELAY_MS = 200
/** How often a batch that cannot leave is considered again, so that a drain does not wait for the receiver's backoff. */
const CHECK_INTERVAL_MS = 1000
/** The time between two searches for a member that has the webhook. A drain searches at every check. */
const SEARCH_INTERVAL_MS = 10_000
/** Time allowed for sending at shutdown. */
const STOP_MS = 3000
/** How long the events of a webhook that no node has are kept. */
export const UNCONFIGURED_MS_MAX = 24 * 3_600_000

export class WebhookTarget {
  readonly name: string
  readonly backlog: WebhookBacklog
  /** Undefined if the webhook is not in this node's configuration. */
  readonly receiver: Receiver | undefined
  readonly stats = { sent: 0, rejected: 0, dropped: 0 }
  readonly #ports: TargetPorts
  /** Both are undefined until `start`. */
  #member: WebhookMember | undefined
  #limit: BacklogLimit | undefined
  #phase: 'running' | 'stopping' | 'stopped' = 'running'
  #sending: Promise<void> | undefined
  #wake = (): void => {}
  /** The member that took the last batch. It gets the later ones too, which keeps their order. */
  #taker: NodeId | undefined
  #searchedAtMs = -Infinity
  /** False after a loss report, so that a receiver that rejects the report gets it only once per batch of events. */
  #mayReport = true
  readonly #batchSize: BatchSize
  /** The last batch that the receiver rejected. It is not sent again while it waits to be set aside. */
  #rejection: { readonly id: string; readonly status: number } | undefined
  readonly #rejectionLog: ThrottledLog
  /** The last events that a drain does not wait for. */
  #unawaitedCount = 0
  /** Each problem is logged once, until the backlog is empty. */
  readonly #logged = new Set<string>()

  constructor(name: string, receiver: Receiver | undefined, ports: TargetPorts) {
    this.name = name
    this.receiver = receiver
    this.#ports = ports
    this.backlog = new WebhookBacklog(name, ports)
    this.backlog.onDamage = count => (this.stats.dropped += count)
    this.#batchSize = new BatchSize(this.backlog, ports.clock)
    this.#rejectionLog = new ThrottledLog(ports.clock, (error, count) =>
      ports.logger.warn('webhook receiver rejected events; they are kept as dead letters', {
        event: 'webhook.rejected',
        webhook: name,
        error,
        count,
      }),
    )
  }

  /** True if a drain must wait for this webhook's events. */
  get isAwaited(): boolean {
    return this.backlog.count > this.#unawaitedCount
  }

  get refusesPublishers(): boolean {
    return this.#limit?.refusesPublishers === true
  }

  /** Stores an event, unless `BacklogLimit` drops it. `acceptance` waits for the commit. */
  offer(event: StoredEvent, acceptance?: Acceptance): void {
    const { backlog } = this
    if (this.#phase === 'stopped') return
    if (this.#limit?.admit(acceptance) === false) return this.#drop()
    backlog.add(event)
    acceptance?.requireCommitted(backlog.write())
    this.#unawaitedCount = 0
    this.#send()
  }

  /** Like `offer`, for a refused CONNECT. A draining node refuses clients until it stops, so the drain cannot wait for those events. */
  offerRefusal(event: StoredEvent): void {
    const unawaitedCount = this.#unawaitedCount + 1
    const { count } = this.backlog
    this.offer(event)
    if (this.backlog.count > count && this.#member?.isMigrating() === true)
      this.#unawaitedCount = unawaitedCount
  }

  #drop(): void {
    this.#warnOnce(
      'webhook backlog is at its share of the disk; events are dropped until the receiver catches up',
      { event: 'webhook.queue-full' },
    )
    this.stats.dropped++
    this.backlog.drop()
  }

  /** Appends the event of a dead letter. Resolves to true once it is committed, and to false if the backlog is at its share. */
  async redrive(event: StoredEvent): Promise<boolean> {
    if (this.#limit?.admit(undefined) !== true) return false
    this.offer(event)
    // Lets the events of this turn share a row.
    await new Promise<void>(resolve => this.#ports.clock.defer(resolve))
    this.backlog.write()
    await this.#ports.journal.whenCommitted()
    return true
  }

  /** Takes a batch of another member. */
  async adopt(batch: Batch, member: WebhookMember): Promise<Offer> {
    if (this.#limit?.mayAdopt !== true) return 'none'
    if (batch.events.length > 0) {
      const committed = this.backlog.adopt(batch)
      this.#limit.changed()
      if (this.receiver === undefined) this.backlog.unconfiguredSinceMs = member.timeline.now()
      this.#unawaitedCount = 0
      this.#send()
      await committed
    }
    return this.receiver === undefined ? 'store' : 'deliver'
  }

  start(member: WebhookMember): void {
    this.#member = member
    this.#limit = new BacklogLimit(this.name, this.backlog, member.diskShare, this.#ports.room)
    this.#limit.changed()
    this.backlog.open()
    if (this.receiver === undefined) this.backlog.unconfiguredSinceMs ??= member.timeline.now()
    else this.backlog.unconfiguredSinceMs = undefined
    this.#send()
  }

  /** Sends for at most `STOP_MS`, or until a batch cannot leave. Returns undefined if nothing is being sent. */
  stop(): Promise<void> | undefined {
    if (this.#phase !== 'running') return undefined
    this.#phase = 'stopping'
    this.#wake()
    if (this.#sending !== undefined)
      return within(this.#ports.clock, STOP_MS, this.#sending).then(() => this.#close())
    this.#close()
    return undefined
  }

  #close(): void {
    const { count } = this.backlog
    this.#phase = 'stopped'
    this.#rejectionLog.flush()
    this.backlog.close()
    this.receiver?.close()
    if (count > 0)
      this.#ports.logger.info('undelivered webhook events stay on disk until the next start or a failover', {
        event: 'webhook.backlog-kept',
        webhook: this.name,
        count,
      })
  }

  get #hasWork(): boolean {
    return this.backlog.count > 0 || (this.#mayReport && this.backlog.hasUnreportedLoss)
  }

  #send(): void {
    const member = this.#member
    if (this.#sending === undefined && member !== undefined && this.#hasWork)
      this.#sending = this.#sendAll(member)
  }

  async #sendAll(member: WebhookMember): Promise<void> {
    this.#mayReport = true
    let delayMs = BATCH_DELAY_MS
    do {
      await this.#pause(delayMs)
      const hasProgressed = await this.#sendBatch(member).catch((error: unknown) => this.#failRead(error))
      if (this.#phase === 'stopped' || (this.#phase === 'stopping' && !hasProgressed)) return
      this.#limit?.changed()
      if (hasProgressed) delayMs = this.backlog.isBatchDue ? 0 : BATCH_DELAY_MS
      else delayMs = Math.min(CHECK_INTERVAL_MS, this.receiver?.delayMs || Infinity)
    } while (this.#hasWork)
    this.#sending = undefined
    if (!member.isMigrating()) this.#taker = undefined
    this.#logged.clear()
  }

  /** Returns false if the first batch cannot leave yet. */
  async #sendBatch(member: WebhookMember): Promise<boolean> {
    const { backlog, receiver } = this
    const batch = await backlog.next(this.#batchSize.bytesMax, this.#mayReport)
    if (batch === undefined || this.#phase === 'stopped') return true
    if (this.#mustMove(member) && (await this.#move(batch, member))) {
      backlog.remove()
      return true
    }
    return receiver === undefined ? this.#discardIfDue(batch, member) : this.#post(batch, receiver, member)
  }

  /** A leaving member sends a short backlog itself, so that its events after a restart cannot overtake it. */
  #mustMove(member: WebhookMember): boolean {
    const { backlog, receiver } = this
    if (receiver === undefined) return true
    if (!member.isMigrating()) this.#taker = undefined
    return member.isMigrating() && (this.#taker !== undefined || receiver.isFailing || backlog.exceedsBatch)
  }

  async #move(batch: Batch, member: WebhookMember): Promise<boolean> {
    const { clock, logger, transfer } = this.#ports
    if (this.#taker === undefined) {
      const isMigrating = member.isMigrating()
      if (clock.now() - this.#searchedAtMs < (isMigrating ? CHECK_INTERVAL_MS : SEARCH_INTERVAL_MS))
        return false
      this.#searchedAtMs = clock.now()
      this.#taker = await transfer.findTaker(this.name, member.peers(), isMigrating)
      if (this.#taker === undefined) return false
      logger.info('moving webhook events to another member', {
        event: 'webhook.backlog-moving',
        webhook: this.name,
        to: this.#taker,
        count: this.backlog.count,
      })
    }
    const isTaken = await transfer.give(this.#taker, this.name, batch)
    if (!isTaken) this.#taker = undefined
    return isTaken
  }

  async #post(batch: Batch, receiver: Receiver, member: WebhookMember): Promise<boolean> {
    if (this.#rejection?.id === batch.id) return this.#deadLetter(batch, this.#rejection.status)
    const outcome = receiver.delayMs > 0 ? 'failed' : await receiver.post(batch, member)
    if (outcome === 'failed') return false
    this.#mayReport = eventCountOf(batch) > 0
    if (outcome === 'accepted') {
      this.stats.sent += batch.events.length
      this.backlog.remove()
      this.#batchSize.accepted()
      return true
    }
    if (batch.events.length > 1 && this.#batchSize.split(outcome)) return true
    this.#rejection = { id: batch.id, status: outcome }
    return this.#deadLetter(batch, outcome)
  }

  async #deadLetter(batch: Batch, status: number): Promise<boolean> {
    const events = batch.events.filter(event => !isLossReport(event))
    if (events.length > 0) {
      if (!(await this.#ports.setAside(this.name, rejectedBatchOf({ id: batch.id, events }, status))))
        return false
      this.stats.rejected += events.length
      this.#rejectionLog.note(`answered with HTTP ${status}`)
    }
    this.#rejection = undefined
    this.backlog.reject()
    return true
  }

  /** Deletes a batch of a webhook that no member has, unless the webhook may still return. */
  #discardIfDue(batch: Batch, { timeline }: WebhookMember): boolean {
    const unconfiguredMs = timeline.now() - (this.backlog.unconfiguredSinceMs ?? Infinity)
    if (unconfiguredMs < UNCONFIGURED_MS_MAX && !this.#ports.room.isDiskDepleted) {
      this.#warnOnce(
        'this node holds events of a webhook that no reachable node has; configure it again within a day, or they are deleted',
        { event: 'webhook.unconfigured' },
      )
      return false
    }
    this.#warnOnce('deleting the events of a webhook that no node has', { event: 'webhook.backlog-deleted' })
    this.stats.dropped += eventCountOf(batch)
    this.backlog.remove()
    return true
  }

  #failRead(error: unknown): false {
    if (this.#phase === 'running')
      this.#warnOnce(`cannot read webhook events; retrying: ${errorMessage(error)}`, {
        event: 'webhook.read-failed',
      })
    return false
  }

  #warnOnce(message: string, { event }: LogEventFields): void {
    if (this.#logged.has(event)) return
    this.#logged.add(event)
    this.#ports.logger.warn(message, { event, webhook: this.name, waiting: this.backlog.count })
  }

  /** Waits for `ms`. Shutdown ends or skips the wait. */
  async #pause(ms: number): Promise<void> {
    if (this.#phase !== 'running' || ms === 0) return
    await within(this.#ports.clock, ms, new Promise<void>(resolve => (this.#wake = resolve)))
  }
}

function eventCountOf({ events }: Batch): number {
  return events.filter(event => !isLossReport(event)).length
}
