import type { Publication } from '../../core/publication.ts'
import { queuedOriginOf, type QueuedOrigin } from '../../core/queued-origin.ts'
import { metadataOf } from './partition/message-metadata.ts'
import { publisherOf } from './partition/message-origin.ts'

/** Like `queuedOriginOf`, for a message that a durable queue has stored, or has dropped on arrival. */
export function originInQueue(publication: Publication): QueuedOrigin {
  const { enqueuedUs } = metadataOf(publication)
  if (enqueuedUs === 0) return queuedOriginOf(publication)
  return { publisher: publisherOf(publication), queuedAtMs: Math.floor(enqueuedUs / 1000) }
}
