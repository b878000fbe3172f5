/** Identifies the subscriptions that the authorization service has denied. */
import { TopicHasher } from '../../../core/interest-hash.ts'
import { aclTopicOf, parseQueueFilter } from '../../../core/queues/queue-names.ts'

const hasher = new TopicHasher('suspended subscriptions')

/** Takes a filter as subscribed. The subscriptions to one queue share their decision. */
export function suspensionKeyOf(text: string): string {
  const queue = parseQueueFilter(text)
  return queue ? aclTopicOf(queue.name) : text
}

/** Returns the stored form of a key: a hash, so that long filters do not enlarge the session's record. It must never change. */
export function suspensionHashOf(key: string): string {
  hasher.hash(key)
  return `${(hasher.high >>> 0).toString(36)}.${(hasher.low >>> 0).toString(36)}`
}

/** Returns the keys of the subscriptions that have one of these hashes. A collision suspends one too many, until its next recheck. */
export function restoreSuspensions(
  hashes: readonly string[],
  subscriptions: Iterable<readonly [text: string, subscription: unknown]>,
): Set<string> {
  const stored = new Set(hashes)
  const keys = Array.from(subscriptions, ([text]) => suspensionKeyOf(text))
  return new Set(keys.filter(key => stored.has(suspensionHashOf(key))))
}
