import type { FileHistory } from '../file-history.ts'
import type { NodeId } from '../ids.ts'
import type { Publication } from '../publication.ts'

/** The definition of a durable queue, as kept in the coordination store. */
export interface QueueDeclaration {
  /** Unique in the cluster. */
  readonly name: string
  /** Never reused, not even by a later queue with the same name. */
  readonly id: string
  /** Ids of recently deleted queues that had the same name. */
  readonly former?: readonly string[] | undefined
  /** The queue stores messages that match these filters and, unless it is a connector's, messages published under `$queue/<name>/`. */
  readonly filters: readonly string[]
  /**
   * Size limit, divided among the partitions. Beyond it the oldest messages are dropped, but a direct publish may be refused instead.
   * Without it, the queue may grow to its share of the disk (PROTOCOL 1.17).
   */
  readonly maxBytes?: number | undefined
  /**
   * If true, the queue is a stream log: it refuses new consumers, and drops its oldest messages at its limit instead of refusing
   * publishers.
   */
  readonly streamOnly?: boolean | undefined
  /** Set for a default dead-letter queue, which clients cannot use. */
  readonly usage?: 'dead-letters' | undefined
  /** Older messages expire. Undefined means no age limit. */
  readonly maxAgeMs?: number | undefined
  /** Maximum number of unacknowledged messages per consumer. Does not apply to stream readers. */
  readonly inflightMax: number
  /** Time a consumer has to acknowledge a message. Does not apply to stream readers or to a connector's sender. */
  readonly ackTimeoutMs: number
  /** A message is dead-lettered after this many failed attempts. Does not apply without `deadLetters`, or to a connector's sender. */
  readonly attemptsMax: number
  /** A message delivered this often without success is dead-lettered, even if its consumers only disconnected. Requires `deadLetters`. */
  readonly deliveriesMax?: number | undefined
  /** If true, consumers acknowledge by publishing to an acknowledgement topic instead of with PUBACK. */
  readonly ackTopics?: boolean | undefined
  /** If true, messages with the same key are processed in order, and one at a time unless the queue is a connector's. */
  readonly ordered?: boolean | undefined
  /** The queue that dead letters go to. Without it, rejected messages go to the queue's default dead-letter queue. */
  readonly deadLetters?: string | undefined
  /** Number of partitions, which may be on different nodes. Default: 1. */
  readonly partitions?: number | undefined
  /** Present if the queue is the backlog of a connector. Older releases ignore it, and buffer without sending. */
  readonly connector?: ConnectorDefinition | undefined
  /** Remote filters of earlier bridge definitions with this name, newest last. The remote session may still subscribe to them. */
  readonly formerRemoteFilters?: readonly string[] | undefined
  /** Absent if no configuration file has defined the queue. */
  readonly fileHistory?: FileHistory | undefined
  /** The topics that a Kafka source has begun to read, as `CLUSTER/GROUP/TOPIC`. Kafka forgets that when the group's offsets expire. */
  readonly startedTopics?: readonly string[] | undefined
  /** Number of updates to the options; absent if there were none. */
  readonly revision?: number | undefined
  /** Serial number, unique in the cluster, of the resize that created the current partitions; absent if the queue was never resized. */
  readonly resizeNumber?: number | undefined
  /** Random id of that resize, because a restored coordination store can issue its number again. Release 0.6.0 never changes it. */
  readonly resizeId?: string | undefined
  /** The partitions from before the last resize, until all are drained and removed. */
  readonly older?: QueueGeneration | undefined
  /** Present if this declaration describes one partition of a queue that is partitioned or was resized. */
  readonly part?: QueuePart | undefined
  /** Sum of the final counters of the partitions that resizes have removed. */
  readonly retired?: QueueCounters | undefined
}

export interface QueueCounters {
  done: number
  refused: number
  deadLetters: number
  dropped: number
  expired: number
}

/** Partitions that a resize has replaced. */
export interface QueueGeneration {
  readonly partitions: number
  readonly resizeNumber: number
  /** Indexes of the partitions that are not drained yet. In an ordered queue, their messages precede those of the new partitions. */
  readonly open: readonly number[]
  /** Indexes of the partitions that still exist: those in `open`, and drained ones that may still receive late messages. */
  readonly kept: readonly number[]
}

/** Defines which messages of a queue belong to one partition. */
export interface QueuePart {
  /** The declaration of the whole queue. */
  readonly of: QueueDeclaration
  readonly label: string
  /** From 0 to `count` - 1. */
  readonly index: number
  readonly count: number
  readonly resizeNumber: number
  /** The partition takes a message only if the resize number that the publisher's node has switched to is in [`from`, `to`). */
  readonly from: number
  readonly to: number
  /** True while delivery is paused until the older partitions are drained. */
  readonly isHeld: boolean
  /** True once a replaced partition is drained: late messages are passed on to the new partitions. */
  readonly isOver: boolean
}

export type QueueOptions = Omit<
  QueueDeclaration,
  | 'id'
  | 'former'
  | 'formerRemoteFilters'
  | 'startedTopics'
  | 'revision'
  | 'usage'
  | `resize${string}`
  | 'older'
  | 'part'
  | 'retired'
>

/** New values for some options of a queue. Null removes an optional one. */
export type QueueChanges = {
  readonly [Name in Exclude<keyof QueueOptions, 'name' | 'connector' | 'fileHistory'>]?:
    QueueOptions[Name] | (undefined extends QueueOptions[Name] ? null : undefined)
}

/** `fixed`: the option is immutable. `invalid`: the options would conflict. */
export interface QueueUpdateRefusal {
  readonly refusal: 'fixed' | 'invalid'
  readonly message: string
}

/** Status of a queue or partition on its owner. The counters start when the owner opens it; `dropped` may include earlier drops. */
export interface QueueStatus extends Readonly<QueueCounters> {
  readonly name: string
  /** The partition's label; absent if the queue was never partitioned. */
  readonly partition?: string | undefined
  readonly nodeId: NodeId
  /** Time since the oldest message was enqueued, estimated if that message is only on disk; undefined if the queue is empty. */
  readonly oldestMs: number | undefined
  /** Number of stored messages, including those in flight; `bytes` is their size. */
  readonly messages: number
  readonly bytes: number
  /** Messages in flight to consumers. */
  readonly inflight: number
  /** Messages awaiting a retry, or a postponed first delivery. */
  readonly again: number
  /** Messages awaiting transfer to the dead-letter queue or, after a resize, to the new partitions. */
  readonly parked: number
  readonly consumers: readonly {
    readonly clientId: string
    readonly nodeId: NodeId
    readonly inflight: number
    /** True if the consumer missed the acknowledgement timeout; it gets no messages until it responds. Always false with `ackTopics`. */
    readonly isSilent: boolean
    /** True for a stream reader, which does not remove messages. */
    readonly isReader: boolean
  }[]
  /** Set while an ordered queue withholds messages to keep their order. */
  readonly paused?: QueuePause | undefined
  /** True once every member has confirmed that it routes to the queue. A change of `filters` resets it. */
  readonly isRouted: boolean
  /** The `revision` of the declaration that the owner has applied. */
  readonly revision: number
}

/** `migration`: earlier messages may still be on the nodes in `nodeIds`. `resize`: the old partitions are not empty, or may get more. */
export interface QueuePause {
  readonly reason: 'migration' | 'resize'
  readonly nodeIds: NodeId[]
}

/**
 * `failed`: a connector's destination kept failing without blaming the message, so the connector tries it again later. `too-large`: the
 * message exceeded the Maximum Packet Size of every consumer for `ackTimeoutMs`.
 */
export type DeadLetterReason = 'rejected' | 'failed' | 'attempts-max' | 'deliveries-max' | 'too-large'

export interface DeadLetterOrigin {
  /** The queue that dead-lettered the message. */
  readonly source: string
  /** A `DeadLetterReason`, or one that a later release defines. */
  readonly reason: string
  /** The error of the destination or consumer, if it gave one. It may quote the payload. */
  readonly error?: string | undefined
}

/** The dead letters among the oldest messages of some partitions. */
export interface CauseCounts {
  /** The number of messages that were read. */
  readonly examined: number
  /** `topic` is that of the oldest dead letter with this cause. */
  readonly causes: readonly (DeadLetterOrigin & { readonly count: number; readonly topic: string })[]
}

/** A partition to purge. `below` is set from the second step on, so that messages which arrive meanwhile stay. */
export interface PurgeTarget {
  readonly id: string
  readonly below?: number | undefined
}

export interface PurgeProgress {
  readonly id: string
  readonly below: number
  /** The messages that this step has removed. */
  readonly purged: number
  /** True once the removal of all messages below the position `below` is committed. */
  readonly isDone: boolean
}

export interface RedriveResult {
  readonly redriven: number
  /**
   * The requested count minus `redriven`. A message is not redriven if its source queue is unknown, deleted, unreachable or full, or the
   * hook or a rule still fails.
   */
  readonly remaining: number
}

/** Admin operations on queues. A rejection with COORDINATION_UNAVAILABLE means that the outcome is unknown. */
export interface QueueControl {
  /** False while the node starts, until `declared` is complete. */
  readonly isLoaded: boolean
  /** All queues of the cluster, sorted by name. */
  declared(): readonly QueueDeclaration[]
  /** The queues and partitions that are open on this node. */
  here(): readonly QueueStatus[]
  /** The size limit of a queue or partition: its `maxBytes`, or else its current share of this node's disk. */
  bytesMaxOf(declaration: QueueDeclaration): number
  /**
   * Creates a queue. Refusals: `exists` (a queue has that name), `full` (`limits.queuesMax` is reached) or `no-tenant`.
   */
  declare(options: QueueOptions): Promise<'declared' | 'exists' | 'full' | 'no-tenant'>
  /**
   * Changes the number of partitions; the old ones remain until they are drained. Returns `same` if the number is unchanged, `busy`
   * if an earlier resize is still draining or the cluster's resize numbers are used up.
   */
  resize(name: string, partitions: number): Promise<'resized' | 'unknown' | 'same' | 'busy'>
  /** Changes options and keeps the messages. Either all changes are made, or none. */
  update(name: string, changes: QueueChanges): Promise<'updated' | 'unknown' | QueueUpdateRefusal>
  /** Deletes the queue and its messages. Returns false if it does not exist. */
  delete(name: string): Promise<boolean>
  /** Returns up to `messagesMax` of the first messages in memory from each partition that is open on this node; undefined if none is. */
  look(name: string, messagesMax: number): readonly QueueMessage[] | undefined
  /** Discards messages for about a second, in those of the partitions that are open on this node. Repeat it until all are done. */
  purge(name: string, partitions: readonly PurgeTarget[]): Promise<PurgeProgress[]>
  /** Counts the dead letters in the partitions that are open on this node, as far as they can be read in about a second. */
  countCauses(name: string): Promise<CauseCounts>
  /**
   * Republishes up to `count` messages, with the queue's `$queue/<name>/` prefix stripped from their topics, and removes them from the
   * queue, even if they match its filters. Returns the number republished.
   */
  republish(name: string, count: number): Promise<number>
  /** Moves dead letters among the oldest `count` messages back to their source queues. `available`: queues that all nodes route to. */
  redrive(name: string, count: number, available: ReadonlySet<string>): Promise<RedriveResult>
}

export interface QueueMessage {
  readonly position: number
  /** Attempts since this node opened the partition. A redelivery after a consumer detached is not a new attempt. */
  readonly attempts: number
  readonly state: 'waiting' | 'under-way' | 'again' | 'parked'
  readonly publication: Publication
  readonly deadLetter?: DeadLetterOrigin | undefined
}

/** A consumer's verdict on a message: acknowledge, retry, or reject as unprocessable. With `too-large`, the consumer never received it. */
export type Outcome = 'done' | 'again' | 'reject' | 'too-large'

/** Identifies a message in an acknowledgement. */
export interface MessageRef {
  readonly queueId: string
  /** The message's position in the partition whose id is `queueId`; never reused. */
  readonly position: number
}

/** A message for one consumer. */
export interface Delivery extends MessageRef {
  /** Starts at 1; always 0 for stream readers. */
  readonly attempt: number
  /** For readers: the stream offset in µs since 1970. Reading from it includes this message and all later ones. */
  readonly offsetUs?: number | undefined
  /** True for the last delivery that `deliveriesMax` allows. A consumer takes one such message at a time. */
  readonly isLast?: boolean | undefined
  readonly publication: Publication
  /** True if the message must be acknowledged by topic, not with PUBACK. */
  readonly needsTopicAck?: boolean | undefined
}

/** Where a stream reader starts: at a wall-clock time, or after a message it has received. */
export type StreamStart =
  { readonly sinceMs: number } | (Pick<MessageRef, 'queueId'> & { readonly after: number })

/** A consumer as its queue sees it: a client's subscription, a connector's sender, or a `redrive` or `republish` operation. */
export interface QueueConsumer {
  readonly clientId: string
  readonly nodeId: NodeId
  /** Maximum number of unacknowledged messages. Changes are reported with `PartitionAttachment.creditChanged`. */
  readonly credit: number
  /** Set for a stream reader; undefined for a consumer that acknowledges. */
  readonly start?: StreamStart | undefined
  /** True for a connector's sender, the only consumer that a connector's queue accepts. */
  readonly isConnector?: boolean | undefined
  canAccept(): boolean
  /** Returns false if the consumer did not accept the message. */
  deliver(message: Delivery): boolean
  /**
   * Asks for more credit, because this consumer's is used up and messages are waiting. Not repeated until the credit changes.
   * `hasPriority` is false if the consumer is remote and competes with a responsive consumer on the partition's own node.
   */
  requestCredit?(hasPriority: boolean): void
  /** Called when the partition has confirmed the latest credit change, or cannot do so because the consumer is not attached to it. */
  creditConfirmed?(): void
  /**
   * Called when the partition has closed or become unreachable. It redelivers the consumer's messages, and the next attachment starts
   * empty.
   */
  detached?(): void
  /** Tells a stream reader that it is at the partition's end. Later offsets exceed `watermarkUs`, if it is given. */
  caughtUp?(watermarkUs: number | undefined): void
}

/**
 * A consumer's connection to its queue. It follows the queue between nodes and waits if the queue does not exist yet.
 */
export interface QueueAttachment {
  /** `error` is kept if the message becomes a dead letter. */
  settle(message: MessageRef, outcome: Outcome, error?: string): void
  /** The consumer's unacknowledged messages are redelivered to others. */
  close(): void
}

/** A consumer's connection to a single partition. */
export interface PartitionAttachment extends QueueAttachment {
  /** Announces the consumer's credit. If it is unchanged, the partition restarts the consumer's timeout. */
  creditChanged(): void
  /**
   * Completes a message that the partition does not count as held by this consumer: one read as a stream, or delivered before `detached`.
   */
  remove(message: MessageRef): void
}

interface MessageRefs {
  readonly queueId: string
  readonly positions: readonly number[]
}

/** Frames between a consumer's node and a partition's owner. The consumer's node assigns `attachmentId`. */
export type QueueFrame =
  | {
      readonly type: 'attach'
      readonly queue: string
      readonly attachmentId: number
      readonly clientId: string
      readonly credit: number
      readonly start?: StreamStart | undefined
    }
  | { readonly type: 'detach'; readonly attachmentId: number }
  | { readonly type: 'wants'; readonly attachmentId: number; readonly isNeeded: boolean }
  /** A credit change and its confirmation. */
  | { readonly type: 'credit' | 'credited'; readonly attachmentId: number; readonly credit: number }
  | ({
      readonly type: 'give'
      readonly attachmentId: number
      readonly isToBeSaid?: boolean | undefined
    } & Omit<Delivery, 'needsTopicAck'>)
  | ({ readonly type: 'declined'; readonly attachmentId: number } & MessageRef)
  | { readonly type: 'caught-up'; readonly attachmentId: number; readonly watermarkUs?: number | undefined }
  | ({
      readonly type: 'answer'
      readonly attachmentId: number
      readonly answer: Exclude<Outcome, 'too-large'>
      /** Qualifies `again`. It is not an answer of its own, because release 0.7.0 removes the message after an unknown answer. */
      readonly isTooLarge?: true | undefined
      readonly error?: string | undefined
    } & MessageRef)
  /**
   * The consumer's node repeats acknowledgements with `finished`; the owner replies `confirmed` once they are on disk.
   */
  | ({ readonly type: 'finished' | 'confirmed'; readonly queue: string } & MessageRefs)
  /** The partition is not open on the sender of this frame, or no longer is. */
  | { readonly type: 'gone'; readonly attachmentId: number }

/**
 * The common keys of connectors; each type adds its own. The whole definition is stored in the coordination store and shown by the
 * admin API, so passwords and private keys are given as file names.
 */
export interface ConnectorDefinition {
  readonly name: string
  readonly type: string
  /** The topic filters whose messages are sent. */
  readonly filters: readonly string[]
  readonly partitions: number
  readonly maxBytes?: number | undefined
  readonly maxAgeMs?: number | undefined
  /** The queue for rejected messages. Without it they go to the connector's default dead-letter queue. */
  readonly deadLetters?: string | undefined
  /** True to send messages that arrived through a cluster link too. */
  readonly includeRemote?: boolean | undefined
  /** Rate limit for sending, divided evenly among the partitions. */
  readonly publishesPerSecond?: number | undefined
  /** Time allowed for `ConnectorDriver.open` and for each `Destination.send`. */
  readonly timeoutMs: number
}
