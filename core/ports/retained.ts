import type { HybridClock } from '../hybrid-clock.ts'
import type { Incarnation } from '../ids.ts'
import type { Publication, RetainedStamp } from '../publication.ts'
import type { RetainedCoverage } from '../retained/retained-coverage.ts'

/**
 * A replicated retained message. An entry whose payload size (`payloadBytesOf`) is 0 is a tombstone, kept for a while so that a delayed
 * older message cannot undo the deletion.
 */
export type RetainedEntry = Publication & {
  readonly stamp: RetainedStamp
  /** Payload size, set if the payload is large and stored only on other nodes. `payload` is then empty. */
  readonly absentBytes?: number
  /** Payload size, set if `payload` is left empty because this node's journal has it. */
  readonly storedBytes?: number
  /** Set only together with `storedBytes`: the entry including its payload, while that is cached in memory. */
  whole?: RetainedEntry | undefined
  /** Replaced with an equal copy when `whole` is set. */
  properties: Uint8Array | undefined
  /** Marks a tombstone that no client has published, because its message has expired. It is neither stored nor sent. */
  readonly isExpiry?: true
}

/**
 * Retained messages on disk: the latest entry for each topic (MQTT 5 section 3.3.1.3).
 *
 * Ordering, loss, failure: as for `SessionJournal`. Each call is atomic and, inside `SessionJournal.atomically` on the same store, part of
 * that batch. `load` is called only before the first write.
 */
export interface RetainedJournal {
  /** Stores or replaces the topic's entry. Returns the sequence that must be committed. */
  put(entry: RetainedEntry): number
  /** Deletes the topic's entry, if it exists. */
  delete(topic: string): number
  /** Returns the committed entry, or undefined, for each topic in order. Throws like `load`. */
  read(topics: readonly string[]): Promise<readonly (RetainedEntry | undefined)[]>
  /** Like `read` for one topic, but blocks the event loop, and returns undefined for an unreadable row. */
  readSync(topic: string): RetainedEntry | undefined
  /** Yields every stored entry, in no particular order. For a corrupt row, throws `GrapevineError` STORE_CORRUPT naming the key. */
  load(): AsyncIterable<RetainedEntry>
  /**
   * Loads every entry into `state` without reading payloads. If there is no usable checkpoint, leaves `state` unchanged and resolves to
   * false; use `load` then.
   */
  loadCheckpoint(state: RetainedState): Promise<boolean>
  /** Keeps a checkpoint up to date. Call it once `state` is loaded. `state` must reflect each later write in the same event loop turn. */
  maintainCheckpoint(state: RetainedState): void
  /** Returns the next committed entries after this topic, in an order that all nodes share; none at the end. Throws like `load`. */
  readPage(after: string): Promise<readonly RetainedEntry[]>
  saveCoverage(coverage: RetainedCoverage): void
  /** Resolves to undefined for a new store, and for one written by a release before 0.3.0. Throws like `load`. */
  loadCoverage(): Promise<RetainedCoverage | undefined>
}

/** The journal's entries in memory, including tombstones. Their payloads may be missing. */
export interface RetainedState extends Pick<RetainedIndex, 'entries' | 'reserve'> {
  count(): number
  set(entry: RetainedEntry): void
  delete(topic: string): void
}

/** This node's `RetainedCoverage`. */
export interface OwnCoverage {
  /** Begins the first period of this process. The node has received the cluster's changes since `fromMs`. */
  beginAt(fromMs: number): void
  /** Extends the current period to now, and returns the coverage. Call it at least once per digest interval. */
  current(): RetainedCoverage
  /** Adopts the coverage of a peer whose entries this node has. */
  merge(other: RetainedCoverage): void
  /** Keeps the current period from growing beyond this time, because later changes may still be in a batch. Infinity lifts the limit. */
  limitTo(untilMs: number): void
  /**
   * Extends or shortens the coverage to this time, and lowers the limit to it. What it takes back is covered again once the limit rises.
   */
  interruptAt(atMs: number): void
  /** Leaves a gap from the end of the current period to this time. */
  skipTo(atMs: number): void
  /** Like `current().forgottenMs`, but cheap enough to read for every entry. */
  readonly forgottenMs: number
  /** Number of entries from peers that the node had no space for. */
  readonly rejections: number
  /** True if the store is that of a reader, which keeps no index (PROTOCOL 10.11). */
  readonly isOfReader: boolean
  /** Erases the coverage, also in the journal, and sets `isOfReader`. */
  reset(isOfReader: boolean): void
}

/**
 * A position among the messages that match a filter, in no particular order. The index may change between calls; a topic present
 * throughout is returned exactly once, with the message that it has at that time.
 */
export interface RetainedCursor {
  readonly isDone: boolean
  /** Does a bounded amount of work, and returns undefined if that found no message. Only `isDone` marks the end. */
  next(): Publication | undefined
  /** Omits the topic, if it has a message, until that is deleted. Takes at most one bit of memory per topic in the index. */
  skip(topic: string): void
  /** Must be called on a cursor that is abandoned before its end. Idempotent. */
  close(): void
}

/**
 * A set of topics that takes about one bit for each that has a retained message. An iteration may miss topics if one is added meanwhile.
 */
export interface TopicSet extends Iterable<string> {
  readonly size: number
  add(topic: string): void
  has(topic: string): boolean
  delete(topic: string): boolean
  /** Must be called on a set that is no longer needed. */
  clear(): void
}

/** Checksums as they would be without the changes stamped in a recent second (since the Unix epoch) or later. */
export interface SettledChecksums {
  /** Records the changes stamped in these seconds from now on. All others count as settled. */
  keepChanges(firstSecond: number, lastSecond: number): void
  hasChangesOf(second: number): boolean
  before(second: number): number
  checksumOf(bucket: number): number
  /** Returns each bucket's checksum before the second; the current ones for 0. */
  ofBuckets(second: number): Uint32Array
}

export interface EntrySelection {
  /** Selects entries stamped at this wall clock time or later. */
  readonly sinceMs?: number
  /** Selects messages whose payload has more bytes than this, or is on other nodes. */
  readonly largerThan?: number
}

/** In-memory index of retained messages that matches a filter without scanning every topic. */
export interface RetainedIndex {
  /** Returns an empty index of the same kind. */
  newIndex(): RetainedIndex
  /** A hint at startup that about this many topics will be added. */
  reserve(count: number): void
  /** Stores or replaces the topic's message. */
  set(publication: Publication): void
  /** Returns false if the topic had no message. */
  delete(topic: string): boolean
  /** May return a new object on each call if the message's payload is not in memory. */
  get(topic: string): Publication | undefined
  /**
   * Keeps a copy of the payload (at most 65,535 bytes) outside the heap, until the message is replaced or deleted. Does nothing unless
   * the index has this version of the message, and its payload is in the journal.
   */
  cachePayload(whole: RetainedEntry): void
  /** Returns a copy of the cached payload, if the index has this version of the message. */
  cachedPayloadOf(entry: RetainedEntry): Uint8Array | undefined
  readonly cachedPayloadBytes: number
  /** Returns the topics in one anti-entropy bucket (retained-buckets.ts) whose messages have a `stamp`. */
  topicsOf(bucket: number, selection?: EntrySelection): readonly string[]
  /** With `withCachedPayloads`, a message whose payload `cachePayload` has kept is returned whole. */
  cursor(filter: string, withCachedPayloads?: boolean): RetainedCursor
  newTopicSet(): TopicSet
  /**
   * Yields the messages that have a `stamp`. The index may change meanwhile; a topic present throughout is yielded exactly once. Each step
   * does a bounded amount of work, and yields undefined if that found nothing.
   */
  entries(): Iterable<RetainedEntry | undefined>
  /** Yields the topics whose message expires at or before `nowMs` on the node's timeline, in steps like `entries`. */
  expiredAt(nowMs: number): Iterable<string | undefined>
  /** Visits the stamp time of every message at once, so it is only for use at startup. */
  forEachStampTime(visit: (time: number) => void): void
  readonly size: number
  /** Bytes of topics, properties and payloads, except payloads that only other nodes store. */
  readonly byteCount: number
}

/**
 * This node's replica of the cluster's retained messages, as used by anti-entropy. Entries are bucketed by topic hash,
 * and each bucket has a checksum over topics and stamps. Buckets with equal checksums are assumed to be equal.
 */
export interface RetainedReplica {
  readonly bucketCount: number
  readonly coverage: OwnCoverage
  readonly checksums: SettledChecksums
  readonly hybridClock: Pick<HybridClock, 'isAhead' | 'ageMs' | 'next' | 'follow' | 'observe'>
  readonly tombstoneTtlMs: number
  readonly tombstones: {
    wasDeleted(entry: RetainedEntry): boolean
    droppedOf(topic: string): RetainedEntry | undefined
  }
  /** Number of entries, including tombstones. */
  readonly entryCount: number
  readonly limits: {
    /** True if entries were rejected for lack of space and space is still short, so anti-entropy would not help. */
    readonly isShort: boolean
    /** True for a tenant's topic while the tenant is far from its limits. */
    hasSpareQuota(topic: string): boolean
    /** True if the latest change may have created the topic, while the store is near `retained.messagesMax` or `retained.bytesMax`. */
    isNewNearLimit(topic: string): boolean
  }
  newTopicSet(): TopicSet
  /** Sum of all buckets' checksums, unsigned 32 bits. */
  readonly checksum: number
  /** Yields the topics with an entry in the bucket. The replica may change during iteration. */
  topicsOf(bucket: number, selection?: EntrySelection): Iterable<string>
  /** Returns the topic's entry without its payload; see `read`. */
  entryOf(topic: string): RetainedEntry | undefined
  /**
   * Calls `done` once, possibly synchronously, with the entry, including its payload if this node stores that. Passes undefined if the
   * payload had to be read from the journal and was replaced, deleted or unreadable.
   */
  read(entry: RetainedEntry, done: (whole: RetainedEntry | undefined) => void): void
  /**
   * Applies a remote entry if it is newer than the local one, or supplies a missing payload that belongs on this node. Returns false if
   * neither applies. An expired message is applied as a tombstone. Also rejects a newer entry that is an expired tombstone for an unknown
   * topic, or stamped in the future, or for which there is no space. In the last case, the superseded local entry is removed.
   */
  apply(entry: RetainedEntry): boolean
  /** Like `apply`, for an entry from a batch or from anti-entropy. New subscriptions that missed the entry get it now. */
  applyUnrouted(entry: RetainedEntry, isFromBatch?: boolean): boolean
  /** Like `RetainedJournal.readPage`, but logs a failure and returns no entries. */
  readPage(after: string): Promise<readonly RetainedEntry[]>
  /** Removes the topic's entry without telling subscribers. */
  discard(topic: string): void
  /** Removes a message that a peer has shown to be deleted or replaced. Subscribers get a deletion if nothing takes its place. */
  discardOutdated(message: RetainedEntry): void
  /** Call for an entry that a peer lacks. It would refuse an expired tombstone, so the two would differ until the next sweep. */
  dropIfExpiredTombstone(entry: RetainedEntry): boolean
  /** Stores the missing payload of the topic's entry. Returns false if no payload is missing, or if the stamp or length differs. */
  hold(topic: string, stamp: RetainedStamp, payload: Uint8Array): boolean
  /** Drops the local payload, which other nodes store, if the topic's entry has this stamp. */
  release(topic: string, stamp: RetainedStamp): void
  /** Called when a peer's clock agrees with the local one. Entries stamped in the future are then wrong, and are restamped or removed. */
  clockConfirmed(): void
}

/**
 * Placement of large retained payloads. Each belongs on two or three nodes, which every node derives from the topic and the member list.
 */
export interface RetainedPayloads {
  /** True if this node should store the topic's payload: always for a small one, by placement for a large one. */
  keepsHere(topic: string, payloadBytes: number): boolean
  /** True if too few of the topic's holders are reachable, so that this node must store a large payload until they have it. */
  lacksHolders(topic: string): boolean
  /** Called when an entry is stored here, with or without its payload. Not called for deletions, or for entries restored at startup. */
  changed(entry: RetainedEntry): void
  /** Called when a received entry has been stored without its payload, which belongs on other nodes. `entry` still has the payload. */
  passing(entry: RetainedEntry): void
  /**
   * Calls `done` once, possibly synchronously, with the payload, or undefined if no reachable node supplied it. Stopping the node cancels
   * the fetch without a call.
   */
  fetch(entry: RetainedEntry, done: (payload: Uint8Array | undefined) => void): void
}

/** Receives stamped retained messages from other nodes before routing delivers them. */
export type RetainedSink = Pick<RetainedReplica, 'apply'>

export interface LatestRetained {
  /** Returns the latest known version of the entry's topic. */
  latestOf(entry: RetainedEntry): RetainedEntry | undefined
  /** Fetches the topic's newer version, with its payload. Returns undefined unless a member without an index may have forgotten one. */
  findForgotten(entry: RetainedEntry): Promise<RetainedEntry | undefined> | undefined
  /** True if the entry may only seem to be the newer one, because a clock is or was ahead. */
  mayBeAhead(entry: RetainedEntry): boolean
  /** Returns the time since the entry was stamped. */
  ageMs(entry: RetainedEntry): number
}

/** Orders a client's retained messages and its will if they arrive by different paths (PROTOCOL 11.7). */
export interface StatusOrder {
  /** True for a will that must not be delivered. `sender` forwarded it; omit that for a message that is known to be late. */
  isSuperseded(message: RetainedEntry, sender?: Incarnation): boolean
  /** If the delivered message is outdated, calls `repeat`, possibly later, with the will or status that subscribers must end with. */
  repeatLatest(delivered: RetainedEntry, repeat: (message: Publication) => void, sender?: Incarnation): void
}

/** Determines whether the coverage of a node advances. */
export interface Reception {
  /** True while the cluster's changes reach this node. */
  isReceiving(): boolean
  /** A longer time between two readings of the coverage means that the process was paused or the clock was set. */
  readonly pauseMsMin: number
}
