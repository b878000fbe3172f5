/** Reads a partition's messages from disk without consuming them, and repairs or removes those whose rows are damaged. */
import type { QueuedRecord } from '../../../core/ports/storage/session-journal.ts'
import type { DeliveryQueue } from '../../mqtt/session/delivery-queue.ts'
import type { QueueSession } from './queue-session.ts'

/** Returns up to `max` committed messages from `position` on, in order. */
export async function readCommitted(
  session: QueueSession,
  position: number,
  max: number,
): Promise<readonly QueuedRecord[]> {
  const { clientId, insertedAt } = session
  const { journal } = session.services
  const isSettled = session.isCommitted(insertedAt)
  const committedBelow = session.isCommitted(journal.appended) ? session.queue.nextPosition : 0
  const entries = await journal.readQueue(clientId, position, max)
  // A damaged disk can omit rows silently. So can a read that overlaps an insertion, which the caller repeats.
  if (isSettled && insertedAt === session.insertedAt) {
    const found = entries.length > 0 ? entries : [{ position: committedBelow }]
    for (const missing of omitted(session.queue, position, found)) {
      if (await journal.recoverQueued(clientId, missing)) return readCommitted(session, position, max)
      if (missing >= session.queue.firstStored && !session.queue.isOver) session.removeWaiting(missing)
    }
  }
  return entries.filter(entry => 'publication' in entry)
}

/** Returns the positions of the queued messages that lie between `from` and the last of `found`, but are not among them. */
function omitted(
  queue: DeliveryQueue,
  from: number,
  found: readonly { readonly position: number }[],
): number[] {
  const positions: number[] = []
  for (const { position } of found) {
    while (from < position && (from = queue.firstFrom(from)) < position) positions.push(from++)
    from = position + 1
  }
  return positions
}
