/**
 * Runs a delay connector on the node that owns its queue. It consumes every envelope at once, and publishes each message when it is due.
 * An envelope stays in the queue until its message would be acknowledged to a client, so the next owner publishes the rest.
 *
 * When a JWT key is withdrawn, the messages of its tokens become dead letters. Those of forged tokens look like all others, so only an
 * operator can tell a leak from a routine rotation. A redrive is that decision, and exempts a message from the key check.
 */
import { MinHeap } from '../../../core/collections/min-heap.ts'
import type { NodeId } from '../../../core/ids.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { AccessPolicy } from '../../../core/ports/access-policy.ts'
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { SenderStatus } from '../../../core/ports/connectors.ts'
import type { Refusal } from '../../../core/ports/local-publisher.ts'
import type { Delivery, QueueConsumer } from '../../../core/ports/queues.ts'
import type { HeldPublisher } from '../../../core/ports/routing.ts'
import { exceedsShare, type TenantRegistry } from '../../../core/ports/tenants.ts'
import { queuedBytes, type Publication } from '../../../core/publication.ts'
import { defaultDeadLettersOf } from '../../../core/queues/dead-letter-queue.ts'
import { isEnvelopeTopic, type DelayDefinition } from '../../../core/queues/delay-queue.ts'
import { TokenKey } from '../../../core/token-key.ts'
import { levelsMatch } from '../../../core/topic.ts'
import { headerOf, unwrap, type EnvelopeHeader } from '../../mqtt/delayed/envelope.ts'
import { revocationCheck } from '../../mqtt/delayed/publisher-check.ts'
import { awaitedBacklogPosition } from '../../mqtt/migration/tail-marks.ts'
import { lacksSpace } from '../../mqtt/publish-refusals.ts'
import { findRevocation, isRevocable, type Revocation } from '../../mqtt/session/stored-login.ts'
import { metadataOf } from '../../queues/partition/message-metadata.ts'
import type { QueueDispatcher, SenderDiscard } from '../../queues/partition/queue-dispatcher.ts'
import { PausedTopics } from './paused-topics.ts'
import { isDeleted, TenantUsage, type Usage } from './tenant-usage.ts'

/** Messages that are published but not yet accepted. A change of owner can repeat this many. */
const INFLIGHT_MAX = 1000
/** Interval for noticing deleted tenants, withdrawn keys, a change of the cluster time and the end of a suspension. */
const SWEEP_INTERVAL_MS = 1000
const RETRY_MS = 1000
/** Covers the rounding of the timeline, on which messages expire. */
const EXPIRY_MARGIN_MS = 10
/** How long before a message is due its publisher's row is requested from PostgreSQL. */
const LOOKUP_LEAD_MS = 2000
/** Due messages that are examined in one turn, including those that are set aside for a slow subscriber. */
const DUE_PER_TURN_MAX = 5000
/** Due messages whose logins are checked together. It equals the number of connections to the authorization service. */
const LOGIN_CHECKS_MAX = 256
const DISCARDS_PER_COMMIT_MAX = 2048
/** How far the messages in memory may exceed the connector's limits. Further ones that could not be refused wait on disk. */
const EXCESS_MESSAGES_MAX = 100_000
const EXCESS_BYTES_MAX = 128 * 1024 * 1024

export interface DelayPorts extends ClockAndLogger {
  readonly nodeId: NodeId
  /** False while this node may have lost the queue, or has not compared its clock with the cluster's. */
  mayPublish(): boolean
  /** Resolves when a client would be acknowledged, without waiting for slow subscribers. They hold `backpressure`. */
  publish(message: Publication, backpressure: HeldPublisher): Promise<Refusal | undefined>
  whenCommitted(): Promise<void>
  isBanned(publisher: Pick<EnvelopeHeader, 'clientId' | 'username'>): boolean
  access(): AccessPolicy
  tenants(): TenantRegistry | undefined
}

interface DelayedMessage {
  readonly delivery: Delivery
  readonly dueMs: number
  /** Later than `dueMs` after a refusal, and earlier if the message expires first or its publisher must be looked up. */
  attemptAtMs: number
  /** Set at the first attempt. */
  isRevoked?: () => boolean
  /** The result of asking the token keys and the authorization service, which happens when the message is due. */
  login: 'unchecked' | 'valid' | Revocation
  /** The key of the publisher's token; undefined after a redrive. */
  readonly key: TokenKey | undefined
  readonly usage: Usage | undefined
}

export class DelayScheduler {
  definition: DelayDefinition
  readonly dispatcher: QueueDispatcher
  readonly #ports: DelayPorts
  readonly #consumer: QueueConsumer
  readonly #waiting = new MinHeap<DelayedMessage>(
    (a, b) => a.attemptAtMs - b.attemptAtMs || a.delivery.position - b.delivery.position,
  )
  readonly #paused = new PausedTopics<DelayedMessage>(resumed => {
    for (const message of resumed) this.#waiting.add(message)
    if (!this.#isStopped) this.#scheduleWake()
  })
  /** The messages that are in flight, or have waited for a retry or a slow subscriber. */
  readonly #overdue = new Set<DelayedMessage>()
  readonly #tenants = new TenantUsage()
  /** The keys of the waiting messages, by fingerprint. A key stays until it is withdrawn. */
  readonly #keys = new Map<string, TokenKey>()
  readonly #sweepTimer: Timer
  readonly #dropLog: ThrottledLog
  readonly #withdrawnLog: ThrottledLog
  /** The messages below this position were stored before this scheduler started. */
  readonly #initialBacklogEnd: number
  #wakeTimer: Timer | undefined
  #wakeAtMs = Infinity
  #inflight = 0
  #failures = 0
  #lastError: SenderStatus['lastError']
  #droppedCount: number
  /** Nothing is published while logins are being checked, so that the messages keep their order. */
  #isCheckingLogins = false
  #isStopped = false

  constructor(definition: DelayDefinition, dispatcher: QueueDispatcher, ports: DelayPorts) {
    const { clock, logger, nodeId } = ports
    this.definition = definition
    this.dispatcher = dispatcher
    this.#ports = ports
    this.#initialBacklogEnd = dispatcher.session.queue.nextPosition
    this.#droppedCount = dispatcher.session.droppedCount
    this.#dropLog = new ThrottledLog(clock, connector =>
      logger.warn(
        'delayed messages were dropped, because the connector is full and they have QoS 0; raise messagesMax or maxBytes, or cancel messages',
        { event: 'delay.dropped', connector, total: this.#droppedCount },
      ),
    )
    this.#withdrawnLog = new ThrottledLog(clock, (queue, count) =>
      logger.warn(
        "delayed messages became dead letters, because the key of their publishers' tokens is no longer trusted; unless that key has leaked, redrive the queue",
        { event: 'delay.key-withdrawn', connector: definition.name, queue, count },
      ),
    )
    this.#consumer = {
      clientId: `connector ${definition.name}`,
      nodeId,
      credit: Infinity,
      isConnector: true,
      canAccept: () => !this.#isMemoryFull,
      deliver: delivery => {
        if (isEnvelopeTopic(delivery.publication.topic)) this.#add(delivery)
        // Anything else is a dead letter of a queue that names this connector, so a client may have written its header.
        else clock.defer(() => dispatcher.settle(this.#consumer, delivery, 'reject', 'not a delayed message'))
        return true
      },
    }
    this.#sweepTimer = clock.repeat(SWEEP_INTERVAL_MS, () => this.#sweep())
    dispatcher.session.isFullFor = envelope => this.#isFullFor(envelope)
    dispatcher.attach(this.#consumer)
  }

  /** The dispatcher must be closed too. The consumer is not detached, which would schedule every waiting message for redelivery. */
  stop(): void {
    this.#isStopped = true
    this.#sweepTimer.cancel()
    this.#wakeTimer?.cancel()
    this.dispatcher.session.isFullFor = undefined
  }

  status(): SenderStatus {
    return {
      state: 'connected',
      lastError: this.#lastError,
      failures: this.#failures,
      inflight: this.#inflight,
    }
  }

  /** How long the most overdue message has been due; undefined if none is. */
  get overdueMs(): number | undefined {
    let dueMs = this.#waiting.first?.dueMs ?? Infinity
    for (const message of this.#overdue) dueMs = Math.min(dueMs, message.dueMs)
    const ms = Math.floor(this.#ports.clock.wallNow()) - dueMs
    return ms < 0 ? undefined : ms
  }

  /** Discards the waiting messages whose topic matches. See `ConnectorControl.cancel`. */
  async cancel(filter: string): Promise<number | undefined> {
    const { storedCount, holdFrom } = this.dispatcher.session.queue
    const isIncomplete = storedCount > 0 || holdFrom < Infinity || this.#isLoading || this.#isMemoryFull
    if (isIncomplete || !this.#ports.mayPublish()) return undefined
    const levels = filter.split('/')
    return this.#discard(({ delivery }) =>
      levelsMatch(levels, headerOf(delivery.publication).topic.split('/')),
    )
  }

  #add(delivery: Delivery): void {
    const { dueMs, tenant, publisher } = headerOf(delivery.publication)
    const usage = tenant && this.#tenants.add(tenant, queuedBytes(delivery.publication))
    const { expiresAtMs = Infinity } = delivery.publication
    const leftMs = expiresAtMs - this.dispatcher.session.services.timeline.now()
    const leadMs = publisher?.rules === undefined ? 0 : LOOKUP_LEAD_MS
    const attemptAtMs = Math.min(dueMs - leadMs, this.#ports.clock.wallNow() + leftMs + EXPIRY_MARGIN_MS)
    const fingerprint = publisher?.login?.key
    const key =
      fingerprint === undefined || metadataOf(delivery.publication).isRedriven
        ? undefined
        : this.#keys.getOrInsert(fingerprint, new TokenKey(fingerprint))
    const login = isRevocable(publisher?.login) ? 'unchecked' : 'valid'
    this.#waiting.add({ delivery, dueMs, attemptAtMs, login, key, usage })
    this.#scheduleWake()
  }

  #isFullFor(envelope: Publication): boolean {
    const mayHaveUsage = !this.#tenants.isEmpty && isEnvelopeTopic(envelope.topic)
    const tenant = mayHaveUsage ? headerOf(envelope).tenant : undefined
    const usage = tenant && this.#tenants.of(tenant)
    const { queue } = this.dispatcher.session
    const excess = this.#tenants.excessOfOthers(usage, this.definition)
    const size = queue.size - excess.messages
    const byteCount = queue.byteCount - excess.bytes
    const { messagesMax, maxBytes } = this.definition
    if (size >= messagesMax || byteCount + queuedBytes(envelope) > maxBytes) return true
    if (usage === undefined) return false
    return (
      exceedsShare(usage.messages + 1, size + 1, messagesMax) ||
      exceedsShare(usage.bytes, byteCount, maxBytes)
    )
  }

  get #isMemoryFull(): boolean {
    const { inflightCount, inflightBytes } = this.dispatcher.session.queue
    const { messagesMax, maxBytes } = this.definition
    return inflightCount >= messagesMax + EXCESS_MESSAGES_MAX || inflightBytes >= maxBytes + EXCESS_BYTES_MAX
  }

  #scheduleWake(): void {
    const { clock } = this.#ports
    const atMs = this.#waiting.first?.attemptAtMs ?? Infinity
    if (atMs >= this.#wakeAtMs || this.#inflight >= INFLIGHT_MAX || this.#isCheckingLogins) return
    this.#wakeTimer?.cancel()
    this.#wakeAtMs = atMs
    this.#wakeTimer = clock.schedule(Math.max(0, Math.min(atMs - clock.wallNow(), SWEEP_INTERVAL_MS)), () => {
      this.#wakeAtMs = Infinity
      this.#publishDue()
    })
  }

  /**
   * True while the backlog is incomplete. Nothing is published meanwhile, because a message that is still on disk or with the previous
   * owner may be due first.
   */
  get #isLoading(): boolean {
    const { queue, tails } = this.dispatcher.session
    if (awaitedBacklogPosition(tails) !== undefined) return true
    // The rest can be loaded only after some messages have been published.
    if (this.#isMemoryFull) return false
    const next = Math.min(queue.firstStored, queue.peek()?.position ?? Infinity)
    return next < Math.min(this.#initialBacklogEnd, queue.holdFrom)
  }

  #publishDue(): void {
    if (!this.#ports.mayPublish() || this.#isLoading || this.#isCheckingLogins) return
    const nowMs = this.#ports.clock.wallNow()
    for (let count = 0; count < DUE_PER_TURN_MAX && this.#inflight < INFLIGHT_MAX; count++) {
      const next = this.#waiting.first
      if (next === undefined || next.attemptAtMs > nowMs) break
      if (next.login === 'unchecked' && next.attemptAtMs >= next.dueMs) return void this.#checkLogins(nowMs)
      this.#waiting.removeFirst()
      void this.#publish(next)
    }
    this.#scheduleWake()
  }

  /** Checks the logins of the first due messages. They stay in `#waiting`, where they can be cancelled. */
  async #checkLogins(nowMs: number): Promise<void> {
    const first: DelayedMessage[] = []
    while (first.length < LOGIN_CHECKS_MAX && (this.#waiting.first?.attemptAtMs ?? Infinity) <= nowMs) {
      first.push(this.#waiting.first as DelayedMessage)
      this.#waiting.removeFirst()
    }
    for (const message of first) this.#waiting.add(message)
    const due = first.filter(({ login, dueMs }) => login === 'unchecked' && dueMs <= nowMs)
    this.#isCheckingLogins = true
    await Promise.all(
      due.map(async message => (message.login = (await this.#revocationOf(message)) ?? 'valid')),
    )
    this.#isCheckingLogins = false
    if (!this.#isStopped) this.#scheduleWake()
  }

  #revocationOf({ delivery, key }: DelayedMessage): Promise<Revocation | undefined> {
    const { clientId, username, publisher: { login, request } = {} } = headerOf(delivery.publication)
    const policy =
      key === undefined ? { ...this.#ports.access(), tokenKeys: undefined } : this.#ports.access()
    return findRevocation(policy, this.#ports.clock, { clientId, username, login, request })
  }

  async #publish(message: DelayedMessage): Promise<void> {
    const ports = this.#ports
    const envelope = message.delivery.publication
    const header = headerOf(envelope)
    if (this.dispatcher.session.isExpired(envelope)) return this.#settle(message, 'expired')
    if (ports.isBanned(header)) return this.#settle(message, 'denied')
    if (header.tenant !== undefined && isDeleted(header.tenant, ports.tenants()))
      return this.#settle(message, 'deleted')
    const isRevoked = (message.isRevoked ??= revocationCheck(() => ports.access(), header))()
    if (message.attemptAtMs < message.dueMs) {
      // This attempt only started the lookup, or the clock was set forward and the message has not expired after all.
      message.attemptAtMs = message.dueMs
      return this.#waiting.add(message)
    }
    if (isRevoked || message.login === 'denied-by-service') return this.#settle(message, 'denied')
    if (message.login === 'key-withdrawn') return this.#settle(message, 'reject')
    this.#overdue.add(message)
    if (this.#paused.setAside(header.topic, message)) return
    this.#inflight++
    const refusal = await ports.publish(unwrap(envelope, header), this.#paused)
    this.#inflight--
    if (this.#isStopped) return
    if (refusal !== undefined && lacksSpace(refusal)) this.#retry(message, refusal)
    else this.#settle(message, refusal === undefined ? 'done' : 'denied')
    this.#scheduleWake()
  }

  #retry(message: DelayedMessage, refusal: Refusal): void {
    const nowMs = this.#ports.clock.wallNow()
    this.#failures++
    this.#lastError = { text: refusal.detail, atMs: nowMs }
    message.attemptAtMs = nowMs + RETRY_MS
    this.#waiting.add(message)
  }

  #settle(message: DelayedMessage, outcome: 'done' | 'reject' | SenderDiscard): void {
    const { delivery, usage } = message
    const { name, deadLetters } = this.definition
    if (outcome === 'reject') this.#withdrawnLog.note(deadLetters ?? defaultDeadLettersOf(name))
    this.#overdue.delete(message)
    if (usage !== undefined) this.#tenants.remove(usage, queuedBytes(delivery.publication))
    const error = outcome === 'reject' ? "the key of the publisher's token is no longer trusted" : undefined
    this.dispatcher.settle(this.#consumer, delivery, outcome, error)
  }

  /** Resolves to the number of discarded messages once that is stored, or to undefined if the scheduler stops first. */
  async #discard(
    matches: (message: DelayedMessage) => boolean,
    outcome: 'deleted' | 'reject' = 'deleted',
  ): Promise<number | undefined> {
    const removed = [...this.#waiting.removeWhere(matches), ...this.#paused.removeWhere(matches)]
    for (let start = 0; start < removed.length; start += DISCARDS_PER_COMMIT_MAX) {
      if (this.#isStopped) return undefined
      for (const message of removed.slice(start, start + DISCARDS_PER_COMMIT_MAX))
        this.#settle(message, outcome)
      await this.#ports.whenCommitted()
    }
    return removed.length
  }

  #sweep(): void {
    const { droppedCount } = this.dispatcher.session
    if (droppedCount > this.#droppedCount) {
      this.#droppedCount = droppedCount
      this.#dropLog.note(this.definition.name)
    }
    if (!this.#ports.mayPublish()) return
    const registry = this.#ports.tenants()
    const deleted = new Set([...this.#tenants.values()].filter(tenant => isDeleted(tenant, registry)))
    if (deleted.size > 0) void this.#discard(({ usage }) => usage !== undefined && deleted.has(usage))
    for (const key of this.#keys.values()) void this.#rejectIfWithdrawn(key)
    this.#scheduleWake()
  }

  /** Does not wait until the messages are due, so that one redrive after a routine rotation lets them all be published on time. */
  async #rejectIfWithdrawn(key: TokenKey): Promise<void> {
    const isWithdrawn = await this.#ports.access().tokenKeys?.isWithdrawn(key.fingerprint)
    if (isWithdrawn !== true || this.#isStopped || !this.#ports.mayPublish()) return
    if (this.#keys.get(key.fingerprint) !== key) return
    this.#keys.delete(key.fingerprint)
    await this.#discard(message => message.key === key, 'reject')
  }
}
