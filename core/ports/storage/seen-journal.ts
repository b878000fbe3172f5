import type { Incarnation } from '../../ids.ts'
import type { MessageId } from '../../publication.ts'
import type { RetainedEntry } from '../retained.ts'

/** `isRelayed`: the message came through a node other than its origin, or is a will, so lower numbers may still be missing. */
export interface SeenId extends MessageId {
  readonly isRelayed: boolean
  /** The message itself, if it is a retained will that may have to be repeated (PROTOCOL 11.7). */
  readonly will?: RetainedEntry | undefined
}

/** Deduplication state left by earlier incarnations of this node. */
export interface SeenEarlier {
  /** Delivered ids in arrival order. */
  readonly ids: readonly SeenId[]
  /** The most recent keys passed to `rememberShared`, in order. */
  readonly shared: readonly string[]
  /** The latest earlier incarnations, newest first. Each has delivered all its own publications to the sessions that it held. */
  readonly incarnations: readonly Incarnation[]
}

/**
 * Persists the ids of messages that were stored for a local session and may arrive again, such as wills, relayed publications, and
 * QoS 2 publications from peers. A restarted node needs them to drop duplicates, because the sender may not have received the acceptance.
 *
 * Only the last `limits.seenIdsKeptMax` ids are kept. Ordering, loss, failure: as for `SessionJournal`. Inside `SessionJournal.atomically`
 * on the same store, a call is part of that batch.
 */
export interface SeenJournal {
  /** Records the node's current incarnation. */
  begin(incarnation: Incarnation): void
  /** Records a delivered id. Returns the journal sequence that must be committed. */
  remember(id: SeenId): number
  /** Like `remember`, for a shared subscription's message given to a local member or to another node. `key` names message and group. */
  rememberShared(key: string): number
  /** Call only before the first write. Throws `GrapevineError` STORE_CORRUPT naming the key. */
  load(): Promise<SeenEarlier>
}
