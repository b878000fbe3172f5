/** Assembles the MQTT layer of a node: the services that connections share, and the events that affect all of them. */
import { ConnectionEndLog } from '../../core/logging/connection-end-log.ts'
import { withoutFormerCap } from '../../core/capped-expiry.ts'
import { GrapevineError } from '../../core/errors.ts'
import { ExpirySweeper } from '../../core/expiry/expiry-sweeper.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { AccessPolicy } from '../../core/ports/access-policy.ts'
import type { MemoryHolder } from '../../core/ports/memory.ts'
import type { RetainedIndex, RetainedJournal, RetainedPayloads } from '../../core/ports/retained.ts'
import type { StoredSession } from '../../core/ports/storage/session-journal.ts'
import type { MessageId } from '../../core/publication.ts'
import { BufferPool } from './connection/buffer-pool.ts'
import type { ConnectionServices } from './connection/connection-services.ts'
import { ConnectLimits } from './connection/connect-limits.ts'
import { ConnectMemory } from './connection/connect-memory.ts'
import type { CurrentAccess, NodeServices } from './mqtt-services.ts'
import { newMqttStats } from './mqtt-stats.ts'
import type { MqttOptions } from './mqtt-options.ts'
import { OwnPublications } from './own-publications.ts'
import { PresenceEvents } from './presence-events.ts'
import { QueueTrimmer } from './session/queue-trimmer.ts'
import { sessionBacklogs, type SessionSweeper } from './session/message-expiry.ts'
import { QueueRoomChanges } from './session/queue-room-changes.ts'
import { QueueReader } from './session/queue-reader.ts'
import { OutputScheduler } from './connection/output-scheduler.ts'
import { FailedPublishes } from './connection/failed-publishes.ts'
import { RefusedRequests } from './connection/refused-requests.ts'
import { OverlappingSubscriptions } from './session/overlapping-subscriptions.ts'
import { RetainedRepeats } from './retained/retained-repeats.ts'
import { deliverLate, stopLateDelivery } from './retained/late-delivery.ts'
import { RetainedMessages } from './retained/retained-messages.ts'
import { SessionRegistry } from './session/session-registry.ts'
import { InflightWindows } from './session/inflight-windows.ts'
import { SlowSubscribers } from './session/slow-subscribers.ts'
import { SysTopics } from './sys-topics.ts'
import { PublishDecoder } from './wire/publish-decoder.ts'
import { PublishEncoder } from './wire/publish-encoder.ts'
import { PublishIngress } from './publish-ingress.ts'
import { ClientWarning } from './client-warning.ts'

/** The MQTT layer's dependencies on the rest of the node. */
export interface MqttPorts extends NodeServices, Pick<ConnectionServices, 'queues' | 'links'> {
  readonly retainedIndex: RetainedIndex
  readonly retainedJournal: RetainedJournal
  readonly retainedPayloads: RetainedPayloads
  /** The initial access policy; see `MqttBroker.setAccess`. */
  readonly access: AccessPolicy
}

const SWEEP_RETAINED_MS = 60_000

export class MqttBroker {
  readonly sessions: SessionRegistry
  readonly retained: RetainedMessages
  readonly repeats: RetainedRepeats
  readonly ingress: PublishIngress
  readonly publications: OwnPublications
  /** Undefined unless `mqtt.presenceEvents` is set. */
  readonly presence: PresenceEvents | undefined
  readonly stats = newMqttStats()
  readonly slow: SlowSubscribers
  readonly windows: InflightWindows
  readonly ended: ConnectionEndLog
  readonly #ports: MqttPorts
  readonly #reader: QueueReader
  readonly #sweeper: SessionSweeper
  readonly #options: MqttOptions
  readonly #scheduler: OutputScheduler
  readonly #trimmer: QueueTrimmer
  #retainedSweep: Timer
  readonly #access: CurrentAccess
  #sys: SysTopics | undefined

  constructor(ports: MqttPorts, options: MqttOptions) {
    const { retainedIndex, retainedJournal, retainedPayloads, access, ...rest } = ports
    this.#ports = ports
    this.#options = options
    this.#access = { policy: access }
    this.ended = new ConnectionEndLog(ports.clock, ports.logger)
    this.#scheduler = new OutputScheduler(ports.clock)
    this.slow = new SlowSubscribers(ports)
    this.windows = new InflightWindows(options, this.stats.queued)
    this.#reader = new QueueReader(ports)
    this.#sweeper = new ExpirySweeper(ports, sessionBacklogs(ports.journal))
    this.#trimmer = new QueueTrimmer(ports)
    const { stats, ended, slow } = this
    const shared = {
      ...rest,
      options,
      stats,
      ended,
      slow,
      sharedRecipients: new Set<string>(),
      passOnDenied: (clientId: string) => this.sessions.orphans.takeDenied(this.sessions.held.get(clientId)!),
      trimmer: this.#trimmer,
      access: this.#access,
      scheduler: this.#scheduler,
    }
    this.retained = new RetainedMessages(retainedIndex, retainedJournal, retainedPayloads, shared)
    this.repeats = new RetainedRepeats(this.retained, shared)
    const ingress = (this.ingress = new PublishIngress({ ...shared, retained: this.retained }))
    this.publications = new OwnPublications({
      ...shared,
      ingress,
      phase: () => {
        const { takesConnects, drainsInProcess, connectionCount } = this.sessions
        if (!takesConnects) return 'starting'
        return drainsInProcess && connectionCount === 0 ? 'drained' : 'serving'
      },
    })
    if (options.presenceEvents === true)
      this.presence = new PresenceEvents({
        ...shared,
        publications: this.publications,
        saveSession: clientId => this.sessions.held.get(clientId)?.saveRecord(),
      })
    const lingering = new Set<MemoryHolder>()
    this.sessions = new SessionRegistry({
      ...shared,
      lingering,
      ingress,
      publications: this.publications,
      presence: this.presence,
      reader: this.#reader,
      sweeper: this.#sweeper,
      roomChanges: new QueueRoomChanges(shared),
      windows: this.windows,
      overlaps: new OverlappingSubscriptions(options, ports.logger),
      repeats: this.repeats,
      retained: this.retained,
      pool: new BufferPool(),
      connectMemory: new ConnectMemory(),
      connectLimits: new ConnectLimits(ports.clock, options.limits),
      decoder: new PublishDecoder(options.topicLevelsMax),
      encoder: new PublishEncoder(),
      refused: new RefusedRequests(ports.clock, ports.logger, ports.events),
      failedPublishes: new FailedPublishes(ports, stats),
      overRateLimit: new ClientWarning(
        ports,
        'clients exceed the rate limit (limits.publishesPerSecond or limits.publishBytesPerSecond); they are throttled or refused according to limits.publishExcess',
        { event: 'client.rate-limited' },
      ),
      overQuota: new ClientWarning(
        ports,
        'subscriptions were refused: a session reached sessions.subscriptionsMax or sessions.wildcardLevelsMax, or its tenant reached its share of the wildcard filters and shared subscriptions of this node',
        { event: 'client.subscription-limit' },
      ),
    })
    ports.room.watchMemory?.(this.sessions.connections)
    ports.room.watchMemory?.(lingering)
    const late = { index: ports.index, clock: ports.clock, retained: this.retained, repeats: this.repeats }
    this.retained.unroutedListeners.add(entry => {
      if (this.retained.sharing?.storedUnrouted(entry) !== true) deliverLate(late, entry)
    })
    this.retained.onDiscarded = message => this.repeats.discarded(message)
    this.retained.onIgnored = message => this.repeats.ignored(message)
    this.retained.onRestamp = topic => stopLateDelivery(late, topic)
    this.#retainedSweep = this.#scheduleSweep()
  }

  /**
   * Restores state from the journals; call before accepting clients. Returns the ids of unfinished QoS 2 publications
   * received here: local sessions already have them, but the publisher may retransmit them through another node.
   * A replica that is not yet promoted passes `whenPromoted`, which is awaited once the sessions are read.
   */
  async restore(whenPromoted?: () => Promise<void>): Promise<readonly MessageId[]> {
    const delivered: MessageId[] = []
    const retainedAtMs = await this.retained.restore(() => this.#assertFits())
    // The journal does not record which messages were sent, so load at least as many as a client could have had in flight.
    const { queueWindow, inflightMax, expiryIntervalMax } = this.#options
    const restore = (loaded: StoredSession): void => {
      this.#assertFits()
      const { session } = loaded
      const stored = session.mayBeCapped
        ? { ...loaded, session: withoutFormerCap(session, expiryIntervalMax) }
        : loaded
      this.presence?.restored(stored)
      this.sessions.restore(stored)
      for (const { id, isFromElsewhere } of stored.received) {
        if (id !== undefined && isFromElsewhere !== true) delivered.push(id)
      }
    }
    const queuedMax = Math.max(queueWindow, inflightMax)
    if (whenPromoted === undefined) await this.#ports.journal.load(restore, queuedMax, true)
    else await this.#preload(restore, queuedMax, whenPromoted)
    if (this.#ports.room.isHeapAmple === false) this.#loadColdSessions()
    this.sessions.wills.restored(retainedAtMs)
    // Without the sweep that it has missed, this node would disagree with its peers until the next one.
    this.retained.sweep(this.#ports.timeline.now() - (this.#ports.clock.wallNow() % SWEEP_RETAINED_MS))
    return delivered
  }

  /** A session takes up to four times as much memory once it is loaded. If that is too much, the start must fail, not the running node. */
  #loadColdSessions(): void {
    const { cold } = this.sessions.held
    for (const clientId of cold.clientIds()) {
      this.#assertFits()
      cold.load(clientId)
    }
  }

  /**
   * Loads a replica ahead of its promotion. Its owner may be serving until then, so no expiry, will delay or wait for a tail starts
   * earlier.
   */
  async #preload(
    restore: (stored: StoredSession) => void,
    queuedMax: number,
    whenPromoted: () => Promise<void>,
  ): Promise<void> {
    const postponed: StoredSession[] = []
    const connected: string[] = []
    const take = (stored: StoredSession): void => {
      const { session, staged, orphanSet, known } = stored
      if ((session.tails ?? staged ?? orphanSet) !== undefined || known.length > 0) postponed.push(stored)
      else {
        restore(stored)
        if (session.disconnectedAtMs === undefined) connected.push(session.clientId)
      }
    }
    await this.#ports.journal.load(take, queuedMax, true)
    await whenPromoted()
    const nowMs = this.timeline.now()
    const { cold, loaded } = this.sessions.held
    cold.disconnectedAtMs = nowMs
    for (const clientId of connected) {
      const session = loaded.get(clientId)
      if (session !== undefined) session.disconnectedAtMs = nowMs
    }
    for (const stored of postponed) restore(stored)
  }

  /** Throws HEAP_TOO_SMALL if the heap is nearly exhausted, before V8 would abort the process. */
  #assertFits(): void {
    if (!this.#ports.room.isExhausted) return
    throw new GrapevineError(
      'HEAP_TOO_SMALL',
      'the stored data does not fit in the heap, so the node cannot start; no data is lost: ' +
        'add memory or raise the heap limit, for example with NODE_OPTIONS=--max-old-space-size=4096 (MiB)',
    )
  }

  /** Starts accepting waiting and future CONNECTs. `version` is the Grapevine version, published under `$SYS`. */
  serve(version: string): void {
    this.presence?.start()
    this.sessions.serve()
    this.#sweeper.start()
    const { sysIntervalMs } = this.#options
    if (sysIntervalMs === 0) return
    const { sessions, retained, stats } = this
    this.#sys = new SysTopics({ ...this.#ports, sessions, retained, stats }, version, sysIntervalMs)
  }

  get timeline(): MqttPorts['timeline'] {
    return this.#ports.timeline
  }

  get access(): AccessPolicy {
    return this.#access.policy
  }

  /**
   * Atomically replaces the users and ACL and rechecks every session. Returns the number of clients disconnected
   * because they are no longer accepted. Without `policy`, rechecks against the current one, discarding cached
   * decisions.
   */
  setAccess(policy = this.#access.policy): number {
    this.#access.policy = policy
    return this.sessions.reauthorize()
  }

  /** Resumes publishers that were paused because a peer queue was full. */
  wake(): void {
    this.#scheduler.wake()
  }

  setPublishersPaused(isPaused: boolean): void {
    this.ingress.isPaused = isPaused
    if (!isPaused) this.wake()
  }

  /** Disconnects all clients and stops the timers. */
  stop(): void {
    this.#sys?.stop()
    this.presence?.stop()
    this.#retainedSweep.cancel()
    this.retained.stop()
    this.repeats.stop()
    this.publications.stop()
    this.sessions.stop()
    this.ended.summarize(true)
    this.#reader.stop()
    this.#sweeper.stop()
    this.#trimmer.stop()
  }

  /** All nodes sweep on the minute and drop the same tombstones. Otherwise their checksums would differ whenever deletions are frequent. */
  #scheduleSweep(): Timer {
    const { clock, timeline } = this.#ports
    const delayMs = SWEEP_RETAINED_MS - (clock.wallNow() % SWEEP_RETAINED_MS)
    const dueMs = timeline.now() + delayMs
    return clock.schedule(delayMs, () => {
      this.#retainedSweep = this.#scheduleSweep()
      this.retained.sweep(dueMs)
    })
  }
}
