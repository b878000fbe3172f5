/**
 * Per-message state of a durable queue, stored in the `publisher` field of the queue's copy of a publication.
 *
 * The publisher's id is not needed once a message is enqueued, except by connectors, which keep it in `origin`. Every release stores,
 * replicates and migrates the field unchanged and none shows it to clients. Rows and frames therefore keep their format, and the state
 * survives a stay on an older node.
 *
 * Format: NUL, which no client id contains [MQTT-1.5.4-2], then comma-separated decimal fields in the order of `MessageMetadata`. Missing
 * fields are 0. In a connector's queue, a space and `origin` follow.
 */
import { decimal } from '../../../core/decimal.ts'
import type { Publication } from '../../../core/publication.ts'

const MARK = '\u0000'

export interface MessageMetadata {
  /** Wall time in µs since 1970; 0 if the message was enqueued by a release that did not record it. */
  readonly enqueuedUs: number
  /** Number of deliveries so far; counted only in queues with `deliveriesMax`. */
  readonly deliveries: number
  /** True if the message returned to its queue with its original topic: by a redrive, or from a replaced partition. */
  readonly isRedriven: boolean
  /**
   * How much a connector's `maxAgeMs` has shortened the message's lifetime; Infinity if the publisher set no expiry. Absent if it has not.
   */
  readonly shortenedByMs?: number | undefined
  /** How the message was published; set only in a connector's queue. See message-origin.ts. */
  readonly origin?: string | undefined
}

export function encodeMetadata({
  enqueuedUs,
  deliveries,
  isRedriven,
  shortenedByMs,
  origin,
}: MessageMetadata): string {
  const rest = origin === undefined ? '' : ` ${origin}`
  if (deliveries === 0 && !isRedriven && !shortenedByMs) return `${MARK}${decimal(enqueuedUs)}${rest}`
  const shortened = shortenedByMs ? `,${shortenedByMs}` : ''
  return `${MARK}${decimal(enqueuedUs)},${deliveries},${Number(isRedriven)}${shortened}${rest}`
}

export function metadataOf({ publisher }: Pick<Publication, 'publisher'>): MessageMetadata {
  if (!publisher.startsWith(MARK)) return { enqueuedUs: 0, deliveries: 0, isRedriven: false }
  const end = publisher.indexOf(' ')
  const fields = publisher.slice(MARK.length, end === -1 ? undefined : end).split(',')
  const [enqueuedUs = 0, deliveries = 0, redriven = 0, shortenedByMs] = fields.map(Number)
  const metadata = { enqueuedUs, deliveries, isRedriven: redriven === 1 }
  return end === -1 ? metadata : { ...metadata, shortenedByMs, origin: publisher.slice(end + 1) }
}

/** Returns the expiry of a message in a connector's queue without the connector's `maxAgeMs`, which limits only the wait in the backlog. */
export function publishedExpiryOf(publication: Publication): number | undefined {
  if (publication.expiresAtMs === undefined) return undefined
  const { shortenedByMs = 0 } = metadataOf(publication)
  return shortenedByMs === Infinity ? undefined : publication.expiresAtMs + shortenedByMs
}

export function withMetadata(publication: Publication, change: Partial<MessageMetadata>): Publication {
  return { ...publication, publisher: encodeMetadata({ ...metadataOf(publication), ...change }) }
}

/** Returns a QoS 1 copy of a QoS 0 publication. The payload and properties are copied, since they may be valid only during delivery. */
export function queuedCopyOf({
  topic,
  payload,
  properties,
  retain,
  expiresAtMs,
  publisher,
}: Publication): Publication {
  return {
    topic,
    retain,
    expiresAtMs,
    publisher,
    qos: 1,
    // `slice` would return another view if these are Buffers.
    payload: new Uint8Array(payload),
    properties: properties && new Uint8Array(properties),
  }
}
