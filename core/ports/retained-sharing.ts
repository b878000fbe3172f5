/** The workers of a machine can share the retained index of the first one (PROTOCOL 10.11). */
import type { Publication } from '../publication.ts'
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

/** What the MQTT core needs of a worker that may have no index of its own. */
export interface RetainedSharing {
  /** The size of the shared index, up to a second old; undefined if this member's own index is complete. */
  readonly usage: RetainedUsage | undefined
  /** True if any shared index has space for more messages; undefined if this member's own space decides. */
  readonly hasSpace: boolean | undefined
  /** Returns the size of the topic's payload in the shared index: 0 if it has none or is not used, undefined while it is looked up. */
  payloadBytesOf(topic: string): number | undefined
  /** Asks another member for the topic's entry. Returns undefined if this member's own index is complete. */
  findElsewhere(topic: string): Promise<RetainedEntry | undefined> | undefined
  /** A cheap check that returns false if `retryDelayMs` is 0 for every topic in this topic's namespace. */
  mayDelay(topic: string, isFromLink: boolean): boolean
  /** Returns 0 if a retained PUBLISH can be decided now. Otherwise it needs a lookup or a complete index, and must ask again that much later. */
  retryDelayMs(topic: string, isFromLink: boolean): number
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
