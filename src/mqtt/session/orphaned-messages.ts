/**
 * Redistributes orphaned shared-subscription messages to the other group members, local or remote, in their original order (PROTOCOL 12).
 * They come from an ended session, a migration tail (`leave`), a client that cannot receive them (`takeDenied`), or a backlog that other
 * members can take (`move`). The messages of an `OrphanSet` come from one session. If that has ended, its other messages are reported as
 * discarded when their page is read.
 *
 * One page per set is in progress at a time, which bounds memory and the work per turn, and lets the receiver set the pace. The
 * router picks the member, and drops the message if the group is empty. A message can be orphaned any number of times,
 * until it expires. Invariant: a journaled message stays in the journal until its receiver has accepted it as durably as a
 * normal publish. A crash therefore loses no journaled message, but the page in flight is sent again, and may be delivered twice
 * at QoS 1. A deleted tenant's messages are dropped, because their group may now belong to a new tenant of that name.
 */
import { pause } from '../../../core/backoff.ts'
import { CountingAcceptance } from '../../../core/counting-acceptance.ts'
import { TenantCounter } from '../../../core/directory/tenant-counter.ts'
import { tenantOfClientId } from '../../../core/directory/tenant-names.ts'
import { errorMessage } from '../../../core/errors.ts'
import type { ClientId, NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { DiscardReason } from '../../../core/losses/discard-reasons.ts'
import { groupDiscard } from '../../../core/losses/discards.ts'
import { oncePerTurn } from '../../../core/once-per-turn.ts'
import type { GroupMessages } from '../../../core/ports/routing.ts'
import type {
  DiscardMark,
  OrphanSet,
  QueuedRecord,
  SessionRecord,
  StoredQueueEntry,
} from '../../../core/ports/storage/session-journal.ts'
import { queuedBytes, type Publication } from '../../../core/publication.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { countDiscards } from '../mqtt-stats.ts'
import { CommitWaiters } from './commit-waiters.ts'
import type { QueuedMessage } from './queued-message.ts'
import type { Session } from './session.ts'
import { groupKey, isShared, type SessionOrphans, type SharedMessage } from './shared-messages.ts'
import { UnstoredOrphans } from './unstored-orphans.ts'

/** Limit on the messages in the pages of all sets together. */
const IN_PAGES_MAX = 16_384
/** A stored set of more bytes than this waits while all members are full. A smaller one fits into a member's excess. */
const LONG_SET_BYTES = 4 * 1024 * 1024
const SPACE_RETRY_MS = 100

interface Orphans {
  readonly set: OrphanSet
  /** The session that had the messages. Its QoS 2 messages below `unsentFrom` are not redistributed. */
  readonly owner: Pick<SessionRecord, 'clientId' | 'unsentFrom' | 'discard'>
  /** Journal sequence of the set's latest messages, which can be read only after their commit. */
  storedAt: number
}

type OrphanServices = Pick<
  MqttServices,
  'journal' | 'router' | 'ownership' | 'clock' | 'timeline' | 'stats' | 'logger' | 'discards'
>

export class OrphanedMessages {
  readonly #services: OrphanServices
  readonly #commits: CommitWaiters
  /** The sets that have messages left and no page in progress. */
  readonly #waiting = new Set<Orphans>()
  /** The latest stored set that `leave` has created for a session. Further messages join it, so that they keep their order. */
  readonly #left = new WeakMap<Session, Orphans>()
  #inPagesCount = 0
  #isServing = false
  readonly #turnSoon: () => void
  /** Number of messages still to be redistributed. It includes an ended session's other messages until they have been read from disk. */
  count = 0
  /** `count` by the tenant of the messages' session. */
  readonly tenantCounts = new TenantCounter()

  constructor(services: OrphanServices) {
    this.#services = services
    this.#commits = new CommitWaiters(services.journal, services.clock)
    this.#turnSoon = oncePerTurn(services.clock, () => this.#turn())
  }

  /** Deletes an ended session from the journal, except for the messages that have yet to be redistributed, or read and reported. */
  add(session: Session, orphans: SessionOrphans, reason: DiscardReason): void {
    const { journal } = this.#services
    const { clientId, isJournaled } = session
    if (!isJournaled && orphans.shared.length + orphans.others.length === 0) return
    if (isJournaled && session.isTenantDeleted) return void journal.deleteSession(clientId)
    const { shared, others, sentBelow, onDisk } = orphans
    const discard = ({ position, publication }: QueuedMessage | SharedMessage): void => {
      if (publication !== undefined)
        this.#discard(clientId, reason, publication, position < sentBelow, isJournaled)
    }
    journal.atomically(() => {
      others.forEach(discard)
      if (!isJournaled) return this.leave(session, shared)
      if (onDisk !== undefined && onDisk.spans.length > 0 && !this.#abandon(onDisk.spans))
        return this.#keepQueue(session, others, onDisk.unsentFrom, { reason, sentBelow })
      // Expired messages are counted as such when their turn comes.
      const { kept = [], abandoned = [] } = Object.groupBy(shared, ({ target, publication }) =>
        session.isExpired(publication) || !this.#abandon([{ target, topic: publication.topic, count: 1 }])
          ? 'kept'
          : 'abandoned',
      )
      abandoned.forEach(discard)
      this.leave(session, kept)
      if (onDisk === undefined) journal.deleteSession(clientId)
      else this.#keepQueue(session, [...others, ...shared], 0, { reason, sentBelow, isTotal: true })
    })
  }

  /** Turns an ended session's stored queue into a set, without the `excluded` messages. */
  #keepQueue(
    session: Session,
    excluded: readonly { readonly position: number }[],
    unsentFrom: number,
    discard: DiscardMark,
  ): void {
    const owner = { ...ownerRecordOf(session), unsentFrom, discard }
    const positions = excluded.map(({ position }) => position)
    this.#enter(this.#services.journal.endWithOrphans(owner, positions), owner)
  }

  #discard(
    name: ClientId,
    reason: DiscardReason,
    messages: Publication | number,
    wasSent: boolean,
    isStored: boolean,
  ): void {
    const { stats, discards } = this.#services
    const [publication, count] = typeof messages === 'number' ? [undefined, messages] : [messages, 1]
    countDiscards(stats, reason, count)
    discards.report({ kind: 'session', name, reason, publication, count, wasSent, isStored })
  }

  /** A group's messages end with its last member (section 4.8.2). If they were read first, a later member would get the rest. */
  #abandon(groups: readonly GroupMessages[]): boolean {
    return this.#mayRedistribute && this.#services.router.moves.abandon(groups)
  }

  /**
   * Redistributes shared-subscription messages that the client must not receive, because it has since unsubscribed [MQTT-3.10.4-2] or may
   * not read them. Must be called within a journal batch.
   */
  leave(session: Session, entries: readonly QueuedRecord[]): void {
    const messages = entries.filter(isShared)
    if (messages.length === 0 || session.isTenantDeleted) return
    const earlier = this.#left.get(session)
    if (earlier === undefined || earlier.set.size === 0) {
      const orphans = this.#enter(this.#store(session, messages), { clientId: session.clientId })
      if (session.isJournaled) this.#left.set(session, orphans)
      return
    }
    earlier.set.add(messages)
    earlier.storedAt = this.#services.journal.appended
    this.#count(session.clientId, messages.length)
  }

  #store(session: Session, messages: readonly SharedMessage[]): OrphanSet {
    const { journal } = this.#services
    const set = session.isJournaled ? journal.newOrphanSet(ownerRecordOf(session)) : new UnstoredOrphans()
    set.add(messages)
    return set
  }

  /**
   * Moves messages that were taken from the session's queue, at least one, to `nodes`, which is keyed by position. Resolves when all are
   * accepted, or never if the node stops first.
   */
  async move(
    session: Session,
    taken: readonly SharedMessage[],
    nodes: ReadonlyMap<number, NodeId>,
  ): Promise<void> {
    let set!: OrphanSet
    let accepted!: Promise<void>
    this.#services.journal.atomically(() => {
      set = this.#store(session, taken)
      for (const { position } of taken) session.forget(position)
      accepted = this.#redistribute(taken, nodes)
    })
    this.#count(session.clientId, taken.length)
    session.pump()
    await accepted
    if (this.#isServing) this.#clear(session.clientId, set)
  }

  /**
   * Redistributes the shared-subscription messages in memory that the session's client may not read, or that are too large for it. Call it
   * when either may have changed. Disk-only ones follow when they are due to be sent. The queue of a departing session stays as it is.
   */
  takeDenied(session: Session): void {
    if (session.queuedCount === 0 || session.departure !== undefined) return
    if (!session.isRestricted && session.sizeLimit([]) === Infinity) return
    const denied = session.queue.takeWhere(message => session.mustPassOn(message))
    if (denied.length === 0) return
    const { journal } = this.#services
    journal.atomically(() => {
      this.leave(session, denied as readonly QueuedRecord[])
      for (const { position } of denied) session.forget(position)
    })
    session.pump()
  }

  /** Restores messages whose redistribution a previous incarnation had not confirmed. */
  restore(set: OrphanSet, owner: SessionRecord): void {
    this.#enter(set, owner)
  }

  /** Deletes the restored sets of deleted tenants. Call it before `serve`. */
  discard(isDeleted: (tenant: string) => boolean): void {
    for (const orphans of this.#waiting) {
      const tenant = tenantOfClientId(orphans.owner.clientId)
      if (tenant === undefined || !isDeleted(tenant)) continue
      this.#waiting.delete(orphans)
      this.#clear(orphans.owner.clientId, orphans.set)
    }
  }

  /** Starts redistribution. Called once the node knows the group members on other nodes. */
  serve(): void {
    this.#isServing = true
    this.wake()
  }

  /** Schedules the next round of redistribution if any messages are waiting. */
  wake(): void {
    if (this.#isServing && this.#waiting.size > 0 && this.#inPagesCount < IN_PAGES_MAX) this.#turnSoon()
  }

  /** Stops redistributing. Remaining messages, if journaled, stay in the journal for the next incarnation. */
  stop(): void {
    this.#isServing = false
  }

  get #mayRedistribute(): boolean {
    return this.#isServing && this.#services.ownership.mayAcknowledge()
  }

  #enter(set: OrphanSet, owner: Orphans['owner']): Orphans {
    const orphans = { set, owner, storedAt: this.#services.journal.appended }
    this.#count(owner.clientId, set.size)
    this.#waiting.add(orphans)
    this.wake()
    return orphans
  }

  #count(clientId: ClientId, change: number): void {
    this.count += change
    this.tenantCounts.add(tenantOfClientId(clientId), change)
  }

  #clear(clientId: ClientId, set: OrphanSet): void {
    this.#count(clientId, -set.size)
    set.clear()
  }

  #turn(): void {
    if (!this.#mayRedistribute) return
    const countMax = Math.min(IN_PAGES_MAX, this.#inPagesCount + limits.orphanedMessagesPerTurnMax)
    for (const orphans of this.#waiting) {
      if (this.#inPagesCount >= countMax) break
      this.#waiting.delete(orphans)
      void this.#advance(orphans)
    }
    this.wake()
  }

  /** Redistributes a page of the set, and then lets the set wait for its next turn. */
  async #advance(orphans: Orphans): Promise<void> {
    const size = Math.min(orphans.set.size, limits.orphanedPageMessagesMax)
    this.#inPagesCount += size
    const page = await this.#read(orphans, size)
    const isAccepted = page !== undefined && (await this.#offer(orphans, page))
    this.#inPagesCount -= size
    this.wake()
    if (page === undefined || !this.#isServing) return // the journal has failed, or is about to be closed
    if (isAccepted) this.#services.journal.atomically(() => this.#remove(orphans, page))
    else await pause(this.#services.clock, SPACE_RETRY_MS)
    if (orphans.set.size > 0) this.#waiting.add(orphans)
    this.wake()
  }

  /** Removes a page, and reports the messages that were not redistributed. */
  #remove({ set, owner }: Orphans, page: readonly StoredQueueEntry[]): void {
    const { clientId, discard } = owner
    set.remove(page.map(({ position }) => position))
    this.#count(clientId, -page.length)
    if (discard === undefined) return
    const { reason, sentBelow, isTotal } = discard
    for (const entry of page) {
      if (!('publication' in entry) || isRedistributed(entry, owner)) continue
      this.#discard(clientId, reason, entry.publication, entry.position < sentBelow, true)
    }
    const isRestAlike = isTotal === true && page.at(-1)!.position + 1 >= sentBelow
    if (!isRestAlike || set.size === 0 || this.#services.discards.needsMessages) return
    // The first page has supplied some topics, so the rest of a long backlog is only counted.
    this.#discard(clientId, reason, set.size, false, true)
    this.#clear(clientId, set)
  }

  /** Resolves with undefined if the read fails. The set then stays as it is until the next start. */
  async #read(
    { set, owner, storedAt }: Orphans,
    size: number,
  ): Promise<readonly StoredQueueEntry[] | undefined> {
    const { journal, logger } = this.#services
    if (set.isStored && storedAt > journal.committed)
      await new Promise<void>(resolve => this.#commits.whenCommitted(resolve))
    try {
      return await set.read(size)
    } catch (error) {
      if (this.#isServing)
        logger.error(
          'cannot read orphaned shared-subscription messages from disk: they are not delivered; check the disk, then restart the node',
          { event: 'session.read-failed', clientId: owner.clientId, error: errorMessage(error) },
        )
      return undefined
    }
  }

  /** Resolves with true once the page's messages are accepted, and with false if they must wait. */
  async #offer({ set, owner }: Orphans, page: readonly StoredQueueEntry[]): Promise<boolean> {
    const messages = page.filter(isShared).filter(message => isRedistributed(message, owner))
    const bytes = messages.reduce((sum, { publication }) => sum + queuedBytes(publication), 0)
    const isLong = set.isStored && (bytes / page.length) * set.size > LONG_SET_BYTES
    if (isLong && !(await this.#hasSpace(messages))) return false
    if (!this.#mayRedistribute) return false
    await this.#redistribute(messages)
    return true
  }

  async #hasSpace(messages: readonly SharedMessage[]): Promise<boolean> {
    const { moves } = this.#services.router
    for (const ofGroup of Map.groupBy(messages, ({ target }) => groupKey(target)).values()) {
      const publications = ofGroup.map(({ publication }) => publication)
      if (!(await moves.hasSpace(ofGroup[0]!.target, publications))) return false
    }
    return true
  }

  /** Routes the messages at once, and resolves when their receivers have stored them. */
  #redistribute(messages: readonly SharedMessage[], nodes?: ReadonlyMap<number, NodeId>): Promise<void> {
    const { router, timeline, stats, discards } = this.#services
    const { promise, resolve } = Promise.withResolvers<void>()
    const handover = new CountingAcceptance()
    handover.whenSettled(() => this.#commits.whenCommitted(resolve))
    const nowMs = timeline.now()
    for (const { position, publication, target } of messages) {
      if (publication.expiresAtMs === undefined || publication.expiresAtMs > nowMs)
        router.reassignShared(publication, target, handover, nodes?.get(position))
      else {
        stats.droppedExpired++
        discards.report(groupDiscard(target, 'expired', publication))
      }
    }
    handover.settle()
    return promise
  }
}

function isRedistributed(message: QueuedRecord, { unsentFrom = 0, discard }: Orphans['owner']): boolean {
  if (message.target === undefined || discard?.isTotal === true) return false
  return message.qos < 2 || message.position >= unsentFrom
}

/** Returns the record under which the journal stores the session's orphaned messages. */
function ownerRecordOf({ clientId, token, expiryIntervalSeconds, disconnectedAtMs }: Session): SessionRecord {
  return { clientId, token, expiryIntervalSeconds, disconnectedAtMs }
}
