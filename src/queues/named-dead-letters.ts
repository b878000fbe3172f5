/**
 * Turns a default dead-letter queue into an ordinary one once a queue or connector names it in `deadLetters`. It then drops nothing, and
 * is open to clients.
 */
import { isDefaultDeadLetters } from '../../core/queues/dead-letter-queue.ts'
import type { QueueRecords } from './queue-records.ts'

/** Returns a function to call periodically. A failed write is repeated by a later call. */
export function namedDeadLettersCheck(records: Pick<QueueRecords, 'all' | 'get' | 'update'>): () => void {
  const writing = new Set<string>()
  return () => {
    for (const { deadLetters: name } of records.all()) {
      if (name === undefined || writing.has(name) || !isDefaultDeadLetters(records.get(name))) continue
      writing.add(name)
      void records
        .update(name, current =>
          isDefaultDeadLetters(current)
            ? { ...current, usage: undefined, revision: (current.revision ?? 0) + 1 }
            : current,
        )
        .catch(() => undefined)
        .finally(() => writing.delete(name))
    }
  }
}
