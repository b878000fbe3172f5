/**
 * Identifies a session's copies of a message for deduplication. A session gets one copy for its ordinary subscriptions and one for each
 * shared subscription that chooses it, and those are not duplicates of each other.
 */
import { TopicHasher } from '../../../core/interest-hash.ts'
import type { QueuedId } from '../../../core/ports/storage/session-journal.ts'
import type { MessageId } from '../../../core/publication.ts'

type Delivery = Omit<QueuedId, 'position'>

const hasher = new TopicHasher('delivery ids')

/**
 * Returns the message's id or, for a shared subscription's copy, that id with a 52-bit hash in place of its incarnation. Both are stored
 * and migrate in the same format, so the hash must not change between releases.
 */
export function deliveryId({ publication, target }: Delivery): MessageId | undefined {
  const id = publication?.id
  if (id === undefined || target === undefined) return id
  hasher.hash(`${id.incarnation}/${target.group}/${target.filter}`)
  return { incarnation: (hasher.high >>> 12) * 2 ** 32 + (hasher.low >>> 0), number: id.number }
}

export function idKey(id: MessageId | undefined): string {
  return `${id?.incarnation}:${id?.number}`
}

export function deliveryKey(delivery: Delivery): string {
  return idKey(deliveryId(delivery))
}
