/**
 * The default dead-letter queue of a queue, connector or webhook that names none, and of failed MQTT 3 messages. It is an ordinary queue,
 * which the first rejected message creates, except that it never refuses a message: at its limit it drops the oldest.
 */
import { TopicHasher } from '../interest-hash.ts'
import type { QueueDeclaration, QueueStatus } from '../ports/queues.ts'
import { QUEUE_NAME_LENGTH_MAX, queuePrefix } from './queue-names.ts'

const SUFFIX = '.dead-letters'
const STEM_LENGTH_MAX = QUEUE_NAME_LENGTH_MAX - SUFFIX.length
/** Precedes a webhook's name as the source of a dead letter. No queue name contains a slash. */
const WEBHOOK_PREFIX = 'webhook/'

const hasher = new TopicHasher('dead-letter queues')

/** Returns the queue's name, which belongs to the same tenant as the source. A hash replaces the end of a name that would be too long. */
export function defaultDeadLettersOf(source: string): string {
  const tenantEnd = source.indexOf(':') + 1
  let stem = source.slice(tenantEnd).replace(/[@/]/, '.')
  if (stem.length > STEM_LENGTH_MAX) {
    hasher.hash(source)
    const hash = `-${(hasher.low >>> 0).toString(16)}`
    stem = stem.slice(0, STEM_LENGTH_MAX - hash.length) + hash
  }
  return source.slice(0, tenantEnd) + stem + SUFFIX
}

export function webhookSource(webhook: string): string {
  return WEBHOOK_PREFIX + webhook
}

export function webhookOfSource(source: string): string | undefined {
  return source.startsWith(WEBHOOK_PREFIX) ? source.slice(WEBHOOK_PREFIX.length) : undefined
}

/** True for the topic under which a webhook's rejected events go to their queue. */
export function isWebhookLetterTopic(topic: string): boolean {
  const source = topic.slice(topic.indexOf(`/${WEBHOOK_PREFIX}`) + 1)
  return source.startsWith(WEBHOOK_PREFIX) && topic === queuePrefix(defaultDeadLettersOf(source)) + source
}

export function isDefaultDeadLetters(queue: Pick<QueueDeclaration, 'usage'> | undefined): boolean {
  return queue?.usage === 'dead-letters'
}

/** Returns the number of messages in each default dead-letter queue that has any. */
export function keptDeadLetters(
  declared: readonly QueueDeclaration[],
  partitions: readonly Pick<QueueStatus, 'name' | 'messages'>[],
): Map<string, number> {
  const names = new Set(declared.filter(isDefaultDeadLetters).map(({ name }) => name))
  const counts = new Map<string, number>()
  for (const { name, messages } of partitions)
    if (messages > 0 && names.has(name)) counts.set(name, (counts.get(name) ?? 0) + messages)
  return counts
}
