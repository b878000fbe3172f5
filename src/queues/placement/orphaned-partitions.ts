/**
 * Moves the messages of orphaned partitions to their queue.
 *
 * A partition is orphaned if its queue was declared again or resized in a coordination store that had lost the latest declaration, and the
 * queue now has no partition of its name, or another node owns that one (orphan-detection.ts). Nobody deleted its messages, so it passes
 * them on like a partition that a resize has replaced. Invariant: a message leaves only once the queue's current partitions exist and have
 * stored it.
 */
import type { Incarnation, NodeId } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { QueueCounters, QueueDeclaration, QueuePart } from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import type { MqttServices } from '../../mqtt/mqtt-services.ts'
import type { SessionRegistry } from '../../mqtt/session/session-registry.ts'
import { lateMessageOf } from '../partition/dead-letter.ts'
import { metadataOf, withMetadata } from '../partition/message-metadata.ts'
import type { Item } from '../partition/queue-consumers.ts'
import { QueueDispatcher } from '../partition/queue-dispatcher.ts'
import type { QueueSession } from '../partition/queue-session.ts'

/** Time for the other nodes to learn the current partitions' routes too. Until then an orphan keeps every message that reaches it. */
const SETTLE_MS = 2000

export interface OrphanedPartitionsPorts {
  readonly clock: Clock
  readonly nodeId: NodeId
  readonly sessions: SessionRegistry
  readonly services: Pick<MqttServices, 'ownership'>
  /** Resolves to true once the message is stored on, or in the outbox for, each destination node; to false if its queue refuses it. */
  readonly publish: (publication: Publication) => Promise<boolean>
  /** Resolves to true if this node routes to all current partitions of the queue. */
  readonly isRouted: (queue: string) => Promise<boolean>
  readonly isMember: (incarnation: Incarnation) => boolean
  /** Calls back once no other node has messages for this one. Never calls back while a node is awaited in a replaced store. */
  readonly whenFlushed: (done: () => void) => void
}

interface Orphan {
  readonly session: QueueSession
  readonly dispatcher: QueueDispatcher
  /** When this node first had routes to the queue's current partitions. */
  routedMs: number | undefined
  isFlushed: boolean
}

export class OrphanedPartitions {
  readonly #ports: OrphanedPartitionsPorts
  readonly #totals: QueueCounters
  /** By partition name. */
  readonly #orphans = new Map<string, Orphan>()

  constructor(ports: OrphanedPartitionsPorts, totals: QueueCounters) {
    this.#ports = ports
    this.#totals = totals
  }

  /** Starts or continues emptying the partition, and deletes it when no more messages can arrive. Call periodically. */
  advance(session: QueueSession, declaredAs: QueueDeclaration, queue: QueueDeclaration): void {
    const { clock, sessions, isRouted, isMember, whenFlushed } = this.#ports
    const { name } = declaredAs
    if (this.#orphans.get(name)?.session !== session) this.close(name)
    const orphan = this.#orphans.get(name) ?? this.#open(session, declaredAs, queue)
    if (orphan.routedMs === undefined)
      void isRouted(queue.name).then(hasRoutes => hasRoutes && (orphan.routedMs ??= clock.now()))
    else if (clock.now() - orphan.routedMs >= SETTLE_MS) {
      session.isMember = isMember
      session.pump()
    }
    if (session.queue.size > 0 || session.tails.length > 0) return
    if (orphan.isFlushed || sessions.isDraining) {
      this.close(name)
      sessions.held.endOwned(session, 'anew')
    } else if (session.isMember !== undefined) whenFlushed(() => (orphan.isFlushed = true))
  }

  /** Stops emptying the partition, if it is an orphan. */
  close(name: string): void {
    const orphan = this.#orphans.get(name)
    if (orphan === undefined) return
    this.#orphans.delete(name)
    const { session, dispatcher } = orphan
    dispatcher.close()
    session.isMember = undefined
    if (session.client === dispatcher) session.detach()
  }

  stop(): void {
    for (const { dispatcher } of this.#orphans.values()) dispatcher.close()
    this.#orphans.clear()
  }

  #open(session: QueueSession, declaredAs: QueueDeclaration, queue: QueueDeclaration): Orphan {
    const { clock, nodeId, services, publish } = this.#ports
    session.services.logger.warn(
      'a queue was declared again or resized after the coordination store lost its declaration: moving the messages of a surplus partition to its current partitions',
      {
        event: 'queue.partition-orphaned',
        queue: queue.name,
        partition: declaredAs.name,
        count: session.queue.size,
      },
    )
    const part: QueuePart = { ...ONLY_PARTITION, ...declaredAs.part, of: queue, isHeld: false, isOver: true }
    const declaration = { ...declaredAs, part }
    const transfer = ({ position, publication }: Item): Promise<boolean> =>
      publish(
        lateMessageOf(
          { position, publication: adopted(publication, queue) },
          { name: queue.name, id: declaredAs.id },
        ),
      )
    const dispatcher = new QueueDispatcher(session, {
      clock,
      nodeId,
      totals: this.#totals,
      declaration: () => declaration,
      mayAcknowledge: () => session.isMember !== undefined && services.ownership.mayAcknowledge(),
      transfer,
      onLost: () => this.#orphans.delete(declaredAs.name),
    })
    const orphan: Orphan = { session, dispatcher, routedMs: undefined, isFlushed: false }
    this.#orphans.set(declaredAs.name, orphan)
    // With a client, the session is not idle, so a drain does not migrate it. Its next owner could not tell it from a deleted partition.
    session.disconnectedAtMs = undefined
    session.open(declaredAs)
    session.client = dispatcher
    return orphan
  }
}

const ONLY_PARTITION = { label: '0', index: 0, count: 1, resizeNumber: 0, from: 0, to: 0 }

/** Prefixes a connector's message id with the new queue's id, without which that queue would not trust the message's origin record. */
function adopted(publication: Publication, queue: QueueDeclaration): Publication {
  const { origin } = metadataOf(publication)
  if (origin === undefined || origin.startsWith(`${queue.id}-`)) return publication
  return withMetadata(publication, { origin: `${queue.id}-${origin}` })
}
