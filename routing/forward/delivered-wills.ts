/**
 * The retained wills that this node has recently delivered, by topic. An outbox can deliver a client's older status after its will. That
 * message was acknowledged and cannot be dropped, so the will is repeated after it (PROTOCOL 11.7).
 */
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import { tenantOfTopic } from '../../core/directory/tenant-names.ts'
import { limits } from '../../core/limits.ts'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import { isReserved, queuedBytes, type Publication, type RetainedStamp } from '../../core/publication.ts'
import { publisherKeyOf } from '../../core/retained/retained-origin.ts'

/** Returns the publication if it is a will to remember across a restart. A tenant's would stay on disk after the tenant's deletion. */
export function storableWill(publication: Publication): RetainedEntry | undefined {
  const { id, stamp, topic } = publication
  if (stamp === undefined || !isReserved(id) || tenantOfTopic(topic) !== undefined) return undefined
  return queuedBytes(publication) <= limits.deliveredWillBytesMax ? { ...publication, stamp } : undefined
}

export class DeliveredWills {
  readonly #byTopic = new Map<string, RetainedEntry>()

  add(will: Publication, stamp: RetainedStamp): void {
    const { topic, payload, properties, qos } = will
    if (queuedBytes(will) > limits.deliveredWillBytesMax || this.following(topic, stamp) !== undefined) return
    this.#byTopic.delete(topic)
    // Without an id, sessions do not drop the repeat. It is a duplicate, which QoS 2 does not allow.
    this.#byTopic.set(topic, {
      ...will,
      id: undefined,
      qos: qos === 0 ? 0 : 1,
      stamp,
      payload: new Uint8Array(payload),
      properties: properties && new Uint8Array(properties),
    })
    evictOldest(this.#byTopic, limits.deliveredWillsMax)
  }

  /** Returns the will that should have followed the same client's message with this stamp, if it was delivered already. */
  following(topic: string, { time, origin }: RetainedStamp): RetainedEntry | undefined {
    const will = this.#byTopic.get(topic)
    if (will === undefined || will.stamp.time <= time) return undefined
    return publisherKeyOf(will.stamp.origin) === publisherKeyOf(origin) ? will : undefined
  }
}
