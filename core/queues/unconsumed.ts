import type { QueueDeclaration, QueueStatus } from '../ports/queues.ts'
import { isDefaultDeadLetters } from './dead-letter-queue.ts'

export type PartitionBacklog = Pick<QueueStatus, 'name' | 'messages' | 'consumers'>

/**
 * Returns the names of the queues in which a partition holds messages, and has neither a responsive consumer nor a stream reader.
 * Dead-letter queues normally have no consumer and connectors report their own state, so both are left out.
 */
export function unconsumedQueues(
  declared: readonly QueueDeclaration[],
  partitions: readonly PartitionBacklog[],
): Set<string> {
  const deadLetterQueues = new Set(declared.map(({ deadLetters }) => deadLetters))
  const stalled = new Set<string>()
  for (const { name, messages, consumers } of partitions)
    if (messages > 0 && consumers.every(({ isSilent }) => isSilent)) stalled.add(name)
  const names = declared
    .filter(queue => queue.connector === undefined && !isDefaultDeadLetters(queue))
    .map(({ name }) => name)
  return new Set(names.filter(name => stalled.has(name) && !deadLetterQueues.has(name)))
}
