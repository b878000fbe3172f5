/**
 * Resizes a queue: the old and new partitions coexist until the old ones are empty.
 *
 * Each node switches once all members have routes to all new partitions, then sends the old ones a marker message, after its earlier
 * publications. Nodes therefore switch together, so that a publisher can move between them, and the new partitions stay empty while any
 * member issues stream offsets that cover only the old ones. Invariant: only the publishing node chooses between old and new partitions.
 * The new partitions of an ordered queue deliver nothing until every node has switched and the old partitions are empty. An offline node
 * gets `OFFLINE_WAIT_MS` to switch.
 */
import type { QueueRecords } from '../queue-records.ts'
import type { Incarnation } from '../../../core/ids.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { Forwarder, LocalIndex, RemoteIndex } from '../../../core/ports/routing.ts'
import type { QueueCounters, QueueDeclaration } from '../../../core/ports/queues.ts'
import { resizeMarkerTopic, queueClientId } from '../../../core/queues/queue-names.ts'
import { partitionRoute, partsOf } from '../../../core/queues/queue-partitions.ts'
import type { MqttBroker } from '../../mqtt/mqtt-broker.ts'
import { QueueSession } from '../partition/queue-session.ts'

export interface ResizerPorts {
  readonly clock: Pick<Clock, 'now' | 'schedule'>
  readonly records: QueueRecords
  readonly mqtt: Pick<MqttBroker, 'sessions' | 'publications'>
  readonly router: { resizeNumber: number }
  readonly local: Pick<LocalIndex, 'hasPart'>
  readonly remote: Pick<RemoteIndex, 'matchParts'>
  readonly forwarder: Pick<Forwarder, 'whenFlushed'>
  /** Incarnations of the nodes that may publish; undefined if some are unknown. */
  readonly incarnations: () => readonly Incarnation[] | undefined
  /** Persists the resize number that this node has switched to across restarts. */
  readonly memory: { readonly resizeNumber: number; noteResize(resizeNumber: number): void }
  /** Last incarnations of the offline nodes, whose outboxes may hold messages for old partitions; 0 if unknown. */
  readonly offlineIncarnations: () => readonly Incarnation[]
  readonly countersOf: (partition: string) => QueueCounters | undefined
  readonly others: () => readonly Pick<Member, 'state' | 'routedResizeNumber'>[]
  /** Tells the other members the latest resize number to whose new partitions this node is ready to switch. */
  readonly announceRouted: (resizeNumber: number) => void
  /** Called when `isReady` may have become true. */
  readonly onReady: () => void
}

/** During a resize, the marker message is sent to the old partitions once per this many calls of `check`. */
const CHECKS_PER_MARKER = 3
/** How long an ordered queue waits for an offline node to switch. It is meant to cover a restart or a failover. */
const OFFLINE_WAIT_MS = 60_000
/**
 * Short, so that all nodes switch an ordered queue at almost the same time. If a publisher moves from a node that has switched to one that
 * has not, its messages can be reordered.
 */
const SWITCH_POLL_MS = 20
/** Longest time that a starting node delays serving until it can switch to an ordered queue's new partitions, whose nodes may be down. */
const START_WAIT_MS = 5000

export class QueueResizer {
  readonly #ports: ResizerPorts
  #checks = 0
  #routedResizeNumber = 0
  #pollTimer: Timer | undefined
  #startByMs: number | undefined
  /** Ids of old local partitions that are waiting for messages in flight. */
  readonly #flushing = new Set<string>()
  /** Per old local partition, the time at which it began to wait for offline nodes. */
  readonly #waitingSinceMs = new WeakMap<QueueSession, number>()

  constructor(ports: ResizerPorts) {
    this.#ports = ports
  }

  /** Advances the resizes: switches routing to new partitions, sends markers and closes old partitions. Call periodically. */
  check(): void {
    const resized = this.#resized()
    if (resized.length === 0) return
    this.#switchGeneration()
    const isDue = this.#checks++ % CHECKS_PER_MARKER === 0
    for (const declaration of resized) {
      const { older, resizeNumber = 0 } = declaration
      if (older === undefined) continue
      if (isDue && this.#ports.router.resizeNumber >= resizeNumber) this.#sendMarker(declaration)
      for (const part of partsOf(declaration)) if (part.part?.to === resizeNumber) this.#close(part)
    }
  }

  /** True if a starting node may serve publishers. The first call starts `START_WAIT_MS`. */
  isReady(): boolean {
    this.check()
    const nowMs = this.#ports.clock.now()
    this.#startByMs ??= nowMs + START_WAIT_MS
    return !this.#isBehind() || nowMs >= this.#startByMs
  }

  stop(): void {
    this.#pollTimer?.cancel()
  }

  /** True while this node still publishes to the old partitions of an ordered queue. */
  #isBehind(): boolean {
    return this.#resized().some(
      ({ ordered, resizeNumber = 0 }) => ordered === true && resizeNumber > this.#ports.router.resizeNumber,
    )
  }

  /** Returns the queues that have ever been resized, in the order of the resizes. */
  #resized(): readonly QueueDeclaration[] {
    return [...this.#ports.records.all()]
      .filter(({ resizeNumber = 0 }) => resizeNumber > 0)
      .sort((a, b) => (a.resizeNumber ?? 0) - (b.resizeNumber ?? 0))
  }

  /** Switches routing to the new partitions, in the order of the resizes, so that one number identifies all applied resizes. */
  #switchGeneration(): void {
    const { router, memory } = this.#ports
    for (const declaration of this.#resized()) {
      const { resizeNumber = 0, older, ordered } = declaration
      if (resizeNumber <= router.resizeNumber) continue
      // Do not wait for routes if an earlier incarnation has switched, since this one may repeat publications that went to the new
      // partitions. Do not wait either once the old partitions are empty, since they are then being deleted.
      const mayWait = resizeNumber > memory.resizeNumber && older !== undefined && older.open.length > 0
      if (mayWait && !this.#isRouted(declaration)) break
      if (resizeNumber > this.#routedResizeNumber)
        this.#ports.announceRouted((this.#routedResizeNumber = resizeNumber))
      if (mayWait && !this.#areOthersRouted(resizeNumber, ordered === true)) break
      router.resizeNumber = resizeNumber
      memory.noteResize(resizeNumber)
    }
    if (this.#resized().some(({ resizeNumber = 0 }) => resizeNumber > router.resizeNumber))
      this.#pollTimer ??= this.#ports.clock.schedule(SWITCH_POLL_MS, () => this.#poll())
  }

  #poll(): void {
    this.#pollTimer = undefined
    this.#switchGeneration()
    if (!this.#isBehind() || this.#ports.clock.now() >= (this.#startByMs ?? Infinity)) this.#ports.onReady()
  }

  /** For an ordered queue, ignores starting members, which wait up to `START_WAIT_MS` for routes before serving. */
  #areOthersRouted(resizeNumber: number, isOrdered: boolean): boolean {
    return this.#ports
      .others()
      .every(
        ({ state, routedResizeNumber = resizeNumber }) =>
          (isOrdered && state === 'joining') || routedResizeNumber >= resizeNumber,
      )
  }

  #isRouted(declaration: QueueDeclaration): boolean {
    const { local, remote } = this.#ports
    const { name, resizeNumber } = declaration
    // A partition subscribes to `resizeMarkerTopic` last, once it is on disk, so its other routes are known if this one is.
    const last = resizeMarkerTopic(name)
    const elsewhere = new Set(
      remote.matchParts(last).flatMap(({ group, filter }) => (filter === last ? [group] : [])),
    )
    return partsOf(declaration)
      .filter(({ part }) => part?.resizeNumber === resizeNumber)
      .map(part => partitionRoute(part) ?? '')
      .every(route => elsewhere.has(route) || local.hasPart(route, last))
  }

  #sendMarker({ name }: QueueDeclaration): void {
    this.#ports.mqtt.publications.publish({
      topic: resizeMarkerTopic(name),
      payload: new Uint8Array(0),
      qos: 1,
      retain: false,
      properties: undefined,
      expiresAtMs: undefined,
      publisher: '',
    })
  }

  /**
   * Closes an old partition if it is on this node and empty, and every current member has switched to the new partitions. An ordered queue
   * also waits for offline nodes, up to `OFFLINE_WAIT_MS`.
   */
  #close(declaration: QueueDeclaration): void {
    const { part, id } = declaration
    const session = this.#ports.mqtt.sessions.held.get(queueClientId(declaration.name))
    const isHere = session instanceof QueueSession && session.isClaimed && session.departure === undefined
    if (part === undefined || !isHere || session.queue.size > 0 || session.tails.length > 0) return
    const { open = [] } = part.of.older ?? {}
    const hasSwitched = (incarnation: Incarnation): boolean =>
      (session.generations.get(incarnation) ?? 0) >= part.to
    if (this.#ports.incarnations()?.every(hasSwitched) !== true) return
    if (open.includes(part.index)) {
      const mayGetMore = part.of.ordered === true && !this.#ports.offlineIncarnations().every(hasSwitched)
      if (mayGetMore && this.#waitedMs(session) < OFFLINE_WAIT_MS) return
      this.#ports.records.closed(declaration, false).catch(() => undefined)
    } else if (open.length === 0 && !this.#flushing.has(id)) {
      // Until all old partitions were empty, a newly joined node could still publish to them, so wait for messages in flight.
      this.#flushing.add(id)
      this.#ports.forwarder.whenFlushed(unflushed => {
        if (unflushed.length > 0) return
        this.#flushing.delete(id)
        // Until `isOver` is committed in the session's record, a restart would treat the removed partition as an orphan.
        if (session.queue.size > 0 || !session.isCommitted(session.reservedAt)) return
        const counters = this.#ports.countersOf(declaration.name)
        this.#ports.records.closed(declaration, true, counters).catch(() => undefined)
      })
    }
  }

  #waitedMs(partition: QueueSession): number {
    const nowMs = this.#ports.clock.now()
    const sinceMs = this.#waitingSinceMs.get(partition) ?? nowMs
    this.#waitingSinceMs.set(partition, sinceMs)
    return nowMs - sinceMs
  }
}
