/**
 * Makes subscribers end with a client's latest status when its retained messages and its will arrive out of order, from an outbox or a
 * migration tail (PROTOCOL 11.7). An outdated will is withheld. An outdated status was acknowledged and cannot be dropped, so the will is
 * repeated after it.
 */
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import { tenantOfTopic } from '../../core/directory/tenant-names.ts'
import type { Incarnation } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { LatestRetained, RetainedEntry, StatusOrder } from '../../core/ports/retained.ts'
import { isWillId, queuedBytes, type Publication, type RetainedStamp } from '../../core/publication.ts'
import { isOvertaken, isReplacedByOwnClient, repeatsWill } from '../../core/retained/late-will.ts'

/** Returns the publication if it is a will to remember across a restart. A tenant's would stay on disk after the tenant's deletion. */
export function storableWill(publication: Publication): RetainedEntry | undefined {
  const { id, stamp, topic } = publication
  if (stamp === undefined || !isWillId(id) || tenantOfTopic(topic) !== undefined) return undefined
  return queuedBytes(publication) <= limits.deliveredWillBytesMax ? { ...publication, stamp } : undefined
}

/** Compares the payloads too, because a will that two nodes have published has two stamps. */
function isNewerValue(entry: RetainedEntry, will: RetainedEntry): boolean {
  return entry.stamp.time > will.stamp.time && !repeatsWill(entry, will)
}

type Repeat = (message: Publication) => void

export class WillOrder implements StatusOrder {
  /** By default no retained message is known. */
  retained: LatestRetained = {
    latestOf: () => undefined,
    findForgotten: () => undefined,
    mayBeAhead: () => false,
    ageMs: () => 0,
  }
  /** The retained wills that this node has recently delivered, by topic. */
  readonly #delivered = new Map<string, RetainedEntry>()

  noteDelivered(will: Publication, stamp: RetainedStamp): void {
    const { topic, payload, properties } = will
    if (queuedBytes(will) > limits.deliveredWillBytesMax || this.#following(topic, stamp) !== undefined)
      return
    this.#delivered.delete(topic)
    // Without an id, sessions do not drop the repeat. It is a duplicate, which only QoS 1 allows.
    this.#delivered.set(topic, {
      ...will,
      id: undefined,
      qos: 1,
      isRepeatedWill: true,
      stamp,
      payload: new Uint8Array(payload),
      properties: properties && new Uint8Array(properties),
    })
    evictOldest(this.#delivered, limits.deliveredWillsMax)
  }

  isSuperseded(message: RetainedEntry, sender?: Incarnation): boolean {
    return isWillId(message.id) && this.#replaces(this.retained.latestOf(message), message, sender)
  }

  repeatLatest(delivered: RetainedEntry, repeat: Repeat, sender?: Incarnation): void {
    if (isWillId(delivered.id)) return this.#repeatForgottenStatus(delivered, repeat, sender)
    const will = this.#following(delivered.topic, delivered.stamp)
    if (will === undefined || this.retained.mayBeAhead(will)) return
    const repeatIfCurrent = (found?: RetainedEntry): void => {
      const latest = [found, this.retained.latestOf(will)]
      if (!latest.some(entry => entry !== undefined && isNewerValue(entry, will))) repeat(will)
    }
    const query = this.retained.findForgotten(will)
    if (query === undefined) repeatIfCurrent()
    else void query.then(repeatIfCurrent)
  }

  /** A member without an index finds out only after delivering an old will that its client has replaced it. */
  #repeatForgottenStatus(will: RetainedEntry, repeat: Repeat, sender?: Incarnation): void {
    const query = this.retained.findForgotten(will)
    if (query === undefined) return
    const kept = { ...will, payload: new Uint8Array(will.payload) }
    void query.then(status => {
      if (status === undefined || status.qos === 2 || !this.#replaces(status, kept, sender)) return
      const isDeliveredSince = (this.retained.latestOf(status) ?? kept).stamp.time >= status.stamp.time
      if (!isDeliveredSince) repeat(status)
    })
  }

  #replaces(
    latest: RetainedEntry | undefined,
    will: RetainedEntry,
    sender: Incarnation | undefined,
  ): boolean {
    return latest !== undefined && isOvertaken(will, latest, sender) && !this.retained.mayBeAhead(latest)
  }

  /** Returns the will that should have followed the same client's message with this stamp, if it was delivered already. */
  #following(topic: string, stamp: RetainedStamp): RetainedEntry | undefined {
    const will = this.#delivered.get(topic)
    return will !== undefined && isReplacedByOwnClient(stamp, will.stamp) ? will : undefined
  }
}
