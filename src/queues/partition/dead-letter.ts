/** Builds the publications that move a message between queues: dead letters, redriven messages, and messages for a replaced partition. */
import { DEAD_LETTERS_FROM } from '../../../core/ids.ts'
import { TopicHasher } from '../../../core/interest-hash.ts'
import { limits } from '../../../core/limits.ts'
import { printable } from '../../../core/logging/printable.ts'
import type { DeadLetterOrigin, DeadLetterReason, Delivery } from '../../../core/ports/queues.ts'
import type { MessageId, Publication } from '../../../core/publication.ts'
import { defaultDeadLettersOf, webhookSource } from '../../../core/queues/dead-letter-queue.ts'
import {
  isGroupName,
  isQueueFilter,
  isResizeMarkerTopic,
  publishedTopic,
  queuePrefix,
} from '../../../core/queues/queue-names.ts'
import { packetType } from '../../mqtt/wire/packet-types.ts'
import { encodeUserProperty, userPropertiesNamed, walkProperties } from '../../mqtt/wire/properties.ts'
import { metadataOf, publishedExpiryOf, withMetadata } from './message-metadata.ts'

const SOURCE_PROPERTY = 'dead-letter-source'
const REASON_PROPERTY = 'dead-letter-reason'
/** Optional, and kept only for the last dead-lettering. */
const ERROR_PROPERTY = 'dead-letter-error'
/**
 * Marks a message in transit that is for one queue only. Holds, separated by spaces: that queue's name; the enqueue time, if a connector's
 * `maxAgeMs` is already running; and `ROUTED` if the original topic lacks the queue's prefix, or `LATE` for a dead letter from a replaced
 * partition. Release 0.2.0 reads only the first and the last part, and sends `LATE` with every message from a replaced partition.
 */
const REDRIVE_PROPERTY = 'dead-letter-redrive'
const ROUTED = ' routed'
const LATE = ' late'
/** Carries `MessageMetadata.origin` while a connector's message is outside its partition. */
const CONNECTOR_PROPERTY = 'connector-origin'
const NONE = new Uint8Array()

type Message = Pick<Delivery, 'position' | 'publication'>

interface SourceQueue {
  readonly name: string
  readonly id: string
}

const hasher = new TopicHasher('dead letters')

/**
 * Returns the id of a transferred message. It depends only on the message's partition and position, so the target queue
 * can detect a repeated transfer.
 */
function transferId(queueId: string, position: number): MessageId {
  hasher.hash(queueId)
  const incarnation = DEAD_LETTERS_FROM + (hasher.high & 0xff) * 2 ** 32 + (hasher.low >>> 0)
  return { incarnation, number: position + 1 }
}

/** True if a queue transferred the message. The id decides, because a client can forge the dead-letter properties but not an id. */
export function isTransferred({ id }: Publication): boolean {
  return id !== undefined && id.incarnation >= DEAD_LETTERS_FROM
}

/** The topic alone does not tell, because a transferred message has a queue's prefix before a topic that its publisher chose. */
export function isResizeMarker(publication: Publication): boolean {
  return isResizeMarkerTopic(publication.topic) && !isTransferred(publication)
}

function transferOf({ position, publication }: Message, queueId: string, topic: string): Publication {
  const id = transferId(queueId, position)
  return { ...publication, topic, id, retain: false, publisher: '', resizeNumber: undefined }
}

/** Readdresses a message from a replaced partition to the queue `from` only, so that it is routed to a current partition. */
export function lateMessageOf(message: Message, from: SourceQueue): Publication {
  const { publication } = message
  const own = publishedTopic(publication.topic, from.name)
  const { enqueuedUs, shortenedByMs } = metadataOf(publication)
  const time = shortenedByMs ? ` ${enqueuedUs}` : ''
  const kind = own === publication.topic ? ROUTED : isDeadLetter(publication) ? LATE : ''
  const target = encodeUserProperty(REDRIVE_PROPERTY, from.name + time + kind)
  return {
    ...transferOf(message, from.id, queuePrefix(from.name) + own),
    properties: Buffer.concat([transferredProperties(publication) ?? NONE, target]),
    expiresAtMs: publishedExpiryOf(publication),
  }
}

/** True if a stored message came to its queue as a dead letter, which added the queue's prefix to its topic. */
function isDeadLetter(publication: Publication): boolean {
  return !metadataOf(publication).isRedriven && originOf(publication) !== undefined
}

/** Adds a connector's origin, and removes dead-letter properties that a client set, because they are trusted after the transfer. */
function transferredProperties(publication: Publication): Uint8Array | undefined {
  const { origin } = metadataOf(publication)
  const forged = isTransferred(publication)
    ? []
    : [SOURCE_PROPERTY, REASON_PROPERTY, ERROR_PROPERTY, REDRIVE_PROPERTY]
  const properties = without(publication.properties ?? NONE, forged, 'all')
  if (origin === undefined) return properties
  return Buffer.concat([properties ?? NONE, encodeUserProperty(CONNECTOR_PROPERTY, origin)])
}

/** Extracts `MessageMetadata.origin` and the other properties from a message that returns to the queue `queueId`. */
export function parseConnectorOrigin(
  publication: Publication,
  queueId: string,
): { readonly origin: string; readonly properties: Uint8Array | undefined } | undefined {
  const origin = isTransferred(publication) ? lastValue(publication, CONNECTOR_PROPERTY) : undefined
  if (origin?.startsWith(`${queueId}-`) !== true) return undefined
  return { origin, properties: without(publication.properties ?? NONE, [CONNECTOR_PROPERTY], 'last') }
}

/** Returns a message of the queue `from` as a dead letter for the queue `to`. `error` must not contain secrets. */
export function deadLetterOf(
  message: Message,
  from: SourceQueue,
  to: string,
  reason: DeadLetterReason,
  error?: string,
): Publication {
  const { publication } = message
  const { topic } = publication
  const properties = transferredProperties(publication) ?? NONE
  const own = publishedTopic(topic, from.name)
  // A consumer group adds its prefix, so that republishing the dead letter does not reach the other groups.
  const addressed = isGroupName(from.name) ? queuePrefix(from.name) + own : topic
  const published = isDeadLetter(publication) ? own : addressed
  return {
    ...transferOf(message, from.id, queuePrefix(to) + published),
    expiresAtMs: undefined,
    properties: Buffer.concat([
      without(properties, [REDRIVE_PROPERTY, ERROR_PROPERTY], 'all') ?? NONE,
      encodeUserProperty(SOURCE_PROPERTY, from.name),
      encodeUserProperty(REASON_PROPERTY, reason),
      error ? encodeUserProperty(ERROR_PROPERTY, printable(error, limits.deadLetterErrorLengthMax)) : NONE,
    ]),
  }
}

/** Returns a hash that takes the place of a position, for a dead letter whose source is not a queue. */
export function positionOf(messageId: string): number {
  hasher.hash(messageId)
  return (hasher.high & 0x3fff) * 2 ** 32 + (hasher.low >>> 0)
}

/** Returns a webhook's event as a dead letter for its default dead-letter queue. */
export function webhookLetterOf(
  webhook: string,
  eventId: string,
  event: Uint8Array,
  error: string | undefined,
): Publication {
  const source = webhookSource(webhook)
  const publication: Publication = {
    topic: source,
    payload: event,
    qos: 1,
    retain: false,
    properties: undefined,
    expiresAtMs: undefined,
    publisher: '',
  }
  return deadLetterOf(
    { position: positionOf(eventId), publication },
    { name: source, id: source },
    defaultDeadLettersOf(source),
    'rejected',
    error,
  )
}

/** Returns where and why a message was last dead-lettered; undefined for other messages and for dead letters of older releases. */
export function originOf(publication: Publication): DeadLetterOrigin | undefined {
  if (!isTransferred(publication)) return undefined
  const source = lastValue(publication, SOURCE_PROPERTY)
  const reason = lastValue(publication, REASON_PROPERTY)
  if (source === undefined || reason === undefined) return undefined
  const error = lastValue(publication, ERROR_PROPERTY)
  return { source, reason, ...(error !== undefined && { error }) }
}

/** Returns the publication without the properties that its last dead-lettering added. */
function withoutOrigin(publication: Publication): Publication {
  if (originOf(publication) === undefined) return publication
  const properties = without(
    publication.properties ?? NONE,
    [SOURCE_PROPERTY, REASON_PROPERTY, ERROR_PROPERTY],
    'last',
  )
  return { ...publication, properties }
}

/** Returns the publication that republishes a message of the partition `queueId`. Its id makes queues trust its transfer properties. */
export function republishOf(message: Message, queueId: string, topic: string): Publication {
  const { publication } = message
  const forged = isTransferred(publication) ? [] : [SOURCE_PROPERTY, REASON_PROPERTY, ERROR_PROPERTY]
  const { properties = NONE } = withoutOrigin(publication)
  return {
    ...transferOf(message, queueId, topic),
    retain: publication.retain,
    expiresAtMs: undefined,
    properties: without(properties, [...forged, REDRIVE_PROPERTY, CONNECTOR_PROPERTY], 'all'),
  }
}

/** True if `republishOf` made the publication from a message of this queue. */
export function isRepublishedFrom(
  publication: Publication,
  records: { partsOf(name: string): readonly SourceQueue[] },
  queue: string,
): boolean {
  if (!isTransferred(publication) || isQueueFilter(publication.topic)) return false
  return records
    .partsOf(queue)
    .some(({ id }) => transferId(id, 0).incarnation === publication.id?.incarnation)
}

/** Returns the publication that redrives a dead letter from the queue `from` to the queue `source` only. */
export function redriveOf(letter: Message, from: SourceQueue, source: string): Publication {
  const published = publishedTopic(letter.publication.topic, from.name)
  const own = publishedTopic(published, source)
  const { properties = NONE } = withoutOrigin(letter.publication)
  const target = encodeUserProperty(REDRIVE_PROPERTY, own === published ? source + ROUTED : source)
  return {
    ...transferOf(letter, from.id, queuePrefix(source) + own),
    expiresAtMs: undefined,
    properties: Buffer.concat([properties, target]),
  }
}

/** Returns a dead letter of the queue `from` as `connector` had stored it, if that connector gave it the reason `failed`. */
export function failedMessageOf(
  letter: Delivery,
  from: string,
  connector: SourceQueue,
): Publication | undefined {
  if (originOf(letter.publication)?.reason !== 'failed') return undefined
  const returning = parseConnectorOrigin(withoutOrigin(letter.publication), connector.id)
  if (returning === undefined) return undefined
  const { origin, properties } = returning
  const topic = publishedTopic(letter.publication.topic, from)
  return withMetadata({ ...letter.publication, topic, properties, expiresAtMs: undefined }, { origin })
}

/** A message from `redriveOf` or `lateMessageOf`, as its target queue receives it. */
export interface TargetedMessage {
  readonly target: string
  /** The message to store, without the marker. */
  readonly original: Publication
  /** See `MessageMetadata.isRedriven`. */
  readonly isRedriven: boolean
  /** The time from which `maxAgeMs` counts; undefined if it counts from now. */
  readonly enqueuedUs: number | undefined
}

export function parseTarget(publication: Publication): TargetedMessage | undefined {
  const value = isTransferred(publication) ? lastValue(publication, REDRIVE_PROPERTY) : undefined
  if (value === undefined) return undefined
  const isRouted = value.endsWith(ROUTED)
  const [target = '', time] = value.split(' ', 2)
  const prefix = queuePrefix(target)
  // Ignore a stale property: a node of an older release stores it with the message, and passes it on with the next dead letter.
  if (!publication.topic.startsWith(prefix)) return undefined
  const topic = isRouted ? publication.topic.slice(prefix.length) : publication.topic
  const properties = without(publication.properties ?? NONE, [REDRIVE_PROPERTY], 'all')
  const original = { ...publication, topic, properties }
  return { target, original, isRedriven: !value.endsWith(LATE), enqueuedUs: Number(time) || undefined }
}

export function lastValue({ properties = NONE }: Publication, name: string): string | undefined {
  return userPropertiesNamed(name, properties, packetType.publish).at(-1)
}

/** Removes all user properties with these names, or the last one of each name. Returns undefined if no property remains. */
function without(
  properties: Uint8Array,
  names: readonly string[],
  which: 'all' | 'last',
): Uint8Array | undefined {
  let kept: Uint8Array[] = []
  walkProperties(properties, 0, properties.length, packetType.publish, (_id, bytes, start, _value, end) => {
    kept.push(bytes.subarray(start, end))
  })
  for (const name of names) {
    const named = kept.filter(one => userPropertiesNamed(name, one, packetType.publish).length > 0)
    const removed = new Set(which === 'all' ? named : named.slice(-1))
    kept = kept.filter(one => !removed.has(one))
  }
  return kept.length === 0 ? undefined : Buffer.concat(kept)
}
