/**
 * This node's replica of the retained messages: indexed in memory, stored with payloads in the journal, bounded,
 * subject to expiry, and eventually consistent across nodes.
 *
 * The ingress node stamps every change, and the later stamp wins. That includes deletions, so tombstones are kept for a while. Delivery
 * (`RetainedDelivery`), propagation to peers and placement of large payloads are handled elsewhere. Invariant: memory and journal hold the
 * same entries once the journal has committed, apart from the messages of `announce`.
 */
import { errorMessage } from '../../../core/errors.ts'
import { HybridClock, wallMsOf } from '../../../core/hybrid-clock.ts'
import type { ClientId, Incarnation } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type {
  Reception,
  EntrySelection,
  RetainedCursor,
  RetainedEntry,
  RetainedIndex,
  RetainedJournal,
  RetainedPayloads,
  RetainedReplica,
  RetainedState,
  TopicSet,
} from '../../../core/ports/retained.ts'
import type { RetainedSharing, RetainedUsage } from '../../../core/ports/retained-sharing.ts'
import { isWillId, type Publication, type RetainedStamp } from '../../../core/publication.ts'
import { RETAINED_BUCKETS } from '../../../core/retained/retained-buckets.ts'
import { publisherKeyOf, RetainedOrigins } from '../../../core/retained/retained-origin.ts'
import {
  compareStamps,
  erasureOf,
  expiryOf,
  isAbsent,
  isErasure,
  isTombstone,
  payloadBytesOf,
  withoutPayload,
  wholeOf,
  withOwnPayload,
  withPayload,
} from '../../../core/retained/retained-entry.ts'
import { BackgroundScans } from './background-scans.ts'
import { CoverageTracker, estimatedCoverage } from './coverage-tracker.ts'
import { dropTombstone, expiryScan } from './expiry-scan.ts'
import { LatestChange } from './latest-change.ts'
import { RetainedLimits } from './retained-limits.ts'
import { RetainedTombstones } from './retained-tombstones.ts'
import { RetainedChecksums } from './retained-checksums.ts'
import { ScanBudget } from './scan-budget.ts'
import { StoredPayloads } from './stored-payloads.ts'
import { entryOf, withTombstoneExpiry, type RetainedServices } from './retained-entries.ts'
import { restamp } from './restamp.ts'

interface Links {
  hasHad(stamp: RetainedStamp): boolean
}

export class RetainedMessages implements RetainedReplica {
  readonly bucketCount = RETAINED_BUCKETS
  readonly coverage: CoverageTracker
  readonly limits: RetainedLimits
  /** Called when `applyUnrouted` has changed a topic's message. */
  readonly unroutedListeners = new Set<(entry: RetainedEntry) => void>()
  /** Called before a clock correction restamps or drops a topic's entry. */
  onRestamp: ((topic: string) => void) | undefined
  onDiscarded: ((message: RetainedEntry) => void) | undefined
  onIgnored: ((forwarded: RetainedEntry) => void) | undefined
  /** True while no other machine of the cluster serves with an index to compare with. */
  isAlone: () => boolean = () => false
  sharing: RetainedSharing | undefined
  readonly budget: ScanBudget
  readonly #scans: BackgroundScans
  readonly #index: RetainedIndex
  readonly #journal: RetainedJournal
  readonly #payloads: RetainedPayloads
  readonly #services: RetainedServices
  readonly #stored: StoredPayloads
  readonly hybridClock: HybridClock
  readonly checksums = new RetainedChecksums()
  readonly latestChange: LatestChange
  readonly #origins = new RetainedOrigins()
  readonly tombstones: RetainedTombstones
  incarnation: Incarnation = 1
  #isStopped = false

  constructor(
    index: RetainedIndex,
    journal: RetainedJournal,
    payloads: RetainedPayloads,
    services: RetainedServices,
  ) {
    this.#index = index
    this.#journal = journal
    this.#payloads = payloads
    this.#services = services
    this.#stored = new StoredPayloads(
      {
        ...services,
        index,
        retainedJournal: journal,
        // The index stores cached messages as objects but may keep only metadata for the rest, so a cache change updates it.
        onChanged: entry => {
          // `release` and expiry keep the stamp, so the stamp alone does not show that the journal still has the payload.
          const current = this.entryOf(entry.topic)
          if (current === undefined || isAbsent(current) || isTombstone(current)) return
          if (compareStamps(current.stamp, entry.stamp) === 0) this.#index.set(entry)
        },
      },
      services.options.retainedReadBytesMax,
    )
    this.tombstones = new RetainedTombstones(index.newIndex(), services.options.retainedTombstoneBytesMax)
    this.latestChange = new LatestChange(journal)
    this.hybridClock = new HybridClock(services.clock)
    this.coverage = new CoverageTracker(services.clock, journal)
    this.limits = new RetainedLimits(index, services, () => this.sharing)
    this.budget = new ScanBudget(services.clock)
    this.#scans = new BackgroundScans(this.budget, services.journal)
  }

  get tombstoneTtlMs(): number {
    return this.#services.options.retainedTombstoneTtlMs
  }

  get count(): number {
    return this.#index.size
  }

  get byteCount(): number {
    return this.#index.byteCount
  }

  /** The size of the index that subscriptions read, which may be another worker's. */
  get usage(): RetainedUsage {
    return this.sharing?.usage ?? this
  }

  get entryCount(): number {
    return this.checksums.count
  }

  get checksum(): number {
    return this.checksums.checksum
  }

  /** Called once the node has joined. Later changes are stamped with this incarnation. */
  start(incarnation: Incarnation, reception: Reception): void {
    this.incarnation = incarnation
    this.coverage.start(reception)
  }

  stop(): void {
    this.#isStopped = true
    this.#scans.stop()
  }

  /** Loads the journal. Calls `onEntry`, which may throw, before each entry. Returns the wall clock time of the newest one. */
  async restore(onEntry: () => void): Promise<number> {
    const state: RetainedState = {
      count: () => this.entryCount,
      reserve: count => this.#index.reserve(count),
      entries: () => this.entries(),
      delete: topic => this.#set(topic, undefined),
      set: entry => {
        onEntry()
        this.#set(
          entry.topic,
          isTombstone(entry) ? withTombstoneExpiry(this.#services, entry, entry.expiresAtMs) : entry,
        )
      },
    }
    if (!(await this.#journal.loadCheckpoint(state)))
      for await (const entry of this.#journal.load()) state.set(this.#stored.restore(entry))
    this.#journal.maintainCheckpoint(state)
    // A checkpoint also replays entries that were later replaced, whose stamps may have come from a wrong clock.
    let [oldestMs, newestMs] = [Infinity, 0]
    const observe = (time: number): void => {
      this.hybridClock.restore(time)
      oldestMs = Math.min(oldestMs, wallMsOf(time))
      newestMs = Math.max(newestMs, wallMsOf(time))
    }
    this.#index.forEachStampTime(observe)
    this.tombstones.forEachStampTime(observe)
    const saved = await this.#journal.loadCoverage()
    this.coverage.restore(saved ?? estimatedCoverage(this.#services, oldestMs, newestMs), newestMs)
    return newestMs
  }

  /**
   * Handles a PUBLISH with RETAIN: replaces the topic's message, or deletes it if the payload is empty [MQTT-3.3.1-6],
   * and stamps the publication so that peers do the same. If a limit prevents storing it, keeps the old message, reports
   * that and returns false. The caller must wait for the journal commit before acknowledging. A large payload stays on this
   * node until its assigned nodes have it. `isAdmitted` skips the limits, because the message will be acknowledged. `time` backdates the
   * stamp, so that the publication may lose against the stored one.
   */
  publish(publication: Publication, isAdmitted = false, time?: number): boolean {
    const { topic, payload, properties, publisher } = publication
    const hasRoom = isAdmitted || this.limits.hasRoomFor(topic, payload.length, properties?.length ?? 0)
    if (!hasRoom && !this.limits.mayPassOn(topic, payload.length)) {
      this.limits.report(topic)
      return false
    }
    const origin = this.#origins.originOf(publisher, this.incarnation)
    const stamp = { time: time ?? this.hybridClock.next(), origin }
    this.hybridClock.restore(stamp.time)
    // Setting the stamp in place is safe, because the publication has not been routed yet.
    Object.assign(publication, { stamp })
    const isNewest = time === undefined || time > (this.entryOf(topic)?.stamp.time ?? 0)
    if (hasRoom && isNewest) this.#store(entryOf(publication, stamp))
    return true
  }

  /** Like `apply`, for a message that a peer forwarded. A will is cached, so that `repeatsWill` recognizes it. */
  applyForwarded(entry: RetainedEntry, links?: Links): boolean {
    return !this.ignoreIfStale(entry, links) && this.apply(entry, isWillId(entry.id))
  }

  /**
   * Returns true if a forwarded message must not be stored. An outbox may deliver it after a deletion whose tombstone is gone. If this node
   * was offline when the message was published, anti-entropy decides instead, because the sender still has the message or knows better.
   * The same applies if `links` shows that this node has already had the message, or if the node remembers the dropped tombstone.
   */
  ignoreIfStale(entry: RetainedEntry, links?: Links): boolean {
    if (!this.mayBeDeleted(entry)) return false
    const stampMs = wallMsOf(entry.stamp.time)
    const isDeleted = this.tombstones.wasDeleted(entry)
    const isIgnored = isDeleted || this.coverage.wasOfflineAt(stampMs) || links?.hasHad(entry.stamp) === true
    if (isIgnored && !isTombstone(entry)) this.onIgnored?.(entry)
    return isIgnored
  }

  /** True for a write to an unknown topic if the tombstone of a later deletion may be gone. */
  mayBeDeleted({ topic, stamp }: RetainedEntry): boolean {
    const expiredMs = this.#services.clock.wallNow() - this.tombstoneTtlMs
    const forgottenMs = Math.max(this.coverage.forgottenMs, expiredMs)
    return wallMsOf(stamp.time) <= forgottenMs && this.entryOf(topic) === undefined
  }

  applyUnrouted(entry: RetainedEntry, isFromBatch = false): boolean {
    const { checksum } = this
    const isVisible = !isTombstone(entry) || this.get(entry.topic) !== undefined
    if (!this.apply(entry, !isFromBatch)) return false
    // The checksum is unchanged if the entry only supplied a missing payload.
    if (isVisible && !isErasure(entry) && checksum !== this.checksum)
      for (const listener of this.unroutedListeners) listener(entry)
    return true
  }

  async readPage(after: string): Promise<readonly RetainedEntry[]> {
    try {
      return await this.#journal.readPage(after)
    } catch (error) {
      const fields = { event: 'retained.read-failed', after, error: errorMessage(error) } as const
      this.#services.logger.error('failed to read retained messages for a member that is catching up', fields)
      return []
    }
  }

  /** `mayCache` is false for a message that is unlikely to be read here soon. For `isAdmitted`, see `publish`. */
  apply(received: RetainedEntry, mayCache = true, isAdmitted = false): boolean {
    const { topic, stamp } = received
    const known = this.entryOf(topic)?.stamp
    const difference = known === undefined ? 1 : compareStamps(stamp, known)
    const entry = this.#isExpired(received) ? expiryOf(received) : received
    const isKeptHere = this.#payloads.keepsHere(topic, payloadBytesOf(entry))
    if (difference === 0 && isKeptHere && !isAbsent(entry)) return this.hold(topic, stamp, entry.payload)
    if (difference < 0) this.checksums.superseded(topic, stamp)
    if (difference <= 0) return false
    // A tombstone for an unknown topic is needed only until it expires. A link's may concern a message in the shared index.
    if (
      known === undefined &&
      !(isAdmitted && (this.sharing?.view?.lookUp(topic)?.payloadBytes ?? 0) > 0) &&
      isTombstone(entry) &&
      this.#isExpired(withTombstoneExpiry(this.#services, entry))
    ) {
      this.coverage.forgot(wallMsOf(stamp.time))
      return false
    }
    if (!this.hybridClock.observe(stamp.time)) {
      this.#services.stats.retainedFromFuture++
      return false
    }
    if (!isAdmitted && this.limits.exceedsCapacity(topic, payloadBytesOf(entry))) {
      this.limits.rejectedFromPeer(topic)
      this.coverage.rejected(Math.min(wallMsOf(stamp.time), wallMsOf((known ?? stamp).time)))
      // Remove the superseded message. Other nodes have the new one, and anti-entropy brings it here once there is space.
      if (known !== undefined) this.discard(topic)
      return false
    }
    const kept = entryOf(entry, stamp)
    if (isKeptHere || isAbsent(kept) || this.#payloads.lacksHolders(topic)) {
      this.#store(kept, mayCache)
    } else {
      this.#store(withoutPayload(kept))
      this.#payloads.passing(withOwnPayload(kept))
    }
    return true
  }

  hold(topic: string, stamp: RetainedStamp, payload: Uint8Array): boolean {
    const entry = this.entryOf(topic)
    if (entry === undefined || !isAbsent(entry) || compareStamps(entry.stamp, stamp) !== 0) return false
    if (payload.length !== entry.absentBytes) return false
    this.#store(withPayload(entry, payload))
    return true
  }

  release(topic: string, stamp: RetainedStamp): void {
    const entry = this.entryOf(topic)
    if (entry === undefined || isAbsent(entry) || isTombstone(entry)) return
    if (compareStamps(entry.stamp, stamp) === 0) this.#store(withoutPayload(entry))
  }

  /**
   * Calls `done` once, possibly synchronously, with the topic's current message and payload, unless the node stops first. Passes undefined
   * if there is no unexpired message (those of `announce` do not count), or its payload is unreadable or on no reachable node. For
   * `isBulk`, see `StoredPayloads.read`.
   */
  complete(topic: string, done: (whole: Publication | undefined) => void, isBulk = false): void {
    const entry = this.entryOf(topic)
    const isGone = entry === undefined || isTombstone(entry) || this.#isExpired(entry)
    const known = isGone ? undefined : wholeOf(entry)
    if (isGone || known !== undefined) {
      done(known)
      return
    }
    const take = (whole: Publication | undefined): void => {
      // If the entry changed during the read, or the read missed a payload that was released, start over with the current entry.
      const isReleased = whole === undefined && !isAbsent(entry) && isAbsent(this.entryOf(topic) ?? entry)
      if (isReleased || !this.isCurrent(entry)) this.complete(topic, done, isBulk)
      else done(whole)
    }
    if (isAbsent(entry)) this.#payloads.fetch(entry, payload => take(payload && withPayload(entry, payload)))
    else this.#stored.read(entry, take, isBulk)
  }

  read(entry: RetainedEntry, done: (whole: RetainedEntry | undefined) => void): void {
    if (entry.storedBytes === undefined) done(entry)
    else this.#stored.read(entry, done, true)
  }

  /** Retains a `$SYS` statistic in this node's memory only: it is neither journaled nor sent to peers. */
  announce(publication: Publication): void {
    this.#index.set(publication)
  }

  /** Returns the topic's message unless it has expired. Its payload may be missing; see `complete`. */
  get(topic: string): Publication | undefined {
    const message = this.#index.get(topic)
    return message === undefined || this.#isExpired(message) ? undefined : message
  }

  /** The cursor also returns expired messages that `sweep` has not removed yet. See `RetainedIndex.cursor`. */
  cursor(filter: string, withCachedPayloads = false): RetainedCursor {
    return this.#index.cursor(filter, withCachedPayloads)
  }

  newTopicSet(): TopicSet {
    return this.#index.newTopicSet()
  }

  /** Yields the unexpired messages that match a filter, and undefined for each step that finds none. Payloads may be missing. */
  *walk(filter: string): Generator<Publication | undefined> {
    const cursor = this.cursor(filter)
    try {
      for (let found = cursor.next(); !cursor.isDone; found = cursor.next())
        yield found === undefined || this.#isExpired(found) ? undefined : found
    } finally {
      cursor.close()
    }
  }

  /** Returns all messages of `walk` at once. It blocks until the end, so the filter must not come from a client. */
  match(filter: string): Publication[] {
    return [...this.walk(filter)].filter(message => message !== undefined)
  }

  /** Returns a predicate that is true for retained messages known to have been published by this client. */
  publishedBy(clientId: ClientId): (message: Publication) => boolean {
    const key = this.#origins.keyOf(clientId)
    return ({ stamp }) => stamp !== undefined && publisherKeyOf(stamp.origin) === key
  }

  topicsOf(bucket: number, selection: EntrySelection = {}): Iterable<string> {
    const deleted =
      selection.largerThan === undefined ? this.tombstones.topicsOf(bucket, selection.sinceMs) : []
    return [...this.#index.topicsOf(bucket, selection), ...deleted]
  }

  entryOf(topic: string): RetainedEntry | undefined {
    const message = this.#index.get(topic)
    return message?.stamp === undefined ? this.tombstones.get(topic) : (message as RetainedEntry)
  }

  /** Starts an `expiryScan`, unless another scan is running. */
  sweep(tombstonesUntilMs = this.#services.timeline.now()): void {
    const store = (entry: RetainedEntry): void => this.#store(entry)
    if (this.#scans.isIdle)
      this.#scans.run(expiryScan(this, this.#index, this.#services, tombstonesUntilMs, store))
  }

  dropIfExpiredTombstone(entry: RetainedEntry): boolean {
    const isDue = isTombstone(entry) && this.#isExpired(entry)
    if (isDue) dropTombstone(this, entry, this.#services.timeline.now())
    return isDue
  }

  clockConfirmed(): void {
    if (this.#services.clockSync?.mayBeBehind === true) return
    const excess = this.hybridClock.settle()
    if (excess === 0) return
    this.tombstones.expireDropped(Infinity) // their stamps may be ahead too
    this.#scans.run(restamp(this, this.entries(), excess, entry => this.#store(entry)))
  }

  /** Like `RetainedIndex.entries`, including tombstones. */
  *entries(): Generator<RetainedEntry | undefined> {
    yield* this.#index.entries()
    yield* this.tombstones.entries()
  }

  #store(given: RetainedEntry, mayCache = true): void {
    if (this.tombstones.isOverflowing) this.sweep()
    const whole = isTombstone(given) ? withTombstoneExpiry(this.#services, given) : given
    this.coverage.changing()
    const isLargeStore = this.count >= limits.retainedLargeStoreEntries
    const entry = this.#stored.keep(whole, this.#journal.put(whole), isLargeStore || !mayCache)
    this.#set(entry.topic, entry)
    if (mayCache) this.#stored.keepIfSmall(whole)
    if (isLargeStore) this.#stored.evictOldestWrite()
    if (!isTombstone(entry)) this.#payloads.changed(entry)
  }

  #set(topic: string, entry: RetainedEntry | undefined): void {
    const before = this.entryOf(topic)
    this.latestChange.record(before, entry)
    if (before !== undefined) this.#stored.forget(before)
    this.checksums.change(topic, before?.stamp, entry?.stamp)
    this.limits.changed(topic, before, entry)
    if (before !== undefined && isTombstone(before)) this.tombstones.delete(before)
    if (entry === undefined || isTombstone(entry)) {
      this.#index.delete(topic)
      if (entry !== undefined) this.tombstones.add(entry)
    } else {
      this.#index.set(entry)
    }
  }

  /**
   * Deletes a message without publishing the deletion; anti-entropy propagates it. With `isBackdated`, it supersedes only this version,
   * and not a later one that a peer may have. Its tombstone then expires that much earlier.
   */
  erase(topic: string, isBackdated = false): void {
    const entry = this.entryOf(topic)
    if (entry === undefined || isTombstone(entry)) return
    this.#store(erasureOf(entry, Math.max(entry.stamp.time + 1, isBackdated ? 0 : this.hybridClock.next())))
  }

  discard(topic: string): void {
    this.#set(topic, undefined)
    this.#journal.delete(topic)
  }

  discardOutdated(message: RetainedEntry): void {
    this.discard(message.topic)
    this.onDiscarded?.(message)
  }

  /** Implements `RecordsInMemory.rewriteRetained`. Anti-entropy brings a forgotten message back from the other members. */
  rewrite(topic: string): boolean {
    const entry = this.entryOf(topic)
    if (entry === undefined) return false
    const whole = entry.storedBytes === undefined ? entry : this.#stored.cached(entry)
    if (whole !== undefined) {
      this.#store(whole)
      return true
    }
    this.read(entry, stored => {
      if (stored !== undefined || this.#isStopped || !this.isCurrent(entry)) return
      this.coverage.rejected(wallMsOf(entry.stamp.time))
      this.discard(topic)
    })
    return false
  }

  isCurrent({ topic, stamp }: RetainedEntry): boolean {
    const current = this.entryOf(topic)?.stamp
    return current !== undefined && compareStamps(current, stamp) === 0
  }

  #isExpired({ expiresAtMs }: Publication): boolean {
    return expiresAtMs !== undefined && expiresAtMs <= this.#services.timeline.now()
  }
}
