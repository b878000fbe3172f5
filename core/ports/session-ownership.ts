import type { ClientId, FencingToken, NodeId } from '../ids.ts'
import type { UserCheck, UserVerdict } from '../user-binding.ts'
import type { MessageId } from '../publication.ts'
import type {
  DepartureMark,
  QueuedRecord,
  SessionPart,
  SessionRecord,
  StagedOrigin,
  WillRecord,
} from './storage/session-journal.ts'
import type { PublisherOrder } from './routing.ts'

/** The latest CONNECT that a claim serves. It can change while the claim is in progress. */
export interface ConnectAttempt {
  /** True once its connection has closed. */
  readonly isAbandoned: boolean
  /** When the CONNECT arrived, by `Clock.now`. */
  readonly connectAtMs: number
}

export interface ClaimRequest {
  readonly clientId: ClientId
  /** True to discard any existing session state instead of migrating it here. */
  readonly cleanStart: boolean
  /** Session Expiry Interval, stored in the ownership record so that the leader can expire a dead node's sessions. */
  readonly expiryIntervalSeconds: number
  /** Written to the coordination store by the claim, so that it survives this node, if it fits the size limit and budget for wills. */
  readonly will: WillRecord | undefined
  /** The node that offered the session. The claim is refused if a live third node has taken the session since. */
  readonly offeredBy?: NodeId | undefined
  /** The tag of the connecting user, if client ids are bound. The claim is refused if the session belongs to another user. */
  readonly user?: string | undefined
  /** True for a claim without a client, which keeps the binding. Any other claim without `user` may remove it. */
  readonly keepsUser?: boolean
  /** Returns undefined while the claim has no client. The session is not requested from its owner for an abandoned attempt. */
  readonly attempt?: () => ConnectAttempt | undefined
}

export type ClaimAnswer =
  | {
      readonly status: 'claimed'
      readonly token: FencingToken
      /**
       * Token of this node's previous ownership, if no other node owned the session since. Only state stored under this
       * token may be resumed; otherwise the session starts empty or with the staged state.
       */
      readonly resumableToken: FencingToken | undefined
      /** True if the old owner transferred the session through `ArrivingSessions.stage`. The caller must activate the staged state. */
      readonly isTransferred: boolean
    }
  | {
      readonly status: 'refused'
      /**
       * `unavailable`: the coordination store is not responding or was just replaced, or too many claims are waiting. `owner-unreachable`:
       * the owner may be alive but is unreachable. `owner-lost`: the owner is dead, holds state that the client needs, and its failover,
       * its grace period or `sessions.onOwnerLost` requires a wait; or the store was replaced and an owner has yet to reclaim its sessions.
       * `contended`: another node won the claim, or the owner kept asking for a retry. `suspended`: this node may not act (see
       * `mayAcknowledge`). `quota`: the coordination store is nearly full and accepts no new persistent sessions. `bound`: the session
       * belongs to another user.
       */
      readonly reason: ClaimRefusal
    }

export type ClaimRefusal =
  'unavailable' | 'owner-unreachable' | 'owner-lost' | 'contended' | 'suspended' | 'quota' | 'bound'

/** The state of a frozen, migrating session (PROTOCOL 5.2), except the messages that follow as its migration tail. */
export interface SessionSnapshot {
  /** `session.departure.nextPosition` is the queue position at which the snapshot ends and the migration tail starts. */
  readonly session: SessionRecord
  /** Subscriptions, then the queue in order of position, then the rest. */
  readonly parts: Iterable<SessionPart>
}

/**
 * `frozen`: the snapshot will follow, unless the migration ends or restarts first. `busy`: the session is migrating to a third node, or its
 * ownership is still being determined. `nothing`: no persistent session is held under that token.
 */
export type FreezeAnswer = 'frozen' | 'busy' | 'nothing'

/**
 * The new owner's response to a frame of the migration tail (`TailFrame`): the next position expected. Earlier messages, unless dropped,
 * are durable once `whenStored` calls back. `later`: the session is migrating or being claimed, or the node is suspended, so retry. `gone`:
 * no session here expects the tail; this too is durable only once `whenStored` calls back.
 */
export type TailAnswer = { readonly position: number; readonly isRouted: boolean } | 'later' | 'gone'

/** One page of a migration tail: the queued messages that follow a session's snapshot to its new owner. */
export interface TailPage {
  readonly messages: readonly QueuedRecord[]
  /** True if more messages may follow. Any still on disk are loaded in the background. */
  readonly hasMore: boolean
  /** True if the page is empty because the next message is not committed yet: a crash could reassign its position. */
  readonly isHeld?: boolean
}

/** A session that is migrating away from this node. */
export interface LeavingSession {
  readonly clientId: ClientId
  readonly token: FencingToken
  readonly departure: DepartureMark
}

/** A session's stored will, which is published unless the client cancels it. */
export interface StoredWill {
  readonly will: WillRecord
  /** When to publish the will, in wall clock ms; undefined while the client is connected. */
  readonly dueAtMs: number | undefined
}

/**
 * The interfaces through which coordination controls this node's sessions, grouped by caller.
 *
 * Migration on the old owner: `freeze` → snapshot → `tail` and `tailStored`, repeatedly → once the new owner's routes are
 * in effect, `leaveGroups` and `whenFlushed` → `withdraw` → the rest of the tail → `forget`; or `thaw` if the migration
 * failed. On the new owner: `begin` → `stage` … → a claim answered with `isTransferred` → activation of the staged
 * state → migration tails; or `discard` if the claim is known to have failed.
 */
export interface SessionPorts {
  readonly held: SessionHolder
  readonly departures: DepartingSessions
  readonly arrivals: ArrivingSessions
  readonly tails: ArrivingTails
}

/** Session operations used by the code that decides ownership. */
export interface SessionHolder {
  /**
   * Called when the session has ended, or another node takes it over without a migration from here. Synchronously disconnects the client
   * (0x8E Session taken over) and discards the session. Unknown client ids are ignored. Without `hasConsented`, the client may already be
   * connected elsewhere, so the will counts as late. `isFrozen`: the session is migrating under the token that its record still has.
   */
  surrender(clientId: ClientId, hasConsented?: boolean, isFrozen?: boolean): void
  /** True if the client is connected here by a CONNECT that is clearly newer than one from `connectAtMs` (PROTOCOL 5.1). */
  hasNewerConnection(clientId: ClientId, connectAtMs: number): boolean
  /** Like `hasNewerConnection`, for the latest connection that has closed. */
  hadNewerConnection(clientId: ClientId, connectAtMs: number): boolean
  /** Called when another node is asked to confirm its request. */
  expectConfirmation(clientId: ClientId): void
  /**
   * Called when the confirmation arrives. True if a client has connected here since `expectConfirmation`, or if its latest connection
   * is newer than the claimant's. `ageMs` counts back from `expectConfirmation`, because the confirmation may have been delayed too.
   */
  isConfirmationOutdated(clientId: ClientId, ageMs: number | undefined): boolean
  /** Sets an unclaimed session's token in memory. Called if an earlier incarnation obtained a newer token but did not persist it. */
  renew(clientId: ClientId, token: FencingToken): void
  /** Returns a local session's expiry interval in seconds, or undefined if there is no such session. */
  expiryOf(clientId: ClientId): number | undefined
  /** Returns the `ClaimRequest.user` for a local session's last login; undefined if that is unknown or client ids are not bound. */
  userOf?(clientId: ClientId): string | undefined
  /** Decides whether a user may have the client id. Returns undefined if there is no such session. */
  judgeUser?(clientId: ClientId, check: UserCheck): UserVerdict | undefined
  willOf(clientId: ClientId): StoredWill | undefined
  /**
   * Called when another node considered this one dead and made the session's will due. Subscribers consider the client offline, so its
   * connection is closed. Unless the publication `isConfirmed`, this node publishes the will too.
   */
  willTaken(clientId: ClientId, isConfirmed: boolean): void
  /** Runs `action`, possibly at once, when the client id has no will that is due or unconfirmed (PROTOCOL 11.6). */
  whenWillSettled(clientId: ClientId, action: () => void): void
  /** A client id is neither released nor handed over while its next messages could overtake those that it has published here. */
  readonly publisherOrder?: Omit<PublisherOrder, 'publisherLeft'>
  /** Yields the stored sessions not claimed here since start-up or since an aborted migration, except those migrating away. */
  unclaimed(): Iterable<{ readonly clientId: ClientId; readonly token: FencingToken }>
  /** True if `unclaimed` includes the session. */
  isUnclaimed(clientId: ClientId): boolean
  leaving(): readonly LeavingSession[]
}

/** The old owner's side of a session migration. */
export interface DepartingSessions {
  /**
   * Disconnects the client (0x8E Session taken over). Calls `done` with the snapshot once all the client's publications are accepted or in
   * an outbox, and the departure is on disk; messages arriving meanwhile are queued durably. If the session is already migrating to the
   * same node, the migration restarts with the same `DepartureMark`. Unless `to` `mergesBacklogs`, a session with pending tails sends its
   * whole queue in the snapshot.
   */
  freeze(
    clientId: ClientId,
    token: FencingToken,
    to: NodeId,
    done: (snapshot: SessionSnapshot) => void,
    mergesBacklogs?: boolean,
  ): FreezeAnswer
  /**
   * True if the session may migrate to `to`, which read `token` from the ownership record. False if it is migrating to
   * a third node or has been claimed again since; `to` learns of either case when it rereads the record. Also false briefly while
   * the client has a PUBLISH that waits for a barrier (PROTOCOL 1.13).
   */
  mayHandOver(clientId: ClientId, token: FencingToken, to: NodeId): boolean
  /** True if the session is still migrating under that token. A claim by this node may have ended the migration. */
  isLeaving(clientId: ClientId, token: FencingToken): boolean
  /**
   * Called once the new owner reports that it has activated the session. This node must never recreate the ownership record after that.
   * A record that names the new owner is not enough: that node discards its staged copy if it crashes and the store is replaced.
   */
  handedOver(clientId: ClientId): void
  /**
   * Aborts a migration that can no longer succeed. The session stays here, to be claimed by the next CONNECT. After `handedOver`, this
   * node's state is stale, so the session is deleted instead.
   */
  thaw(clientId: ClientId): void
  /** Returns at most `messagesMax` messages of the migration tail, starting at `position`. */
  tail(clientId: ClientId, position: number, messagesMax: number): TailPage
  /** Releases the messages below `position`, which the new owner has stored. */
  tailStored(clientId: ClientId, position: number): void
  /** Removes the session from its shared subscriptions here, once the new owner's routes are in effect everywhere. */
  leaveGroups(clientId: ClientId): void
  /**
   * Calls back when every live peer has flushed its messages for this node, and lists the offline nodes that have not;
   * see `Forwarder.whenFlushed`.
   */
  whenFlushed(onProgress: (unflushed: readonly NodeId[]) => void): void
  /**
   * Removes the old routes, once the new ones are in effect everywhere and nothing is in flight on the old ones.
   * The withdrawal is committed first, so `done` is never called synchronously. `done` receives deduplication
   * watermarks: per incarnation, the number up to which the session or its tail has every message. There are none if
   * the routes may have been withdrawn before. `flushedAtMs` is the monotonic time at which `whenFlushed` was called.
   */
  withdraw(clientId: ClientId, flushedAtMs: number, done: (watermarks: readonly MessageId[]) => void): void
  /**
   * Deletes the session, once the new owner has all of it or no node can need it. `wasTaken`: other nodes replaced or ended it while they
   * considered this node dead, so its will has not migrated.
   */
  forget(clientId: ClientId, wasTaken?: boolean): void
  /** Abandons the snapshots that `freeze` is still preparing. Must be called before the store is closed. */
  close(): void
}

/** The new owner's side of a session migration. */
export interface ArrivingSessions {
  /** False while a session that was refused by `whenStaged` would be refused again. Asking for it would only interrupt its tail. */
  mayArrive(clientId: ClientId): boolean
  /** Starts staging a session from `from`, discarding any state already staged for that client id. */
  begin(record: SessionRecord, from: StagedOrigin): void
  /** Stages the next parts of the snapshot. Returns false if one is invalid; the session must then be discarded. */
  stage(clientId: ClientId, parts: readonly SessionPart[]): boolean
  /** Discards the staged state, if any, after a failed claim. */
  discard(clientId: ClientId): void
  /**
   * Calls back, never synchronously, when the complete snapshot is on disk. Sends its pending forwards first, so call it only once. A
   * session that returns to this node is not accepted if its tail from here must first be forwarded (PROTOCOL 5.10).
   */
  whenStaged(clientId: ClientId, done: (isAccepted: boolean) => void): void
}

/** One frame of a migration tail: messages that were queued on an old owner or reached it during the migration. */
export interface TailFrame {
  readonly entries: readonly QueuedRecord[]
  /**
   * `caught-up`: messages routed directly to the new owner need no longer wait for this tail, unless a node in `unflushed` has returned.
   * `complete`: no more frames follow.
   */
  readonly end: 'more' | 'caught-up' | 'complete'
  /** Offline nodes that may still have messages for the session; used only with `caught-up`. */
  readonly unflushed: readonly NodeId[]
  /** The deduplication watermarks returned by `DepartingSessions.withdraw`; used only with `complete`. */
  readonly watermarks: readonly MessageId[]
  /** False if the old owner has seen a member join that this node has not seen yet; used only with `complete`. */
  readonly isMemberListCurrent: boolean
}

/** Receives migration tails from old owners. */
export interface ArrivingTails {
  /** Queues the tail's messages, dropping duplicates of messages that also arrived directly. */
  take(clientId: ClientId, from: StagedOrigin, tail: TailFrame): TailAnswer
  /** Calls back, never synchronously, when everything received so far is on disk. */
  whenStored(done: () => void): void
  /** Once all nodes route a migrated session to this node, the listener is called for each old owner whose tail is still pending. */
  onRouted(listener: (clientId: ClientId, from: StagedOrigin) => void): void
  /** Claims the session from its owner although its client is not connected here. Resolves to false on failure. */
  adopt(clientId: ClientId, expiryIntervalSeconds: number, offeredBy: NodeId): Promise<boolean>
}

/** Decides which node in the cluster may serve a client id (PROTOCOL 1.1). */
export interface SessionOwnership {
  /**
   * Makes this node the owner. A live owner must consent to giving up the session. Settles within a bounded time and
   * never rejects. Only one claim per client id may be pending.
   */
  claim(request: ClaimRequest): Promise<ClaimAnswer>
  /**
   * Synchronously claims an unowned session. Returns undefined, having changed nothing, if the session has an owner or
   * the claim cannot be decided synchronously.
   */
  claimAtOnce(request: ClaimRequest): FencingToken | undefined
  /** Returns the binding of a session that this node owns; undefined if it is not owned here or not bound. */
  boundUser(clientId: ClientId): string | undefined
  /**
   * Sets the binding to a user tag or `RELEASED`, with immediate effect. Resolves to true once it is stored, false on failure or timeout.
   */
  bind(clientId: ClientId, token: FencingToken, user: string): Promise<boolean>
  /** Releases ownership lazily, unless another claim has replaced it in the meantime. */
  release(clientId: ClientId, token: FencingToken): void
  /**
   * Replaces or clears the stored will without a new claim, as when the client disconnects. Resolves to true once stored, false on failure
   * or timeout; clearing resolves immediately and is written lazily. `dueAtMs` (wall clock) is set if the client has disconnected: the will
   * is published then unless the client returns.
   */
  setWill(
    clientId: ClientId,
    token: FencingToken,
    will: WillRecord | undefined,
    dueAtMs?: number,
  ): Promise<boolean>
  /** True if the will of the latest claim or `setWill` does not fit in the coordination store. The caller must keep it in the journal. */
  isWillLeftOut(clientId: ClientId): boolean
  /**
   * Lazily stores a new Session Expiry Interval, such as one set by a DISCONNECT. Writes nothing if the
   * value is unchanged or ownership has been released in the meantime.
   */
  setExpiry(clientId: ClientId, token: FencingToken, expiryIntervalSeconds: number): void
  /**
   * True if this node may currently act for its clients. Checked in the same turn in which each acknowledgement is sent. While false, the
   * node is suspended: it sends its clients no acknowledgements or QoS ≥ 1 messages, and accepts no CONNECT, SUBSCRIBE or UNSUBSCRIBE.
   */
  mayAcknowledge(): boolean
}
