/**
 * Redistributes orphaned shared-subscription messages to the other group members, local or remote, in their original order (PROTOCOL 12).
 * They come from an ended session, a migration tail (`leave`), a client that cannot receive them (`takeDenied`), or a backlog that other
 * members can take (`move`). The messages of an `OrphanSet` come from one session.
 *
 * One page per set is in flight at a time, which bounds the work per turn and lets the receiver set the pace. The
 * router picks the member, and drops the message if the group is empty. A message can be orphaned any number of times,
 * until it expires. Invariant: a journaled message stays in the journal until its receiver has accepted it as durably as a
 * normal publish. A crash therefore loses no journaled message, but the page in flight is sent again, and may be delivered twice
 * at QoS 1. A deleted tenant's messages are dropped, because their group may now belong to a new tenant of that name.
 */
import { CountingAcceptance } from '../../../core/counting-acceptance.ts'
import type { NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import { oncePerTurn } from '../../../core/once-per-turn.ts'
import type {
  OrphanSetId,
  QueuedRecord,
  SessionRecord,
  StoredSession,
} from '../../../core/ports/storage/session-journal.ts'
import { packetBytesOf } from '../../../core/publication.ts'
import { CommitWaiters } from './commit-waiters.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { OrphanedMessage, Session } from './session.ts'

interface OrphanSet {
  /** Identifies the orphaned messages in the journal; undefined if the session was not journaled. */
  readonly id: OrphanSetId | undefined
  readonly messages: readonly OrphanedMessage[]
  acceptedCount: number
  /** For a `move`: the planned node of each message, by position. */
  readonly nodes?: ReadonlyMap<number, NodeId>
  readonly onDone?: () => void
}

type OrphanServices = Pick<MqttServices, 'journal' | 'router' | 'ownership' | 'clock' | 'timeline' | 'stats'>

export class OrphanedMessages {
  readonly #services: OrphanServices
  readonly #commits: CommitWaiters
  /** The orphan sets that have messages left and no page in flight. */
  readonly #waiting = new Set<OrphanSet>()
  #isServing = false
  readonly #turnSoon: () => void
  /** Number of messages still to be redistributed. */
  count = 0

  constructor(services: OrphanServices) {
    this.#services = services
    this.#commits = new CommitWaiters(services.journal, services.clock)
    this.#turnSoon = oncePerTurn(services.clock, () => this.#turn())
  }

  /** Deletes an ended session from the journal, except for its orphaned messages, which are queued for redistribution. */
  add(session: Session, messages: readonly OrphanedMessage[]): void {
    const { journal } = this.#services
    const { clientId, isJournaled } = session
    if (messages.length === 0 || session.isTenantDeleted) {
      if (isJournaled) journal.deleteSession(clientId)
      return
    }
    const positions = messages.map(({ position }) => position)
    this.#enter({
      id: isJournaled ? journal.endWithOrphans(ownerRecordOf(session), positions) : undefined,
      messages,
      acceptedCount: 0,
    })
  }

  /**
   * Redistributes shared-subscription messages that the client must not receive, because it has since unsubscribed [MQTT-3.10.4-2] or may
   * not read them. Must be called within a journal batch.
   */
  leave(session: Session, entries: readonly QueuedRecord[]): void {
    const messages = entries.filter(isOrphaned)
    if (messages.length === 0 || session.isTenantDeleted) return
    this.#enter(this.#store(session, messages))
  }

  #store(session: Session, messages: readonly (QueuedRecord & OrphanedMessage)[]): OrphanSet {
    return {
      id: session.isJournaled ? this.#services.journal.leave(ownerRecordOf(session), messages) : undefined,
      messages,
      acceptedCount: 0,
    }
  }

  /**
   * Moves messages that were taken from the session's queue, at least one, to `nodes`, which is keyed by position. Resolves when all are
   * accepted, or never if the node stops first.
   */
  move(session: Session, taken: readonly QueuedRecord[], nodes: ReadonlyMap<number, NodeId>): Promise<void> {
    const { journal } = this.#services
    const { promise, resolve } = Promise.withResolvers<void>()
    journal.atomically(() => {
      const orphanSet = { ...this.#store(session, taken.filter(isOrphaned)), nodes, onDone: resolve }
      for (const { position } of taken) session.forget(position)
      this.count += taken.length
      this.#redistributePage(orphanSet, taken.length)
    })
    session.pump()
    return promise
  }

  /**
   * Redistributes the waiting shared-subscription messages that the session's client may not read, or that are too large for it. Call it
   * when either may have changed. A QoS 2 message that may have been sent stays [MQTT-4.8.2-5], and so does the queue of a departing session.
   */
  takeDenied(session: Session): void {
    if (session.queuedCount === 0 || session.departure !== undefined) return
    if (!session.rights.isLimited && session.sizeLimit([]) === Infinity) return
    const denied = session.queue.takeWhere(
      ({ target, publication, qos, duplicate, subscriptionIdentifiers }) =>
        target !== undefined &&
        publication !== undefined &&
        (qos < 2 || !duplicate) &&
        (!session.mayRead(publication.topic, target.group) ||
          packetBytesOf(publication) > session.sizeLimit(subscriptionIdentifiers)),
    )
    if (denied.length === 0) return
    const { journal } = this.#services
    journal.atomically(() => {
      this.leave(session, denied as readonly QueuedRecord[])
      for (const { position } of denied) session.forget(position)
    })
    session.pump()
  }

  /** Restores messages whose redistribution a previous incarnation had not confirmed. */
  restore(id: OrphanSetId, queue: StoredSession['queue']): void {
    const messages: OrphanedMessage[] = []
    for (const entry of queue) {
      if (!('isReleased' in entry) && entry.target !== undefined)
        messages.push({ position: entry.position, target: entry.target, publication: entry.publication })
    }
    this.#enter({ id, messages, acceptedCount: 0 })
  }

  /** Deletes the restored sets that have only obsolete messages. Call it before `serve`. */
  discard(isObsolete: (topic: string) => boolean): void {
    for (const orphanSet of this.#waiting) {
      const { id, messages } = orphanSet
      if (id === undefined || !messages.every(({ publication }) => isObsolete(publication.topic))) continue
      this.#waiting.delete(orphanSet)
      this.#remove(id, messages)
    }
  }

  /** Starts redistribution. Called once the node knows the group members on other nodes. */
  serve(): void {
    this.#isServing = true
    this.wake()
  }

  /** Schedules the next round of redistribution if any messages are waiting. */
  wake(): void {
    if (this.#isServing && this.#waiting.size > 0) this.#turnSoon()
  }

  /** Stops redistributing. Remaining messages, if journaled, stay in the journal for the next incarnation. */
  stop(): void {
    this.#isServing = false
  }

  #enter(orphanSet: OrphanSet): void {
    this.count += orphanSet.messages.length
    this.#waiting.add(orphanSet)
    this.wake()
  }

  #remove(id: OrphanSetId | undefined, messages: readonly OrphanedMessage[]): void {
    const positions = messages.map(({ position }) => position)
    this.count -= positions.length
    if (id !== undefined) this.#services.journal.dequeueOrphans(id, positions)
  }

  #turn(): void {
    if (!this.#isServing || !this.#services.ownership.mayAcknowledge()) return
    let left: number = limits.orphanedMessagesPerTurnMax
    for (const orphanSet of this.#waiting) {
      if (left <= 0) break
      this.#waiting.delete(orphanSet)
      left -= this.#redistributePage(orphanSet, limits.orphanedPageMessagesMax)
    }
    this.wake()
  }

  #redistributePage(orphanSet: OrphanSet, size: number): number {
    const { router, timeline, stats } = this.#services
    const page = orphanSet.messages.slice(orphanSet.acceptedCount, orphanSet.acceptedCount + size)
    const handover = new CountingAcceptance()
    handover.whenSettled(() => this.#commits.whenCommitted(() => this.#onPageAccepted(orphanSet, page)))
    const nowMs = timeline.now()
    for (const { position, publication, target } of page) {
      if (publication.expiresAtMs !== undefined && publication.expiresAtMs <= nowMs) stats.droppedExpired++
      else router.reassignShared(publication, target, handover, orphanSet.nodes?.get(position))
    }
    handover.settle()
    return page.length
  }

  #onPageAccepted(orphanSet: OrphanSet, page: readonly OrphanedMessage[]): void {
    if (!this.#isServing) return // the journal is about to be closed
    const { id, messages } = orphanSet
    orphanSet.acceptedCount += page.length
    this.#remove(id, page)
    if (orphanSet.acceptedCount === messages.length) return orphanSet.onDone?.()
    this.#waiting.add(orphanSet)
    this.wake()
  }
}

/** Returns the record under which the journal stores the session's orphaned messages. */
function ownerRecordOf({ clientId, token, expiryIntervalSeconds, disconnectedAtMs }: Session): SessionRecord {
  return { clientId, token, expiryIntervalSeconds, disconnectedAtMs }
}

function isOrphaned(entry: QueuedRecord): entry is QueuedRecord & OrphanedMessage {
  return entry.target !== undefined
}
