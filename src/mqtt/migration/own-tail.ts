/**
 * The messages that this node has yet to forward for a session that is migrating back to it (PROTOCOL 5.10).
 *
 * They are loaded and merged like any tail, except for a long backlog, whose rows stay in place: positions are the same on every owner.
 * Invariant: each message that the other owners lack is either merged or kept, even if it cannot be read.
 */
import type {
  SessionJournal,
  TailMark,
  UnloadedMessages,
} from '../../../core/ports/storage/session-journal.ts'
import type { Session } from '../session/session.ts'
import { fitsReturn, isShort } from './merge-limits.ts'
import type { StagedSession } from './staged-session.ts'

/** The rows of the departing session that the returning one takes over, and the positions of its other rows. */
export interface KeptRows {
  readonly rest: UnloadedMessages
  readonly obsolete: readonly number[]
}

export class OwnTail {
  /** This node's mark among the tails of the returning session. */
  readonly mark: TailMark
  /** The session that departed from this node. */
  readonly leaving: Session
  readonly #staged: StagedSession

  constructor(leaving: Session, staged: StagedSession, mark: TailMark) {
    this.mark = mark
    this.leaving = leaving
    this.#staged = staged
  }

  /** Loads the messages that must be merged. With `isLimited`, resolves to false if they are too many. Never rejects. */
  async load(journal: Pick<SessionJournal, 'readQueue'>, isLimited: boolean): Promise<boolean> {
    const { clientId, queue } = this.leaving
    let position = queue.firstStoredFrom(this.#mergeFrom)
    while (position < Infinity && (!isLimited || fitsReturn(queue))) {
      // Unreadable rows stay in place. `QueueReader` repairs or reports them when their turn comes.
      const entries = await journal.readQueue(clientId, position, queue.readAhead).catch(() => [])
      if (queue.isOver) break
      for (const entry of entries) if (queue.isStored(entry.position)) queue.load(entry)
      position = queue.firstStoredFrom((entries.at(-1)?.position ?? Infinity) + 1)
    }
    return !isLimited || fitsReturn(queue)
  }

  /** The backlog can stay in place only if the other owners have kept its positions free, and have sent no later message. */
  get #mergeFrom(): number {
    const { queue } = this.leaving
    const { position, restTo = position, isPassed } = this.mark
    const isInTheWay = (entry: { readonly position: number }): boolean =>
      entry.position >= position && (this.#staged.sent.has(entry.position) || queue.isStored(entry.position))
    const staysInPlace = !isShort(queue) && isPassed !== true && !this.#staged.queue.some(isInTheWay)
    return staysInPlace ? Math.max(position, restTo) : position
  }

  /** Takes the messages that are on disk only out of the departing session's queue. Returns undefined if there are none. */
  takeKeptRows(): KeptRows | undefined {
    const { queue } = this.leaving
    const obsolete = queue.waitingFrom(0).map(({ position }) => position)
    const drop = (position: number): void => {
      queue.drop(position)
      obsolete.push(position)
    }
    while (queue.firstStored < this.mark.position) drop(queue.firstStored)
    // After `load`, only an unreadable row can have the position of a staged message.
    for (const { position } of this.#staged.queue) if (queue.isStored(position)) drop(position)
    const rest = queue.takeStored()
    return rest && { rest, obsolete }
  }
}
