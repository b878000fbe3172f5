/** Identifies the subscriptions that the authorization service has denied. */
import { hash } from 'node:crypto'
import { aclTopicOf, parseQueueFilter } from '../../../core/queues/queue-names.ts'

/** Takes a filter as subscribed. The subscriptions to one queue share their decision. */
export function decidedFilterOf(text: string): string {
  const queue = parseQueueFilter(text)
  return queue ? aclTopicOf(queue.name) : text
}

/** Returns a hash, so that long filters do not enlarge the session's record. It is stored, and must never change. */
export function suspensionKeyOf(text: string): string {
  return hash('sha256', decidedFilterOf(text), 'buffer').toString('base64url', 0, 9)
}
