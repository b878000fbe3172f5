/**
 * Keeps the publisher and the arrival time of a message in a client's queue, for its receipt. They are stored in `publisher`, which every
 * release stores and migrates unchanged, and only for the topics that have receipts.
 *
 * Format: the publisher's key (shared-members.ts) or the retained stamp (queued-stamp.ts), then a comma, NUL, the time in decimal, a comma,
 * the client id and NUL. No client id contains NUL [MQTT-1.5.4-2], and the readers of keys and stamps ignore what follows the comma.
 */
import { decimal } from './decimal.ts'
import { hashText } from './interest-hash.ts'
import type { Publication } from './publication.ts'
import { publisherForKey } from './shared-members.ts'

const NUL = '\0'
const START = ',\0'
/** A longer client id is left out, because the stored field has a 16-bit length. */
const PUBLISHER_LENGTH_MAX = 8192

export interface QueuedOrigin {
  /** Empty if it is unknown. */
  readonly publisher: string
  readonly queuedAtMs: number | undefined
}

/** Returns the message to queue. One that comes from another queue keeps what it has. */
export function withQueuedOrigin(publication: Publication, nowMs: number): Publication {
  const { publisher, publisherKey } = publication
  if (publisher.startsWith(NUL)) return publication
  const key = publisherForKey(publisherKey || hashText(publisher))
  const clientId = publisher.length > PUBLISHER_LENGTH_MAX ? '' : publisher
  return { ...publication, publisher: `${key}${START}${decimal(nowMs)},${clientId}${NUL}` }
}

/** Returns the part of `publisher` that `withQueuedOrigin` has added after the key; empty if there is none. */
export function originText(publisher: string): string {
  const start = publisher.startsWith(NUL) ? publisher.indexOf(START) : -1
  return start === -1 ? '' : publisher.slice(start, publisher.lastIndexOf(NUL) + 1)
}

export function queuedOriginOf({ publisher }: Pick<Publication, 'publisher'>): QueuedOrigin {
  const text = originText(publisher)
  if (text === '') return { publisher: publisher.startsWith(NUL) ? '' : publisher, queuedAtMs: undefined }
  const comma = text.indexOf(',', START.length)
  return { publisher: text.slice(comma + 1, -1), queuedAtMs: Number(text.slice(START.length, comma)) }
}
