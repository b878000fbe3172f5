/**
 * Decides whether a local partition is an orphan: one whose declaration or ownership record was lost when the coordination store was
 * restored or emptied. The partition of a deleted queue is no orphan. `OrphanedPartitions` moves an orphan's messages.
 */
import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import type { QueueSession } from '../partition/queue-session.ts'

/**
 * Call when another node owns the partition. Returns true if the session must be kept, because that node created its own partition
 * in a replaced coordination store and lacks these messages. `epoch` is the store's current one.
 */
export function disown(session: QueueSession, epoch: number): boolean {
  const { declaredAs, declaredQueue: queue } = session
  if (declaredAs === undefined || queue === undefined) return false
  const { id } = declaredAs.part?.of ?? declaredAs
  const mayHaveLostRecord = session.token.epoch < epoch
  // Even an empty partition may have forwards pending.
  if (session.queue.size === 0 && !mayHaveLostRecord) return false
  if (queue.former?.includes(id) === true) return false
  if (id === queue.id) {
    if (!mayHaveLostRecord) return false
    // With an id of its own, the session is still recognized as an orphan after a restart.
    const { part } = declaredAs
    session.open({
      ...declaredAs,
      id: `${declaredAs.id}~`,
      part: part && { ...part, of: { ...part.of, id: `${id}~` } },
    })
  }
  session.isClaimed = false
  session.isDisowned = true
  return true
}

/** If the partition is an orphan, returns the queue that now has its queue's name. */
export function successorOf(session: QueueSession): QueueDeclaration | undefined {
  const { declaredAs } = session
  if (session.isDeclared || declaredAs === undefined) return undefined
  if (session.isReplaced && session.queue.size === 0) return undefined
  const { id } = declaredAs.part?.of ?? declaredAs
  const queue = session.declaredQueue
  return queue?.former?.includes(id) === true ? undefined : queue
}
