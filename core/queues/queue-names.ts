/**
 * Names, topics and filters of durable queues.
 *
 * `orders@billing` is the queue of the consumer group `billing`; it also receives everything published to the queue `orders`.
 * `acme:orders` is the queue `orders` of the tenant `acme`.
 */
import type { ClientId } from '../ids.ts'
import type { QueueOptions } from '../ports/queues.ts'
import { fullTopic, isTenantName, localTopic, tenantOfName } from '../directory/tenant-names.ts'
import { isEnvelopeTopic } from './delay-queue.ts'

const PREFIX = '$queue/'
/** A subscription with this prefix reads a queue without consuming from it. */
const STREAM_PREFIX = '$stream/'
/** Prefix of the id of the session that stores a queue. No client id can contain U+0000 [MQTT-1.5.4-2]. */
const SESSION_PREFIX = '\u0000'
export const QUEUE_NAME_LENGTH_MAX = 64
const NAME = new RegExp(`^[A-Za-z0-9][A-Za-z0-9._-]{0,${QUEUE_NAME_LENGTH_MAX - 1}}$`)
const GROUP_MARK = '@'
const RESIZE_MARKER = '$grown'
/**
 * Separates the client's filter from the consumer group or stream offset that the client gave as a user property. No valid filter
 * contains this separator [MQTT-4.7.1-1].
 */
const OPTION_MARK = '#@'

export function isQueueName(text: string): boolean {
  const tenant = tenantOfName(text)
  if (tenant !== undefined && !isTenantName(tenant)) return false
  const parts = text.slice(text.indexOf(':') + 1).split(GROUP_MARK)
  return parts.length <= 2 && parts.every(part => NAME.test(part))
}

export function isGroupName(text: string): boolean {
  return text.includes(GROUP_MARK)
}

/** Returns the id of the session that stores the queue. */
export function queueClientId(name: string): ClientId {
  return SESSION_PREFIX + name
}

/** Returns the name of the queue that a session stores, or undefined for the session of an ordinary client. */
export function queueNameOf(clientId: ClientId): string | undefined {
  return clientId.startsWith(SESSION_PREFIX) ? clientId.slice(SESSION_PREFIX.length) : undefined
}

/** Returns the topic prefix for publishing directly to a queue and its consumer groups. */
export function queuePrefix(name: string): string {
  return `${PREFIX}${name}/`
}

/** Returns the queue name without the consumer group. */
export function queueBase(name: string): string {
  return name.split(GROUP_MARK, 1)[0] as string
}

/** Returns the topic to which a client needs read access, in order to consume the queue or to read it as a stream. */
export function aclTopicOf(name: string): string {
  return PREFIX + queueBase(name)
}

/** Returns the acknowledgement that a PUBLISH to `topic` stands for, or undefined for an ordinary message. */
export function topicAckOf(topic: string): 'ack' | 'nack' | 'reject' | undefined {
  if (!topic.startsWith(PREFIX)) return undefined
  const last = topic.slice(topic.lastIndexOf('/') + 1)
  return last === '$ack' ? 'ack' : last === '$nack' ? 'nack' : last === '$reject' ? 'reject' : undefined
}

/** Returns the control topic on which a node tells a resized queue that the node now publishes to the new partitions. */
export function resizeMarkerTopic(name: string): string {
  return `${queuePrefix(name)}${RESIZE_MARKER}`
}

export function isResizeMarkerTopic(topic: string): boolean {
  return topic.startsWith(PREFIX) && topic.endsWith(`/${RESIZE_MARKER}`)
}

export function queueOfTopic(topic: string): string {
  return topic.slice(PREFIX.length).split('/', 1)[0] as string
}

/** Returns the filters that match messages published directly to the queue. */
export function queueFeeds(name: string): readonly string[] {
  return [...new Set([queueBase(name), name])].map(one => `${queuePrefix(one)}#`)
}

/** Returns the filters that the queue subscribes to. A tenant's queue declares them with local names. */
export function routedFilters({ name, filters }: Pick<QueueOptions, 'name' | 'filters'>): readonly string[] {
  const tenant = tenantOfName(name)
  return tenant === undefined ? filters : filters.map(filter => fullTopic(tenant, filter))
}

export function isQueueFilter(filter: string): boolean {
  return filter.startsWith(PREFIX) || isStreamFilter(filter)
}

/** True if a full queue can refuse a message to this topic. A higher id from the same sender then does not prove that it was stored. */
export function isRefusableTopic(topic: string): boolean {
  return isQueueFilter(topic) || isEnvelopeTopic(topic)
}

export function isStreamFilter(filter: string): boolean {
  return filter.startsWith(STREAM_PREFIX)
}

/** Appends the consumer group or stream offset from a user property to a filter. */
export function withOption(filter: string, option: string): string {
  return filter + OPTION_MARK + option
}

/** Returns the filter without the suffix that `withOption` appended. */
export function withoutOption(filter: string): string {
  return filter.split(OPTION_MARK, 1)[0] as string
}

export interface QueueFilter {
  readonly name: string
  /** Prepended to delivered topics so that they match the subscribed filter, as some clients require. Undefined: nothing is prepended. */
  readonly prefix: string | undefined
  /** The filter after the queue name; it must be one of the queue's own filters. Undefined if it is absent or `#`. */
  readonly filter: string | undefined
  /** The Unix time from which a stream reader reads: 0 for `earliest`, `MAX_SAFE_INTEGER` for `latest`. Undefined for a consumer. */
  readonly sinceMs?: number | undefined
}

/** Parses `$queue/<name>[/<filter>]` or `$stream/<name>[/<filter>]`, with any `withOption` suffix. Returns undefined for other text. */
export function parseQueueFilter(text: string): QueueFilter | undefined {
  if (!isQueueFilter(text)) return undefined
  const isStream = isStreamFilter(text)
  const start = isStream ? STREAM_PREFIX : PREFIX
  const [known = '', option] = text.split(OPTION_MARK)
  const end = known.indexOf('/', start.length)
  const written = known.slice(start.length, end === -1 ? undefined : end)
  const name = option === undefined || isStream ? written : written + GROUP_MARK + option
  const sinceMs = isStream ? sinceMsOf(option) : undefined
  if (!isQueueName(name) || Number.isNaN(sinceMs)) return undefined
  const filter = end === -1 ? undefined : known.slice(end + 1)
  return filter === '#'
    ? { name, prefix: `${start}${written}/`, filter: undefined, sinceMs }
    : { name, prefix: undefined, filter, sinceMs }
}

/** Parses `earliest`, `latest` or microseconds since the Unix epoch. Returns NaN for anything else. */
function sinceMsOf(offset = 'earliest'): number {
  if (offset === 'earliest') return 0
  if (offset === 'latest') return Number.MAX_SAFE_INTEGER
  return /^[0-9]{1,16}$/.test(offset) ? Number(offset) / 1000 : NaN
}

/** Strips any `$queue/<name>/` prefix, so that the ordering key does not depend on how the message was published. */
export function orderingKeyOf(topic: string): string {
  if (!topic.startsWith(PREFIX)) return topic
  const rest = topic.slice(topic.indexOf('/', PREFIX.length) + 1)
  const tenant = topic.includes(':') ? tenantOfName(queueOfTopic(topic)) : undefined
  return tenant === undefined ? rest : fullTopic(tenant, localTopic(tenant, rest) ?? rest)
}

/** Strips the `queuePrefix` of this queue, or of its `queueBase`, from a topic, unless nothing would remain. Other topics are unchanged. */
export function publishedTopic(topic: string, name: string): string {
  if (!topic.startsWith(PREFIX)) return topic
  for (const feed of [queuePrefix(name), queuePrefix(queueBase(name))])
    if (topic.startsWith(feed) && topic.length > feed.length) return topic.slice(feed.length)
  return topic
}

/** Returns the topic under which a message leaves the queue. For a tenant's queue, that is always a full topic of the tenant. */
export function deliveredTopic(
  topic: string,
  { name, prefix = '' }: { readonly name: string; readonly prefix?: string | undefined },
): string {
  const published = publishedTopic(topic, name)
  const tenant = tenantOfName(name)
  if (tenant === undefined) return prefix + published
  // A message that was published directly to the queue has a local topic here, and a routed one a full topic.
  const local = localTopic(tenant, published) ?? published
  return prefix === '' ? fullTopic(tenant, local) : prefix + local
}
