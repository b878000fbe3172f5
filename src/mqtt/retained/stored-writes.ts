import type { Timer } from '../../../core/ports/clock.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Publication } from '../../../core/publication.ts'
import {
  compareStamps,
  isAbsent,
  isErasure,
  isTombstone,
  tombstoneOf,
  wholeOf,
} from '../../../core/retained/retained-entry.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { Recipient } from './repeat-port.ts'
import type { RetainedMessages } from './retained-messages.ts'

const NO_BYTES = new Uint8Array(0)

/** How long a write may take to reach this member after it has reached a session elsewhere. */
const AHEAD_MS = 10_000
/** After an outage, the nodes with older writes in their outboxes return at different times. */
const KEEP_MS = 60_000

/** `isUnreachable` is true if there is a write to deliver, but no member has supplied its payload. */
type ReadDone = (write: Publication | undefined, isUnreachable?: boolean) => void

/** Finds a topic's stored write, a message or a deletion, whether this member has its own index or shares one (PROTOCOL 10.11). */
export class StoredWrites {
  readonly #retained: RetainedMessages
  readonly #services: Pick<MqttServices, 'clock' | 'timeline'>
  /** Writes that this member has not stored: recent ones from migrations, deletions that are too old to store, and those of `noteFound`. */
  readonly #ahead = new Map<
    string,
    { readonly write: RetainedEntry; readonly sentBy: Set<Recipient> | undefined; readonly expiry: Timer }
  >()

  constructor(retained: RetainedMessages, services: Pick<MqttServices, 'clock' | 'timeline'>) {
    this.#retained = retained
    this.#services = services
  }

  /** Call for a current write that a session has had. An old one may have been deleted since, unless it is itself a deletion. */
  noteReceived(write: RetainedEntry, session: Recipient): void {
    const { topic, stamp } = write
    if (!write.retain || (!isTombstone(write) && this.#retained.hybridClock.ageMs(stamp.time) > AHEAD_MS))
      return
    if (this.isNew(write)) this.#keep(write, new Set([session]))
    else this.#ahead.get(topic)?.sentBy?.add(session)
  }

  /** Call for a current write whose forward no session will get any more. */
  noteFound(write: RetainedEntry): void {
    if (this.isNew(write)) this.#keep(write, undefined)
  }

  isNew({ topic, stamp }: Pick<RetainedEntry, 'topic' | 'stamp'>): boolean {
    const latest = this.latestOf(topic)
    return latest === undefined || compareStamps(stamp, latest.stamp) > 0
  }

  #keep(write: RetainedEntry, sentBy: Set<Recipient> | undefined): void {
    const { topic } = write
    this.#ahead.get(topic)?.expiry.cancel()
    const expiry = this.#services.clock.schedule(KEEP_MS, () => this.#ahead.delete(topic))
    this.#ahead.set(topic, { write, sentBy, expiry })
  }

  /** True for a write that only other sessions have brought along. This one may still get its forward. */
  isStillToArrive(write: Publication, session: Recipient): boolean {
    const ahead = this.#ahead.get(write.topic)
    return ahead !== undefined && ahead.write.stamp === write.stamp && ahead.sentBy?.has(session) === false
  }

  /** True if the session has had this write or a newer one before this member stored it, as from a migration tail. */
  wasReceivedAhead({ topic, stamp }: RetainedEntry, session: Recipient): boolean {
    const ahead = this.#ahead.get(topic)
    return ahead?.sentBy?.has(session) === true && compareStamps(ahead.write.stamp, stamp) >= 0
  }

  /** Returns the newest write that this member has in memory. Its payload may be missing. */
  latestOf(topic: string): RetainedEntry | undefined {
    const stored = newerOf(this.#retained.entryOf(topic), this.#retained.sharing?.recentOf(topic))
    const ahead = this.#ahead.size === 0 ? undefined : this.#ahead.get(topic)
    if (ahead === undefined) return stored
    // An inferred deletion has the time of the message that the index lacked. It is void once a peer has brought that message.
    const isInferred = ahead.sentBy === undefined && this.#retained.sharing?.view === undefined
    return isInferred && stored?.stamp.time === ahead.write.stamp.time ? stored : newerOf(stored, ahead.write)
  }

  /** True unless this member knows of a newer write. */
  isCurrent(write: RetainedEntry): boolean {
    if (this.#retained.sharing?.hasDeliveredNewer(write) === true) return false
    if (this.#ahead.size === 0 && this.#retained.latestChange.is(write)) return true
    const latest = this.latestOf(write.topic)
    return latest === undefined || compareStamps(write.stamp, latest.stamp) >= 0
  }

  /** True for a current write that this member has not stored, although it has its own index. One in `#ahead` is not stored. */
  lacks(write: Pick<RetainedEntry, 'topic' | 'stamp'>): boolean {
    if (this.#retained.latestChange.is(write) || this.#retained.sharing?.view !== undefined) return false
    const stored = this.#retained.entryOf(write.topic)
    return stored === undefined || compareStamps(write.stamp, stored.stamp) > 0
  }

  /** True if a newer write is known to be the same for a subscriber, such as a will that two nodes have published. */
  hasSameContent({ topic, stamp, payload, properties = NO_BYTES }: RetainedEntry): boolean {
    const latest = this.latestOf(topic)
    const whole = latest && compareStamps(latest.stamp, stamp) > 0 ? wholeOf(latest) : undefined
    if (whole === undefined || Buffer.compare(whole.payload, payload) !== 0) return false
    return payload.length === 0 || Buffer.compare(whole.properties ?? NO_BYTES, properties) === 0
  }

  /** True if the write has just been stored in place of a different one. A member without an index must assume so. */
  hasChangedContent(write: RetainedEntry): boolean {
    const { latestChange, sharing } = this.#retained
    if (!latestChange.is(write)) return sharing?.view !== undefined && this.isCurrent(write)
    return !latestChange.hasReplaced(write.payload)
  }

  /** Calls `done`, possibly synchronously, with the write and its payload, or with undefined if there is none to deliver. */
  read(topic: string, done: ReadDone): void {
    const latest = this.latestOf(topic)
    const isKnown = latest !== undefined && this.isCurrent(latest)
    const query = isKnown ? undefined : this.#retained.sharing?.findElsewhere(topic)
    // A tombstone can be dropped while its repeat waits, at once if it had already expired when anti-entropy brought it.
    if (query === undefined) this.#complete(latest ?? this.#retained.tombstones.droppedOf(topic), done)
    else void query.then(found => this.#complete(found, done))
  }

  #complete(entry: RetainedEntry | undefined, done: ReadDone): void {
    const retained = this.#retained
    const { sharing } = retained
    // A stamp from a wrong clock is about to be corrected.
    if (entry === undefined || sharing?.mayBeAhead(entry) === true) return done(undefined)
    const take = (whole: Publication | undefined): void => {
      // Start over: a session that has had the new write and then an older one waits for this read too.
      const isReplaced = compareStamps((this.latestOf(entry.topic) ?? entry).stamp, entry.stamp) > 0
      if (isReplaced) return this.read(entry.topic, done)
      const isExpired = ((whole ?? entry).expiresAtMs ?? Infinity) <= this.#services.timeline.now()
      if (whole === undefined) return done(undefined, isAbsent(entry) && !isExpired)
      done(!isExpired && this.isCurrent(whole as RetainedEntry) ? whole : undefined)
    }
    if (isTombstone(entry)) take(entry.isExpiry === true || isErasure(entry) ? undefined : tombstoneOf(entry))
    else if (entry === this.#ahead.get(entry.topic)?.write && !isAbsent(entry)) take(entry)
    else if (sharing === undefined || entry.storedBytes !== undefined) retained.complete(entry.topic, take)
    else sharing.complete(entry, take)
  }
}

function newerOf(a: RetainedEntry | undefined, b: RetainedEntry | undefined): RetainedEntry | undefined {
  return b === undefined || (a !== undefined && compareStamps(a.stamp, b.stamp) >= 0) ? a : b
}
