import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Publication } from '../../../core/publication.ts'
import {
  compareStamps,
  isErasure,
  isTombstone,
  tombstoneOf,
  wholeOf,
} from '../../../core/retained/retained-entry.ts'
import type { Timeline } from '../../../core/timeline.ts'
import type { RetainedMessages } from './retained-messages.ts'

const NO_BYTES = new Uint8Array(0)

/** Finds a topic's stored write, a message or a deletion, whether this member has its own index or shares one (PROTOCOL 10.11). */
export class StoredWrites {
  readonly #retained: RetainedMessages
  readonly #timeline: Pick<Timeline, 'now'>

  constructor(retained: RetainedMessages, timeline: Pick<Timeline, 'now'>) {
    this.#retained = retained
    this.#timeline = timeline
  }

  /** Returns the newest write that this member has in memory. Its payload may be missing. */
  latestOf(topic: string): RetainedEntry | undefined {
    const own = this.#retained.entryOf(topic)
    const recent = this.#retained.sharing?.recentOf(topic)
    return recent === undefined || (own !== undefined && compareStamps(own.stamp, recent.stamp) >= 0)
      ? own
      : recent
  }

  /** True unless this member knows of a newer write. */
  isCurrent(write: RetainedEntry): boolean {
    if (this.#retained.sharing?.hasDeliveredNewer(write) === true) return false
    if (this.#retained.latestChange.is(write)) return true
    const latest = this.latestOf(write.topic)
    return latest === undefined || compareStamps(write.stamp, latest.stamp) >= 0
  }

  /** True if a newer write is known to be the same for a subscriber, such as a will that two nodes have published. */
  hasSameContent({ topic, stamp, payload, properties = NO_BYTES }: RetainedEntry): boolean {
    const latest = this.latestOf(topic)
    const whole = latest && compareStamps(latest.stamp, stamp) > 0 ? wholeOf(latest) : undefined
    if (whole === undefined || Buffer.compare(whole.payload, payload) !== 0) return false
    return payload.length === 0 || Buffer.compare(whole.properties ?? NO_BYTES, properties) === 0
  }

  /** Calls `done`, possibly synchronously, with the write and its payload, or with undefined if there is none to deliver. */
  read(topic: string, done: (write: Publication | undefined) => void): void {
    const latest = this.latestOf(topic)
    const isKnown = latest !== undefined && this.isCurrent(latest)
    const query = isKnown ? undefined : this.#retained.sharing?.findElsewhere(topic)
    if (query === undefined) this.#complete(latest, done)
    else void query.then(found => this.#complete(found, done))
  }

  #complete(entry: RetainedEntry | undefined, done: (write: Publication | undefined) => void): void {
    const retained = this.#retained
    const { sharing } = retained
    // A stamp from a wrong clock is about to be corrected.
    if (entry === undefined || sharing?.mayBeAhead(entry) === true) return done(undefined)
    const take = (whole: Publication | undefined): void => {
      const isExpired = (whole?.expiresAtMs ?? Infinity) <= this.#timeline.now()
      done(whole !== undefined && !isExpired && this.isCurrent(whole as RetainedEntry) ? whole : undefined)
    }
    if (isTombstone(entry)) take(entry.isExpiry === true || isErasure(entry) ? undefined : tombstoneOf(entry))
    else if (sharing === undefined || entry.storedBytes !== undefined) retained.complete(entry.topic, take)
    else sharing.complete(entry, take)
  }
}
