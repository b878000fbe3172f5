import type { ClientId, FencingToken, Incarnation, NodeId } from '../../ids.ts'
import type { PositionSet } from '../../collections/position-set.ts'
import type { ExpiryIndex } from '../../expiry/expiry-index.ts'
import type { DiscardReason } from '../../losses/discard-reasons.ts'
import type { MessageId, Publication } from '../../publication.ts'
import type { QueueDeclaration } from '../queues.ts'
import type { PendingForward, SharedTarget } from '../routing.ts'
import type { QoS } from '../../qos.ts'
import type { SharedSpans } from '../../shared-spans.ts'
import type { SharedPayloads } from './shared-payloads.ts'
import type { WatermarkArchive, WatermarkRecord } from './watermark-archive.ts'

/** Marks a session that is migrating away. Messages that arrive from now on follow as the migration tail (PROTOCOL 5). */
export interface DepartureMark {
  readonly to: NodeId
  /** Messages with a lower position are in the snapshot, or in the part of the tail that the new owner has stored. */
  readonly nextPosition: number
  /**
   * Messages below this position were queued before the session left; the new owner takes them regardless of the current subscriptions.
   * Initially at least `nextPosition`. Absent in marks of an older release, which put the whole queue in the snapshot.
   */
  readonly restTo?: number
  /** Set once a new owner has reported activating the session. Until then the migration may be aborted. */
  readonly isHandedOver?: true
  /**
   * Set before the routes are withdrawn, so that a restart does not restore them. Otherwise later messages would join the tail and overtake
   * those that, in between, were routed only to the new owner.
   */
  readonly isWithdrawn?: true
}

/**
 * A previous owner that is still sending its migration tail: the rest of a long queue, and the messages that reached it during the
 * migration.
 */
export interface TailMark {
  readonly from: NodeId
  /** The fencing token under which `from` owned the session; it identifies the tail. */
  readonly token: FencingToken
  /** The next position expected; all earlier ones have arrived. */
  readonly position: number
  /** `DepartureMark.restTo` on the previous owner: messages below it were queued before the session left. */
  readonly restTo?: number
  /**
   * Set if the deduplication watermarks that end this tail must not be added to `SessionRecord.watermarks`: the session has added
   * subscriptions since it left `from`, or it returned to a previous owner whose own tail was unfinished.
   */
  readonly ignoresWatermarks?: true
  /**
   * Set when the initial wait of newly routed messages for this tail ends: the tail has caught up, the wait timed out, or `from` was
   * retired. For a later wait, see `heldAt`.
   */
  readonly isPassed?: true
  /**
   * Nodes that were down when this tail caught up and may still hold messages for `from`. Once one of them returns,
   * newly routed messages wait for those older ones.
   */
  readonly unflushedNodes?: readonly NodeId[]
  /**
   * Set if one of `unflushedNodes` returns after `isPassed` was set: the first queue position reserved for that node's older messages. New
   * messages wait behind those. Each later tail that also lists the node gets a range too, whether or not `isPassed` is set.
   */
  readonly heldAt?: number
  /**
   * On the last tail only: this node's watermarks up to which `SessionRecord.gaps` is complete. Stored, but not migrated. Absent if the
   * session's routes never left this node, and in records of release 0.3.0.
   */
  readonly seen?: readonly MessageId[]
}

export interface StagedOrigin {
  readonly nodeId: NodeId
  readonly token: FencingToken
}

/** A sample of a durable queue's next position at a wall-clock time. */
export type QueuePositionSample = readonly [wallMs: number, nextPosition: number]

export interface QueueMark {
  readonly declaration: QueueDeclaration
  /** End, exclusive, of the message positions reserved so far; a restart continues from there. A migration resets it to 0. */
  readonly positionsTo: number
  /** Position samples in time order, written only by older releases that stored no enqueue times. May lack the last minute. */
  readonly looks?: readonly QueuePositionSample[]
}

/** The facts of a login that a later check for revocation needs. It is stored as JSON, so these keys must never change. */
export interface StoredLogin {
  /** The `TokenKey.fingerprint` of the key that verified the client's token. */
  readonly key?: string
  /** Set if the user was in `auth.passwordFile` or `auth.scram.file`, which keep no record of a deletion. */
  readonly isFileUser?: true
  /** The client's `address:port`. Set only if the authorization service decided its publishes. */
  readonly remote?: string
  /** The unverified user name of an anonymous client with `remote`. */
  readonly claimedUsername?: string
}

/** Says why the messages that an ended session has left on disk are discarded. It is stored as JSON, so these keys must never change. */
export interface DiscardMark {
  readonly reason: DiscardReason
  /** The client may have received the messages below this position. */
  readonly sentBelow: number
  /** Set if no message goes to another member of a shared subscription. */
  readonly isTotal?: true
}

/** Who the session's client is, as far as that is known. */
export type StoredIdentity = Pick<SessionRecord, 'username' | 'grant' | 'stamp' | 'login'>

/** A session's durable state, apart from its subscriptions and messages. A field migrates only if `PartWriter` sends it. */
export interface SessionRecord extends WatermarkRecord {
  readonly clientId: ClientId
  /** Token under which this node owns the session, or the old owner's if it is staged. A later claim by another node supersedes it. */
  readonly token: FencingToken
  /** Seconds the session outlives its connection; 0xFFFFFFFF = never expires. 0 only if changed to 0 after the session was stored. */
  readonly expiryIntervalSeconds: number
  /** Set if the record comes from a release up to 0.7.0, which may have limited the interval to `FORMER_EXPIRY_INTERVAL_MAX`. */
  readonly mayBeCapped?: true
  /**
   * Disconnect time in ms on the node's timeline; undefined while connected, or if the process died while connected.
   */
  readonly disconnectedAtMs: number | undefined
  /**
   * The user that the client last authenticated as; empty if anonymous. Absent if `grant` is present, for an anonymous client to which no
   * ACL applied, and after a migration from or to 0.2.0. Without either field, the ACL applies only once the client has connected.
   */
  readonly username?: string
  /**
   * Replaces `username` for a client with rules of its own: `any` for a superuser, or else a serialized `PerClientAcl`. Releases up to
   * 0.2.0 ignore this field. If they saw the user name, they would apply only the global ACL, which may deny what those rules allow.
   */
  readonly grant?: { readonly username: string; readonly rules: string }
  /** See `IdentityStamps`. Releases up to 0.3.0 ignore this field, and drop it when they rewrite the record. */
  readonly stamp?: string
  /** The login that left the session's will. Releases up to 0.7.0 ignore this field, and drop it when they rewrite the record. */
  readonly login?: StoredLogin
  /** The `suspensionHashOf` each subscription that the authorization service has denied. Releases up to 0.7.0 treat it like `login`. */
  readonly suspended?: readonly string[]
  /**
   * How many of the first queued messages may have been sent, if that is more than `MqttOptions.inflightMax`. Releases up to 0.5.0 ignore
   * this field. It does not migrate, because a snapshot marks each sent message.
   */
  readonly inflightWindow?: number
  /** Set until a CONNACK has told a client of the session. Releases up to 0.7.0 ignore this field. */
  readonly isUnannounced?: true
  /** Present while the session is migrating away. */
  readonly departure?: DepartureMark
  /** Present while previous owners are still sending migration tails. */
  readonly tails?: readonly TailMark[]
  /** Replaces the fields of `WatermarkRecord` while they are in the `WatermarkArchive`. A session that never migrated has neither. */
  readonly watermarkGroup?: number
  /**
   * This node's last incarnation that had ended when the session migrated here. The session may lack its messages, and those of older
   * ones. Releases up to 0.6.0 ignore this field. It does not migrate.
   */
  readonly arrivedAfter?: Incarnation
  /** Ids of recently received wills, oldest first. */
  readonly hadWills?: readonly MessageId[]
  /** For an offline client: no queued message from this position on was sent, so it may expire, or move to another member even at QoS 2. */
  readonly unsentFrom?: number
  /** A durable queue's declaration and reserved positions. Absent for a client's session; may be absent until the queue is opened here. */
  readonly queue?: QueueMark
  /** Only in the record of an ended session's `OrphanSet`. Releases up to 0.7.0 ignore this field. */
  readonly discard?: DiscardMark
}

export interface SubscriptionRecord {
  readonly filter: string
  readonly qos: QoS
  readonly noLocal: boolean
  readonly retainAsPublished: boolean
  readonly subscriptionIdentifier: number | undefined
  /** Set if subscribed during a migration tail: messages below this queue position predate the subscription and do not match it. */
  readonly fromPosition?: number | undefined
  /** Marks a shared subscription of a departing session whose group membership has passed to the new owner. */
  readonly isLeft?: true
  /** Marks an automatic subscription whose retained messages have yet to be sent. Releases up to 0.4.0 ignore this flag. */
  readonly isRetainedPending?: true
}

/** A message queued for, or in flight to, a session's client. */
export interface QueuedRecord {
  /** Increases with each message of the session; defines the delivery order. */
  readonly position: number
  /** QoS of the delivery, ≥ 1. */
  readonly qos: QoS
  readonly retain: boolean
  /** Subscription identifiers of all matching subscriptions; often none. */
  readonly subscriptionIdentifiers: readonly number[]
  readonly publication: Publication
  /**
   * The shared subscription that delivered it, if any. If the session ends before the client acknowledges the message, another member gets
   * it, unless it may have been sent at QoS 2.
   */
  readonly target?: SharedTarget | undefined
}

/** An entry of a stored queue: a message, or a QoS 2 exchange that has received PUBREC and awaits PUBCOMP. */
export type StoredQueueEntry = QueuedRecord | { readonly position: number; readonly isReleased: true }

/** The message to publish when a client disconnects abnormally (MQTT 5 section 3.1.2.5). */
export interface WillRecord {
  /** Its `expiresAtMs` is undefined: expiry counts from the publication of the will. */
  readonly publication: Publication
  readonly messageExpirySeconds: number | undefined
  readonly delaySeconds: number
  /** The cluster time to which a lost session's will is backdated (PROTOCOL 11.7). Only the journal stores it. */
  readonly lostAtMs?: number | undefined
  /** Set if the will did not fit in the coordination store, so that no other node can publish it. Only the journal stores it. */
  readonly isLeftOut?: true
  /** Set only in the coordination store, so that the leader can apply the current ACL. Elsewhere the session has the identity. */
  readonly identity?: StoredIdentity | undefined
}

/** A QoS 2 PUBLISH received from the client, awaiting its PUBREL. */
export interface ReceivedRecord {
  readonly packetId: number
  /**
   * The message id it was routed under, reused on retransmission for nodes that missed it. If undefined, a
   * retransmission is not routed again.
   */
  readonly id: MessageId | undefined
  /**
   * True if this record arrived with a migrated session, so local subscribers may lack the message. Otherwise the message was queued for
   * them in the same write as this record. Meaningful only if `id` is set.
   */
  readonly isFromElsewhere?: true
}

/**
 * Messages that a session has left behind, in order, to be redistributed or discarded (PROTOCOL 12.3). A set ends once its last message is
 * removed.
 */
export interface OrphanSet {
  /** True if the set is in the journal. A message can then be read only after its commit. */
  readonly isStored: boolean
  readonly size: number
  /** Appends messages. They may get new positions. */
  add(messages: readonly QueuedRecord[]): void
  /** Returns up to `max` of the first entries, and at least one. One that is lost to damage appears as released. Throws like `load`. */
  read(max: number): Promise<readonly StoredQueueEntry[]>
  /** Removes the entries that `read` has returned. */
  remove(positions: readonly number[]): void
  clear(): void
}

export interface StoredSession {
  /** Present if this is not a session but a set of orphaned messages. `queue` is then empty. */
  readonly orphanSet?: OrphanSet
  /** Present if the session is staged: it was migrating here and was not activated. Activate it only if ownership was transferred. */
  readonly staged?: StagedOrigin
  readonly session: SessionRecord
  readonly subscriptions: readonly SubscriptionRecord[]
  /** If set, `subscriptions` is empty and this list has them, unparsed (subscription-list.ts). `isPlainList` holds for it. */
  readonly subscriptionList?: string
  /** The queued messages that were loaded, in order of position. */
  readonly queue: readonly StoredQueueEntry[]
  /** Summary of the queued messages that were not loaded, if any; see `readQueue`. */
  readonly rest?: UnloadedMessages
  readonly received: readonly ReceivedRecord[]
  /** Delivered messages that a previous owner may send again, in no particular order. */
  readonly known: readonly KnownRecord[]
  readonly will: WillRecord | undefined
}

/** A session's subscriptions. */
export interface FilterSource {
  readonly size: number
  records(): readonly SubscriptionRecord[]
}

/** The unloaded part of a long queue. These messages count as unsent. */
export interface UnloadedMessages {
  readonly positions: PositionSet
  /** Total of `queuedBytes`. */
  readonly bytes: number
  /**
   * Message ids for deduplication: up to `limits.tailIdsMax` for a migrated session, the latest ones for a durable
   * queue.
   */
  readonly ids: readonly MessageId[]
  /** Covers those that came from shared subscriptions. Any other is deleted with the session, instead of going to another member. */
  readonly shared: SharedSpans | undefined
  /** Absent if none of these messages expires. */
  readonly expiries?: ExpiryIndex | undefined
  /** The last of these messages; set for durable queues only. */
  readonly last?: Publication
  /** Set while tails are pending: a bounded selection of these messages, which a tail may bring again. */
  readonly overlap?: readonly QueuedId[]
}

/** Identifies a queued message without its content. */
export interface QueuedId extends Pick<QueuedRecord, 'position' | 'target'> {
  readonly publication: Pick<Publication, 'id'> | undefined
}

/** The id of a message that a migrated session has received, kept for deduplication because the message may arrive again. */
export interface KnownRecord {
  readonly id: MessageId
}

/** The unit in which a session is transferred and staged. */
export type SessionPart =
  | { readonly type: 'subscription'; readonly subscription: SubscriptionRecord }
  /** `wasSent`: the client may already have the message, so it is resent with DUP set. */
  | { readonly type: 'entry'; readonly entry: StoredQueueEntry; readonly wasSent: boolean }
  /** `id` is set while any node, including the new owner, may still lack the message. */
  | { readonly type: 'received'; readonly packetId: number; readonly id: MessageId | undefined }
  | { readonly type: 'will'; readonly will: WillRecord }
  | (KnownRecord & { readonly type: 'known' })
  /**
   * A message published by this client that some node has yet to accept. The new owner does not stage this part on disk,
   * because the old owner keeps its outbox entry.
   */
  | { readonly type: 'pending-forward'; readonly forward: PendingForward }

/**
 * A running node changes durable session state through this journal. Each write method appends its change without blocking and returns the
 * sequence number that must be committed before the change is acknowledged, except those that return an `OrphanSet`.
 *
 * Ordering and failure semantics are those of `Store`, but a change after a failure is ignored instead of throwing. Each call is
 * atomic. `load` may only be called before the first change.
 */
export interface SessionJournal {
  readonly watermarks: WatermarkArchive
  readonly payloads: SharedPayloads
  putSession(record: SessionRecord): number
  /** Like `putSession` when only `disconnectedAtMs` has changed. The write may wait for the next one, and `appended` need not cover it. */
  putDisconnectTime(record: SessionRecord): void
  /**
   * Removes the session. The rows of a long queue are deleted in the background, and no read finds them. Unknown client ids are ignored.
   */
  deleteSession(clientId: ClientId): number
  /**
   * Deletes what the last process left: payloads that no message refers to, and the queues of deleted sessions. Call once, after `load`.
   */
  deleteLeftovers(): void
  /**
   * Saves memory: the journal drops its own list of the session's subscription rows and reads it from `source` when needed. `source` must
   * not change until `unshareFilters` was called with it. Writes nothing.
   */
  shareFilters(clientId: ClientId, source: FilterSource): void
  unshareFilters(clientId: ClientId, source: FilterSource): void
  /**
   * Converts the subscriptions that releases up to 0.2.0 stored in one row each to lists. Each step converts one session atomically.
   * Other changes may be made between steps.
   */
  convertSubscriptions(): Iterator<void, void>
  /**
   * Like `deleteSession` for an existing session, but keeps its queue as orphaned messages, without rewriting or reading it. They can
   * coexist with a later session of the same client id. The messages at the `excluded` positions are deleted; at least one must remain.
   */
  endWithOrphans(record: SessionRecord, excluded: readonly number[]): OrphanSet
  /** Creates a set beside the client's session. Add its first messages in the same `atomically` call. */
  newOrphanSet(record: SessionRecord): OrphanSet
  /** Adds a subscription, or replaces the one with the same filter. */
  putSubscription(clientId: ClientId, subscription: SubscriptionRecord): number
  deleteSubscription(clientId: ClientId, filter: string): number
  /**
   * With `maySplit`, the message ends the current `atomically` batch if that has exceeded `limits.atomicWriteBytesMax`; later changes form
   * a new batch. Callers must therefore record that a publication has been delivered to all sessions only after delivering it.
   */
  enqueue(clientId: ClientId, message: QueuedRecord, maySplit?: boolean): number
  dequeue(clientId: ClientId, position: number): number
  /**
   * Like `dequeue`, but may be committed up to 50 ms later, whatever `committed` says, so a crash is more likely to bring the message back.
   */
  dequeueLazily(clientId: ClientId, position: number): void
  /**
   * Returns up to `max` committed queue entries from `position` on, in order. May return fewer, but at least one if any
   * exists. Throws like `load`.
   */
  readQueue(clientId: ClientId, position: number, max: number): Promise<readonly StoredQueueEntry[]>
  /** Restores a committed message that `readQueue` did not return. Resolves with false if it is lost. */
  recoverQueued(clientId: ClientId, position: number): Promise<boolean>
  /** Records PUBREC for a queued QoS 2 message: the message is discarded, but its position stays until `dequeue`. */
  release(clientId: ClientId, position: number): number
  /**
   * Records that a QoS 2 PUBLISH with this packet identifier was received and routed under `id`. This node's sessions
   * must receive the message in the same batch.
   */
  putReceived(clientId: ClientId, packetId: number, id: MessageId | undefined): number
  /** Records PUBREL, which frees the packet identifier for reuse. */
  deleteReceived(clientId: ClientId, packetId: number): number
  /** Beyond `limits.tailIdsMax`, the session's oldest `KnownRecord`s are removed. */
  putKnown(clientId: ClientId, known: KnownRecord): number
  /** Removes all `KnownRecord`s of the session, if any. Called some time after the session's last migration tail has ended. */
  deleteKnown(clientId: ClientId): number
  putWill(clientId: ClientId, will: WillRecord): number
  /** Does nothing if the session has no will. */
  deleteWill(clientId: ClientId): number
  /**
   * Starts staging a session that another node hands over, replacing any staged one with that client id. An active
   * session with the same id is unaffected.
   */
  beginStaged(record: SessionRecord, origin: StagedOrigin): number
  /** Replaces the record of a staged session, and keeps its parts. */
  updateStaged(record: SessionRecord, origin: StagedOrigin): number
  stage(clientId: ClientId, parts: readonly SessionPart[]): number
  /** Does nothing if no such session is staged. */
  discardStaged(clientId: ClientId): number
  /**
   * Replaces the staged session with one that has only the active session's queue, without rewriting that queue, and removes the active
   * session. The caller must stage the other parts again and activate the session in the same `atomically` batch.
   */
  restageOnActiveQueue(clientId: ClientId): void
  /** Atomically replaces the active session of that client id, if any, with the staged one. */
  activateStaged(record: SessionRecord): number
  /**
   * Writes all changes made by `change`, for any sessions, as one atomic batch with one sequence number. A nested call
   * adds to the outer batch. For the one exception, see `enqueue`.
   */
  atomically(change: () => void): void
  /** True if changes arrive faster than the store commits them, so that a new one would wait in memory. */
  readonly isBacklogged: boolean
  /** Sequence of the last change made, 0 before the first. */
  readonly appended: number
  /** Sequence up to which changes are committed. */
  readonly committed: number
  onCommitted(listener: (upTo: number) => void): void
  /**
   * Passes each stored session, staged session and set of orphaned messages to `take`, in any order. Unless a session is staged, its
   * messages beyond the first `queuedMax` are only summarized in `rest`, except released ones. Throws
   * `GrapevineError` STORE_CORRUPT naming the key. With `keepsLists`, a session that is not staged may have a `subscriptionList`.
   * A migrating session has at least `limits.mergeMessagesMax` messages or `limits.mergeBytesMax` bytes loaded.
   */
  load(take: (stored: StoredSession) => void, queuedMax?: number, keepsLists?: boolean): Promise<void>
}
