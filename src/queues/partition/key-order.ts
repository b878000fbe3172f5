import { mix32, TopicHasher } from '../../../core/interest-hash.ts'
import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import { orderingKeyOf } from '../../../core/queues/queue-names.ts'
import { shareOfRoute, type PartitionShare } from '../../../core/queues/queue-partitions.ts'
import { packetType } from '../../mqtt/wire/packet-types.ts'
import { userPropertiesNamed } from '../../mqtt/wire/properties.ts'
import { isResizeMarker } from './dead-letter.ts'

const KEY_PROPERTY = 'partition-key'

function partitionKeyOf({ properties }: Publication): string | undefined {
  return properties && userPropertiesNamed(KEY_PROPERTY, properties, packetType.publish)[0]
}

/** Returns the ordering key: the `partition-key` property, or else the topic without any `$queue/NAME/`, tagged with its kind. */
export function keyOf(publication: Publication): string {
  const key = partitionKeyOf(publication)
  return key === undefined ? `topic ${orderingKeyOf(publication.topic)}` : `key ${key}`
}

const hasher = new TopicHasher('partitions')
/** Size limit of the cache of parsed partition routes. */
const SHARES_MAX = 10_000

/**
 * True if the message belongs to this partition, by the hash of its `partition-key` or topic. An unordered queue hashes the message's
 * id, if it has one, instead of the topic, so that one topic uses all partitions. Always true for a resize marker.
 */
function isInShare({ index, count, isOrdered }: PartitionShare, publication: Publication): boolean {
  const { id, topic } = publication
  if (isResizeMarker(publication)) return true
  const key = partitionKeyOf(publication)
  if (key === undefined && !isOrdered && id !== undefined)
    return (mix32(id.number ^ id.incarnation) >>> 0) % count === index
  hasher.hash(key ?? orderingKeyOf(topic))
  return (hasher.low >>> 0) % count === index
}

export function isFor(declaration: QueueDeclaration, publication: Publication): boolean {
  const { part } = declaration
  if (part === undefined) return true
  const { resizeNumber = 0 } = publication
  return resizeNumber >= part.from && resizeNumber < part.to && isInPartition(declaration, publication)
}

/** True if the message hashes to this partition. Unlike `isFor`, ignores which resize generation it was routed to. */
export function isInPartition(
  { part, ordered = false }: QueueDeclaration,
  publication: Publication,
): boolean {
  return (
    part === undefined || isInShare({ index: part.index, count: part.count, isOrdered: ordered }, publication)
  )
}

const shares = new Map<string, PartitionShare>()

/** True if the message hashes to the remote partition whose `partitionRoute` is `group`. */
export function isForRoute(group: string, publication: Publication): boolean {
  let share = shares.get(group)
  if (share === undefined) {
    if (shares.size >= SHARES_MAX) shares.clear()
    shares.set(group, (share = shareOfRoute(group)))
  }
  return isInShare(share, publication)
}

/** Groups the messages of an ordered queue by key. Only the first message of each key may be with a consumer. */
export class KeyOrder<Item> {
  readonly #byKey = new Map<string, Item[]>()
  /** Number of messages that wait behind another message of their key. */
  blockedCount = 0

  /** Appends the item to the list for `key`. Returns false if it has to wait behind earlier items with that key. */
  join(key: string, item: Item): boolean {
    const sameKey = this.#byKey.get(key)
    if (sameKey === undefined) {
      this.#byKey.set(key, [item])
      return true
    }
    sameKey.push(item)
    this.blockedCount++
    return false
  }

  /** Removes the item if present. Returns the next item of its key if that is now first. */
  leave(key: string, item: Item): Item | undefined {
    const sameKey = this.#byKey.get(key)
    const index = sameKey?.indexOf(item) ?? -1
    if (sameKey === undefined || index === -1) return undefined
    sameKey.splice(index, 1)
    if (sameKey.length === 0) this.#byKey.delete(key)
    else this.blockedCount--
    return index === 0 ? sameKey[0] : undefined
  }
}
