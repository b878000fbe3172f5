/**
 * Claims, routes and opens the partitions that this node owns.
 *
 * A partition without an owner is created by the node that `#isPreferredOwner` selects. From then on it is a session like any other, and
 * stays until it migrates or fails over. Invariant: a partition is opened only after this node has claimed its session, and is closed when
 * this node gives the session up.
 */
import { abandonTails } from '../partition/migration-pause.ts'
import { NEVER_EXPIRES } from '../../../core/limits.ts'
import type { NodeId } from '../../../core/ids.ts'
import { mix32, TopicHasher } from '../../../core/interest-hash.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { QueueDeclaration, QueueStatus } from '../../../core/ports/queues.ts'
import {
  resizeMarkerTopic,
  queueClientId,
  queueFeeds,
  routedFilters,
  queueNameOf,
} from '../../../core/queues/queue-names.ts'
import { partitionRoute, queueOfPartition, sumCounters } from '../../../core/queues/queue-partitions.ts'
import type { Publication } from '../../../core/publication.ts'
import type { MqttServices } from '../../mqtt/mqtt-services.ts'
import { deadLetterOf, lateMessageOf } from '../partition/dead-letter.ts'
import { successorOf } from './orphan-detection.ts'
import { OrphanedPartitions, type OrphanedPartitionsPorts } from './orphaned-partitions.ts'
import type { Item } from '../partition/queue-consumers.ts'
import { QueueDispatcher } from '../partition/queue-dispatcher.ts'
import { QueueSession } from '../partition/queue-session.ts'
import type { QueueRecords } from '../queue-records.ts'

const RECONCILE_INTERVAL_MS = 1000
const ROUTED_MS = 10_000
const SUBSCRIPTION_OPTIONS = {
  qos: 1,
  noLocal: false,
  retainAsPublished: false,
  subscriptionIdentifier: undefined,
} as const

export interface OwnedQueuesPorts extends OrphanedPartitionsPorts {
  readonly services: Pick<MqttServices, 'ownership' | 'barrier'>
  readonly queues: QueueRecords
  /** Like `publish`, for a dead-letter queue, which may not exist yet. */
  readonly storeDeadLetter: (letter: Publication, kind: 'default' | 'named') => Promise<boolean>
  /** The ready members that support queues. This node is among them only while it is ready. */
  readonly candidates: () => readonly NodeId[]
  /**
   * False if the member lacks a capability or retained index that the partition needs, or is dedicated to an index that it does not need.
   */
  readonly canOwn: (member: NodeId, declaration: QueueDeclaration) => boolean
  /** Asks a node to adopt an idle session. */
  readonly offer: (clientId: string, to: NodeId) => Promise<boolean>
  /**
   * Resolves to the session's owner, even an offline one; to undefined if there is no owner or it is retired. Rejects if the coordination
   * store is unavailable.
   */
  readonly ownerOf: (clientId: string) => Promise<NodeId | undefined>
  readonly isRetired: (nodeId: NodeId) => boolean
  /** Called when a partition opens here, and without a dispatcher when it closes. */
  readonly onOpenChanged: (name: string, dispatcher: QueueDispatcher | undefined) => void
  /** Called when the declaration of an open partition has been updated. */
  readonly onUpdated: (name: string, dispatcher: QueueDispatcher) => void
}

interface OwnedPartition {
  readonly session: QueueSession
  readonly dispatcher: QueueDispatcher
  declaration: QueueDeclaration
  /** True once every member routes to the partition. */
  isRouted: boolean
  /** True if the wait for `isRouted` has timed out. The next reconciliation repeats it. */
  hasWaitTimedOut: boolean
  /** Number of times the filters were announced. Only the latest announcement may set `isRouted`. */
  announcementCount: number
}

export class OwnedQueues {
  readonly totals = sumCounters([])
  readonly #ports: OwnedQueuesPorts
  readonly #open = new Map<string, OwnedPartition>()
  readonly #claiming = new Set<string>()
  /**
   * Partitions whose owner this incarnation has looked up. A partition without a session here is looked up at least once, even if another
   * node should create it, because a previous incarnation may have claimed it and crashed before storing it. A failed lookup or claim
   * removes the entry.
   */
  readonly #lookedUp = new Set<string>()
  /** Partitions that are being offered to other nodes. */
  readonly #leaving = new Set<string>()
  /** Partitions that are declared or may have a session here. */
  readonly #known = new Set<string>()
  readonly #hasher = new TopicHasher('queues')
  readonly #orphans: OrphanedPartitions
  #timer: Timer | undefined
  #isStopped = false

  constructor(ports: OwnedQueuesPorts) {
    this.#ports = ports
    this.#orphans = new OrphanedPartitions(ports, this.totals)
  }

  start(): void {
    for (const clientId of this.#ports.sessions.held.loaded.keys()) {
      const name = queueNameOf(clientId)
      if (name !== undefined) this.#known.add(name)
    }
    this.#timer = this.#ports.clock.repeat(RECONCILE_INTERVAL_MS, () => this.reconcile())
    this.reconcile()
  }

  /**
   * Closes the partitions permanently, although a pending claim, migration or admin request may still call `reconcile`. Their messages stay
   * in flight, so a new dispatcher would skip them and deliver later messages of the same keys.
   */
  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
    for (const name of this.#open.keys()) this.#close(name)
    this.#orphans.stop()
  }

  here(): readonly QueueStatus[] {
    return [...this.#open.keys()].flatMap(name => this.statusOf(name) ?? [])
  }

  /** Returns undefined unless the partition is open here and still declared. */
  statusOf(name: string): QueueStatus | undefined {
    const { nodeId, queues } = this.#ports
    const open = this.#open.get(name)
    const declaration = queues.parts.get(name)
    if (open === undefined || declaration === undefined) return undefined
    return {
      name: queueOfPartition(name),
      partition: declaration.part?.label,
      nodeId,
      isRouted: open.isRouted,
      revision: open.declaration.revision ?? 0,
      ...open.dispatcher.monitor.status(),
    }
  }

  /** Returns the dispatchers of the queue's partitions that are open on this node. */
  dispatchersOf(name: string): readonly QueueDispatcher[] {
    return [...this.#open].flatMap(([part, { dispatcher }]) =>
      queueOfPartition(part) === name ? [dispatcher] : [],
    )
  }

  /** Reconciles the open partitions with the declarations, members and sessions. */
  reconcile(): void {
    const { queues, sessions, services } = this.#ports
    if (this.#isStopped) return
    if (!queues.isKnown || !sessions.isServing || !services.ownership.mayAcknowledge()) return
    for (const name of queues.parts.keys()) this.#known.add(name)
    for (const name of this.#known) {
      const session = sessions.held.get(queueClientId(name))
      const isDisowned = session instanceof QueueSession && session.isDisowned
      const declaration = isDisowned ? undefined : queues.parts.get(name)
      if (declaration === undefined && session === undefined) {
        this.#known.delete(name)
        this.#lookedUp.delete(name)
      }
      if (!(session instanceof QueueSession)) {
        this.#close(name)
        this.#orphans.close(name)
        continue
      }
      // The session is obsolete if its queue was deleted, even if the name was declared again while this node was down.
      const isOver =
        declaration === undefined || declaration.former?.includes(session.declaredAs?.id ?? '') === true
      const open = this.#open.get(name)
      if (open !== undefined && open.session !== session) this.#close(name)
      // The declaration is gone, or has a new id, as when the queue is declared again in an emptied coordination store. Acknowledgements
      // with the old id no longer count, so take back the messages that consumers hold.
      else if (open !== undefined && open.declaration.id !== declaration?.id) this.#detach(name, session)
      // After a rival resize (`areRivalResizes`), the same partition can have another share of the messages, and so needs a new route.
      else if (open !== undefined && partitionRoute(open.declaration) !== partitionRoute(declaration))
        this.#detach(name, session)
      if (session.departure !== undefined) continue
      abandonTails(session, this.#ports.isRetired)
      const { declaredAs } = session
      const successor = successorOf(session)
      if (declaredAs !== undefined && successor !== undefined) {
        // A superseded session must be discarded instead: its messages have been delivered by a later owner.
        if (!session.mayBeStale) this.#orphans.advance(session, declaredAs, successor)
        continue
      }
      this.#orphans.close(name)
      if (isOver) sessions.held.endOwned(session, 'deleted')
      else if (sessions.isDraining && !sessions.drainKeepsSessions) this.#detach(name, session)
      else if (!session.isClaimed) void this.#claim(name)
      else if (open !== undefined && this.#open.get(name) === open) this.#update(open, declaration)
      else if (!this.#open.has(name) && !this.#leaving.has(name)) this.#serve(session, declaration)
    }
    if (sessions.isDraining) return
    for (const part of queues.parts.values()) {
      if (sessions.held.has(queueClientId(part.name))) continue
      const isFirst = this.#isPreferredOwner(part)
      if (!isFirst && this.#lookedUp.has(part.name)) continue
      this.#lookedUp.add(part.name)
      void this.#claim(part.name, isFirst)
    }
  }

  /** Migrates a local partition to another node, if that node accepts it. */
  async migrate(name: string, to: NodeId): Promise<void> {
    const session = this.#open.get(name)?.session
    if (session === undefined) return
    this.#leaving.add(name)
    this.#detach(name, session)
    try {
      await this.#ports.offer(session.clientId, to)
    } catch {
      // `reconcile` reopens the partition if it is still here.
    }
    this.#leaving.delete(name)
    this.reconcile()
  }

  /** Claims a partition that this node owns or, if `isFirst`, that has no owner. An offline owner keeps it. */
  async #claim(name: string, isFirst = true): Promise<void> {
    if (this.#claiming.has(name)) return
    this.#claiming.add(name)
    const { sessions, ownerOf, nodeId } = this.#ports
    const clientId = queueClientId(name)
    try {
      const owner = sessions.held.has(clientId) ? nodeId : await ownerOf(clientId)
      if (owner !== nodeId && (owner !== undefined || !isFirst)) return
      if (await sessions.establisher.claimUnattended(clientId, NEVER_EXPIRES)) this.reconcile()
      else this.#lookedUp.delete(name)
    } catch {
      // The coordination store is unavailable; the next round retries.
      this.#lookedUp.delete(name)
    } finally {
      this.#claiming.delete(name)
    }
  }

  #serve(session: QueueSession, declaration: QueueDeclaration): void {
    const { name } = declaration
    const { clock, nodeId, services, queues, onOpenChanged } = this.#ports
    const current = (): QueueDeclaration => queues.parts.get(name) ?? declaration
    const dispatcher = new QueueDispatcher(session, {
      clock,
      nodeId,
      totals: this.totals,
      declaration: current,
      mayAcknowledge: () => services.ownership.mayAcknowledge(),
      transfer: (message, queue) => this.#transfer(message, current(), queue),
      onLost: () => this.#close(name),
    })
    const open: OwnedPartition = {
      session,
      dispatcher,
      declaration,
      isRouted: false,
      hasWaitTimedOut: false,
      announcementCount: 0,
    }
    this.#open.set(name, open)
    session.setRoute(declaration)
    this.#subscribe(open)
    session.disconnectedAtMs = undefined
    session.open(declaration)
    session.client = dispatcher
    this.#announce(open)
    onOpenChanged(name, dispatcher)
    session.pump()
  }

  /** Applies updated options to an open partition without closing it; the dispatcher reads the declaration on each use. */
  #update(open: OwnedPartition, declaration: QueueDeclaration): void {
    if (open.hasWaitTimedOut) this.#awaitRoutes(open, open.announcementCount)
    const { filters, revision, part } = open.declaration
    // The session stores `isOver` too, or it would become an orphan when the resize removes it.
    if (revision === declaration.revision && part?.isOver === declaration.part?.isOver) return
    open.declaration = declaration
    open.session.open(declaration)
    this.#ports.onUpdated(declaration.name, open.dispatcher)
    if (JSON.stringify(filters) === JSON.stringify(declaration.filters)) return
    open.isRouted = false
    this.#subscribe(open)
    this.#announce(open)
  }

  /** Makes the session's subscriptions match the declaration. */
  #subscribe({ session: { subscriptions }, declaration }: OwnedPartition): void {
    const queue = queueOfPartition(declaration.name)
    const filters = [...routedFilters(declaration), ...queueFeeds(queue)]
    const wanted = new Set([...filters, resizeMarkerTopic(queue)])
    for (const filter of filters)
      // In a partitioned queue, add existing subscriptions again: they may have been restored before the `partitionRoute` was known.
      if (declaration.part !== undefined || subscriptions.get(filter) === undefined)
        subscriptions.add({ filter, ...SUBSCRIPTION_OPTIONS })
    // Removed last, so that other nodes keep routing the topics that both an old and a new filter match.
    for (const [filter] of [...subscriptions]) if (!wanted.has(filter)) subscriptions.remove(filter)
  }

  /**
   * After the commit, subscribes to the resize marker if the session has a `partitionRoute`, and waits for the routes to propagate. In a
   * resize, nodes wait for that subscription, so that they do not switch to a partition that is not stored yet.
   */
  #announce(open: OwnedPartition): void {
    const { sessions } = this.#ports
    const { session, declaration } = open
    const { name } = declaration
    const number = ++open.announcementCount
    open.hasWaitTimedOut = false
    sessions.commits.whenCommitted(() => {
      if (this.#open.get(name) !== open) return
      if (session.partitionRoute !== undefined)
        session.subscriptions.add({
          filter: resizeMarkerTopic(queueOfPartition(name)),
          ...SUBSCRIPTION_OPTIONS,
        })
      this.#awaitRoutes(open, number)
    })
  }

  #awaitRoutes(open: OwnedPartition, announcement: number): void {
    open.hasWaitTimedOut = false
    this.#ports.services.barrier.whenApplied('all', ROUTED_MS, isApplied => {
      if (open.announcementCount !== announcement) return
      open.isRouted = isApplied
      open.hasWaitTimedOut = !isApplied
    })
  }

  /** Closes the partition and detaches its dispatcher, so that the session has no client and can be offered to another node. */
  #detach(name: string, session: QueueSession): void {
    this.#close(name)
    if (session.client !== undefined) session.detach()
  }

  #close(name: string): void {
    const open = this.#open.get(name)
    if (open === undefined) return
    this.#open.delete(name)
    open.dispatcher.close()
    this.#ports.onOpenChanged(name, undefined)
  }

  async #transfer(message: Item, from: QueueDeclaration, to: string): Promise<boolean> {
    const { queues, publish, storeDeadLetter } = this.#ports
    const queue = { id: from.id, name: queueOfPartition(from.name) }
    const { reason, error } = message
    const isLate = to === queue.name || reason === undefined
    if (isLate) return queues.get(to) !== undefined && publish(lateMessageOf(message, queue))
    const kind = from.deadLetters === undefined ? 'default' : 'named'
    return storeDeadLetter(deadLetterOf(message, queue, to, reason, error), kind)
  }

  /**
   * True if this node should create the partition. With rendezvous hashing, all ready nodes that see the same `candidates` agree;
   * successive partitions go to successive nodes in the ranking.
   */
  #isPreferredOwner(declaration: QueueDeclaration): boolean {
    const { candidates, canOwn, nodeId } = this.#ports
    if (!canOwn(nodeId, declaration)) return false
    const { name: own, part } = declaration
    const name = queueOfPartition(own)
    const nodes = candidates().filter(candidate => canOwn(candidate, declaration))
    const scoreOf = (candidate: NodeId): number => {
      this.#hasher.hash(`${name}\n${candidate}`)
      return mix32(this.#hasher.low) >>> 0
    }
    const score = scoreOf(nodeId)
    const before = nodes.filter(candidate => candidate !== nodeId && scoreOf(candidate) >= score)
    return before.length === (part?.index ?? 0) % Math.max(1, nodes.length)
  }
}
