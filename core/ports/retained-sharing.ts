/** The workers of a machine can share the retained index of the first one (PROTOCOL 10.11). */
import type { Publication } from '../publication.ts'
import type { LimitUsage, StoredVersion } from '../retained/limit-usage.ts'
import type { RetainedCursor, RetainedEntry } from './retained.ts'
import type { LocalSubscription } from './routing.ts'

export interface RetainedUsage {
  readonly count: number
  readonly byteCount: number
}

/** A cursor in another member's index. If that member fails, the cursor continues at another one. */
export interface RemoteCursor extends Omit<RetainedCursor, 'skip'> {
  /** True while `next` can return nothing until a page arrives. */
  readonly isWaiting: boolean
  /** Requests the first page, unless that has been done. Returns true while a member's response is outstanding. */
  prefetch(): boolean
  /** Omits the topics' messages. Messages that were already requested are omitted only if they match `isSuperseded`. */
  skip(topics: readonly string[], isSuperseded: (message: Publication) => boolean): void
}

export interface RemoteCursorListener {
  onPage(): void
  /** The cursor has closed, because too many topics were skipped while no member responded. */
  onLost(): void
}

/** Another member's index, as far as it decides whether a message is retained. */
export interface SharedIndexView {
  /** Up to a second old, but it includes this worker's own messages. Each lookup refreshes it. */
  readonly usage: LimitUsage
  /** The payloads that the source does not store, up to a second old; 0 until a source reports them. */
  readonly absentBytes: number
  /** False until the source has first reported the tenants' usage. */
  readonly hasTenantUsage: boolean
  /** Returns the topic's version. If that is unknown, requests it and returns undefined. */
  lookUp(topic: string): StoredVersion | undefined
  /** The time after which to repeat a `lookUp` that returned undefined. */
  readonly retryDelayMs: number
}

/** What the MQTT core needs of a worker that may have no index of its own. */
export interface RetainedSharing {
  /** The size of the shared index, up to a second old; undefined if this member's own index is complete. */
  readonly usage: RetainedUsage | undefined
  /** True if any shared index has space for more messages; undefined if this member's own space decides. */
  readonly hasSpace: boolean | undefined
  /** Undefined if this member's own index is complete. */
  readonly view: SharedIndexView | undefined
  /** The age of the latest time as of which this member's index is known to equal those of all linked members. */
  readonly agreedAgoMs: number
  /** Returns the version of the topic that this worker has recently published or delivered, while it uses a shared index. */
  recentOf(topic: string): RetainedEntry | undefined
  /** True if this worker uses a shared index, and its subscribers have received a newer version. */
  hasDeliveredNewer(entry: RetainedEntry): boolean
  /** See `LatestRetained.mayBeAhead`. */
  mayBeAhead(entry: RetainedEntry): boolean
  /** Asks another member for the topic's entry. Returns undefined if this member's own index is complete. */
  findElsewhere(topic: string): Promise<RetainedEntry | undefined> | undefined
  /** Asks another member for the messages that match a narrow filter. Resolves to none without a response. See `complete` for payloads. */
  matchElsewhere(filter: string): Promise<readonly RetainedEntry[]>
  /** Returns undefined if the subscription is to read this member's own index. Call `replayEnded` afterwards in either case. */
  beginReplay(subscription: LocalSubscription, listener: RemoteCursorListener): RemoteCursor | undefined
  replayEnded(cursor: RemoteCursor | undefined): void
  /** Calls `done` once, possibly synchronously, with the entry and its payload; undefined if no reachable member has that. */
  complete(entry: RetainedEntry, done: (whole: Publication | undefined) => void): void
  /** Called for an entry that was stored without being routed. Returns true if it has taken care of late delivery. */
  storedUnrouted(entry: RetainedEntry): boolean
}

/** Supplies a late message (PROTOCOL 10.8) that need not be in this member's index. */
export interface LateSource extends Pick<RetainedSharing, 'complete'> {
  /** False if the subscription has this version or will read it, or has no message that it deletes. */
  isNeededBy(subscription: LocalSubscription): boolean
}
