/**
 * Reads the disk-only messages of a `DeliveryQueue` back into memory, in batches.
 *
 * This class has at most one read in progress per queue. The store returns only committed data, so a read that misses the next
 * message is retried after the commit. Invariant: messages are loaded in position order.
 */
import { errorMessage } from '../../../core/errors.ts'
import type { ClientId } from '../../../core/ids.ts'
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import type { SessionJournal } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import { CommitWaiters } from './commit-waiters.ts'
import type { DeliveryQueue } from './delivery-queue.ts'

interface Owner {
  readonly clientId: ClientId
  readonly queue: DeliveryQueue
  /** Sends the waiting messages. */
  pump(): void
  discardAt(position: number, reason: 'damaged'): void
}

interface FullOwner {
  readonly clientId: ClientId
  readonly isEnded: boolean
  discard(reason: 'full', publication: Publication | undefined): void
  discardAt(position: number, reason: 'full', publication?: Publication): void
}

/** Beyond this many dropped messages that wait to be read, further ones are deleted unread. */
const UNREAD_DROPS_MAX = 10_000

interface QueueReaderComponents extends ClockAndLogger {
  readonly journal: Pick<
    SessionJournal,
    'appended' | 'committed' | 'onCommitted' | 'readQueue' | 'recoverQueued'
  >
}

export class QueueReader {
  readonly #components: QueueReaderComponents
  readonly #commits: CommitWaiters
  /** Callbacks of `readBelow` calls in progress. */
  readonly #waiting = new Map<DeliveryQueue, (() => void)[]>()
  /** Callbacks of `readFirst` calls in progress. */
  readonly #waitingForFirst = new Map<DeliveryQueue, () => void>()
  /** Queues whose read failed. The failure is assumed to be permanent, so they are not read again. */
  readonly #failed = new WeakSet<DeliveryQueue>()
  #unreadDropCount = 0
  #isStopped = false

  constructor(components: QueueReaderComponents) {
    this.#components = components
    this.#commits = new CommitWaiters(components.journal, components.clock)
  }

  /** Reads until the queue's `readAhead` is in memory. */
  read(owner: Owner): void {
    const { queue } = owner
    if (queue.isReading || this.#isStopped) return
    queue.isReading = true
    void this.#read(owner, queue)
  }

  /**
   * Starts to read, and calls `done` after the first batch or a failure. A later call for the same queue replaces `done`.
   * Returns false, without calling `done`, if `queue.isLow` is false, an earlier read has failed, or the reader has stopped.
   */
  readFirst(owner: Owner, done: () => void): boolean {
    const { queue } = owner
    if (!queue.isLow || this.#failed.has(queue) || this.#isStopped) return false
    this.#waitingForFirst.set(queue, done)
    this.read(owner)
    return true
  }

  /**
   * Loads all messages below `position` and keeps them in memory until `unload`. `done` may run synchronously, and never
   * runs if the read fails. If `unload` is called or the session ends during the read, `done` can run without the messages in memory.
   */
  readBelow(owner: Owner, position: number, done: () => void): void {
    const { queue } = owner
    queue.pinnedBelow = Math.max(queue.pinnedBelow, position)
    if (queue.firstStored >= position) {
      done()
      return
    }
    if (this.#failed.has(queue)) return
    this.#waiting.getOrInsert(queue, []).push(done)
    this.read(owner)
  }

  /** Reports and deletes a disk-only message that a full queue has dropped, after reading it for its receipt. */
  discardOnceRead(owner: FullOwner, position: number): void {
    if (this.#unreadDropCount >= UNREAD_DROPS_MAX) return owner.discardAt(position, 'full')
    this.#unreadDropCount++
    this.#commits.whenCommitted(() => void this.#readDropped(owner, position))
  }

  async #readDropped(owner: FullOwner, position: number): Promise<void> {
    // The rows of an ended session are gone, and a new one may use the same position.
    const canRead = !owner.isEnded && !this.#isStopped
    const [entry] = canRead
      ? await this.#components.journal.readQueue(owner.clientId, position, 1).catch(() => [])
      : []
    this.#unreadDropCount--
    if (this.#isStopped) return
    const publication = entry?.position === position && 'publication' in entry ? entry.publication : undefined
    if (owner.isEnded) owner.discard('full', publication)
    else owner.discardAt(position, 'full', publication)
  }

  /** Stops reading. Must be called before the store is closed. */
  stop(): void {
    this.#isStopped = true
  }

  /** Reads while the queue wants more. `missing` is a position that the previous attempt did not find; a second miss means damage. */
  async #read(owner: Owner, queue: DeliveryQueue, missing?: number): Promise<void> {
    try {
      for (let isRetry = true; queue.wantsMore; isRetry = false) {
        const { firstStored } = queue
        if (await this.#readPart(owner.clientId, queue)) {
          this.#firstRead(queue)
          continue
        }
        // A stopped reader loads nothing, which must not be taken for damage.
        if (this.#isStopped) return
        // If messages were evicted or dropped during the read, loading nothing does not mean that a message is missing.
        if (!queue.wantsMore || queue.firstStored !== firstStored) continue
        if (isRetry && firstStored === missing) {
          await this.#recover(owner, queue, missing)
          continue
        }
        this.#commits.whenCommitted(() => void this.#read(owner, queue, firstStored))
        return
      }
    } catch (error) {
      if (this.#isStopped) return
      this.#components.logger.error(
        'cannot read a session queue from disk: its messages are not delivered; check the disk, then restart the node',
        {
          event: 'session.read-failed',
          clientId: owner.clientId,
          error: errorMessage(error),
        },
      )
      this.#failed.add(queue)
      this.#waiting.delete(queue)
      this.#firstRead(queue)
      return
    }
    queue.isReading = false
    this.#firstRead(queue)
    const waiting = this.#waiting.get(queue) ?? []
    this.#waiting.delete(queue)
    for (const done of waiting) done()
    if (!queue.isOver) owner.pump()
  }

  /** Restores the message from a replica, or else drops it, so that later ones are delivered. */
  async #recover(owner: Owner, queue: DeliveryQueue, position: number): Promise<void> {
    const { journal } = this.#components
    if (await journal.recoverQueued(owner.clientId, position)) return
    if (!queue.isOver && queue.drop(position)) owner.discardAt(position, 'damaged')
  }

  #firstRead(queue: DeliveryQueue): void {
    const done = this.#waitingForFirst.get(queue)
    this.#waitingForFirst.delete(queue)
    // Deferred, so that an exception in the callback is not taken for a read failure.
    if (done !== undefined) this.#components.clock.defer(done)
  }

  /** Loads one batch from disk. Returns true only if the number of disk-only messages has fallen. */
  async #readPart(clientId: ClientId, queue: DeliveryQueue): Promise<boolean> {
    const before = queue.storedCount
    const count = Math.min(before, queue.readAhead)
    const entries = await this.#components.journal.readQueue(clientId, queue.firstStored, count)
    // The session may have ended, or messages may have been dropped, during the read.
    if (this.#isStopped || !queue.wantsMore) return false
    for (const entry of entries) {
      if (entry.position > queue.firstStored) break
      if (entry.position === queue.firstStored) queue.load(entry)
    }
    return queue.storedCount < before
  }
}
