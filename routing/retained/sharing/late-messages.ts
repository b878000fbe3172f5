/**
 * Decides which of a reader's subscriptions lack a version, and delivers it to them (PROTOCOL 10.8). A source cannot decide that, because
 * the subscriptions also get live messages, and may have read another source.
 */
import { limits } from '../../../core/limits.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { RetainedUsage } from '../../../core/ports/retained-sharing.ts'
import type { LocalSubscription } from '../../../core/ports/routing.ts'
import { compareStamps, isTombstone } from '../../../core/retained/retained-entry.ts'
import { DeliveredVersions, type DeliveredVersion } from './delivered-versions.ts'
import { complete } from './entry-payloads.ts'
import type { SharingContext } from './sharing-context.ts'

/** The number of all subscriptions that have read this worker's own index. */
const OWN_INDEX = 0

export class LateMessages {
  readonly versions: DeliveredVersions
  readonly #context: SharingContext
  readonly #numbers = new WeakMap<LocalSubscription, number>()
  #lastSubscription = OWN_INDEX

  /** `usage` returns the size of the shared index. */
  constructor(context: SharingContext, usage: () => RetainedUsage | undefined) {
    const { secret, timeline, replica, hasSubscriber } = context
    this.#context = context
    // A deletion is remembered within the same limits as an index's tombstone.
    this.versions = new DeliveredVersions(secret, (topic, { endsAtMs }) => {
      const isFull = this.versions.bytesBeyond(usage()) > limits.retainedTombstoneBytesMax
      const keptMs = Math.min(replica.tombstoneTtlMs, isFull ? limits.retainedTombstoneMsMin : Infinity)
      return timeline.now() < endsAtMs + keptMs && hasSubscriber(topic)
    })
  }

  /** Call for each subscription that reads from a source. */
  subscribed(subscription: LocalSubscription): void {
    this.#numbers.set(subscription, ++this.#lastSubscription)
  }

  /** True if subscribers have received a newer version. */
  isSuperseded(entry: RetainedEntry): boolean {
    return compareVersions(entry, this.versions.get(entry.topic)) < 0
  }

  /** Records a version that the current subscriptions have received, or are about to read. */
  delivered(entry: RetainedEntry): void {
    if (!this.isSuperseded(entry)) this.#record(entry, this.#lastSubscription)
  }

  /** Records a version that subscriptions may have read in this worker's own index. */
  deliveredFromOwnIndex(entry: RetainedEntry): void {
    const { topic } = entry
    if (this.versions.get(topic) === undefined && this.#context.hasSubscriber(topic))
      this.#record(entry, OWN_INDEX)
  }

  /**
   * Delivers the entry to the subscriptions that lack it, except those that `willRead` it. `replacesOwn` is true if the entry has just
   * changed this worker's own index. Returns true if it is the first time that subscribers get this version.
   */
  deliver(
    entry: RetainedEntry,
    willRead: (subscription: LocalSubscription) => boolean,
    replacesOwn = false,
  ): boolean {
    const known = this.versions.get(entry.topic)
    const difference = compareVersions(entry, known)
    if (difference < 0) return false
    this.#record(entry, this.#lastSubscription)
    const isNeededBy = (subscription: LocalSubscription): boolean => {
      const number = this.#numbers.get(subscription) ?? OWN_INDEX
      const hasKnown = known !== undefined && number <= known.lastSubscription
      if (hasKnown && difference === 0) return false
      if (!isTombstone(entry)) return !willRead(subscription)
      // A deletion concerns only subscriptions that have a message of the topic.
      return hasKnown ? known.endsAtMs > this.#context.timeline.now() : replacesOwn && number === OWN_INDEX
    }
    this.#context.deliverLate(entry, {
      isNeededBy,
      complete: (late, done) =>
        complete(this.#context, late, whole => done(this.isSuperseded(late) ? undefined : whole)),
    })
    return difference > 0
  }

  /** Call when a subscription reads a superseded version, because the source lags. It then gets the newer one late. */
  readSuperseded(topic: string, subscription: LocalSubscription): void {
    const known = this.versions.get(topic) as DeliveredVersion
    const isDeleted = known.endsAtMs <= this.#context.timeline.now()
    if (!isDeleted && (this.#numbers.get(subscription) as number) > known.lastSubscription) return
    // With a stamp just below it, the newer version counts as undelivered, although other subscriptions then get it twice.
    const stamp = { time: known.stamp.time, origin: -1 }
    this.versions.set(topic, { stamp, lastSubscription: this.#lastSubscription, endsAtMs: Infinity })
  }

  #record(entry: RetainedEntry, lastSubscription: number): void {
    const endsAtMs = isTombstone(entry) ? this.#context.timeline.now() : (entry.expiresAtMs ?? Infinity)
    this.versions.set(entry.topic, { stamp: entry.stamp, lastSubscription, endsAtMs })
  }
}

function compareVersions({ stamp }: RetainedEntry, known: DeliveredVersion | undefined): number {
  return known === undefined ? 1 : compareStamps(stamp, known.stamp)
}
