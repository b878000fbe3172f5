/** A connector exports messages: a durable queue of the same name, plus a sender on each partition's owner node. */
import type { NodeId } from '../ids.ts'
import type { Publication, RetainedStamp } from '../publication.ts'
import type { QoS } from '../qos.ts'
import type { Progress } from '../stall-timer.ts'
import type { Timeline } from '../timeline.ts'
import type { BasePorts } from './base-ports.ts'
import type { QueueStatus, ConnectorDefinition } from './queues.ts'
import type { RetainedEntry, RetainedReplica, TopicSet } from './retained.ts'
import type { LocalPublisher } from './local-publisher.ts'

export interface ConnectorMessage {
  /** Unique across connectors and clusters, and unchanged by retries, failover, resizes and redrives. At most 80 ASCII characters. */
  readonly id: string
  readonly topic: string
  readonly payload: Uint8Array
  /** The QoS at which the message was published. */
  readonly qos: QoS
  readonly retain: boolean
  /** Set if the message set or deleted its topic's retained message. */
  readonly stamp: RetainedStamp | undefined
  /** Wall time of the first enqueue, in µs since 1970. Like `id`, it is unchanged by retries and failover. */
  readonly enqueuedUs: number
  /** Encoded as in `Publication.properties`. */
  readonly properties: Uint8Array | undefined
  /** The rest of the publisher's Message Expiry Interval when `send` is called; undefined if it set none. */
  readonly expiresInMs: number | undefined
  /** The publisher's client id, if it is known. */
  readonly publisher: string | undefined
}

/**
 * Why a message was not accepted. `error` is logged and shown to operators.
 *
 * The destination is at fault, and the message is sent again with no limit on attempts:
 * - `retry`: a temporary fault, such as an exceeded quota. All sending pauses, and batches shrink if the fault persists.
 * - `unavailable`: only the part of the destination that stores this message is down, such as one Kafka partition. Later messages with the
 *   same ordering key wait, and the others are sent.
 *
 * The message is at fault:
 * - `reject`: the destination will never accept it, so it is dead-lettered.
 *
 * Either may be at fault. The message is rejected only if it keeps failing while the destination accepts others:
 * - `refused`: the destination does not take this particular message, as with 0x87 Not authorized, and the connection remains usable. Needs
 *   one verdict per message. Only later messages with the same topic wait.
 * - `failed`: an error that names no message, such as HTTP 500, on a connection that remains usable. In a default dead-letter queue, the
 *   message is tried again from time to time.
 * - `suspect`: like `failed`, but the sender reopens the destination. A timeout or a rejected promise counts as `suspect`.
 * - `throttled`: like `retry`, until a single message has been throttled for 30 s, and from then on like `failed`.
 */
export interface SendFailure {
  readonly outcome: 'retry' | 'unavailable' | 'reject' | 'refused' | 'failed' | 'suspect' | 'throttled'
  readonly error: string
  /** The destination asked for no requests during this time. An error that `ConnectorDriver.open` throws may have this field too. */
  readonly retryAfterMs?: number | undefined
  /** True if the destination reports a timeout of its own, such as HTTP 504, so that smaller batches may succeed. */
  readonly isTimeout?: boolean
}

/** `written` settles a message that gets no acknowledgement (QoS 0). Unlike `accepted`, it does not show that the destination works. */
export type SendVerdict = 'accepted' | 'written' | SendFailure

/**
 * One verdict per message, or one for the whole batch. A `reject` for a whole batch means that it contains at least one bad message: the
 * sender bisects the batch to find it.
 */
export type SendResult = SendVerdict | readonly SendVerdict[]

/** A destination's limits on batches. A single message above `batchBytesMax` is still sent, in its own batch. */
export interface SendLimits {
  readonly batchMessagesMax: number
  /** Counts topics, payloads, properties and a fixed overhead per message (`queuedBytes`). */
  readonly batchBytesMax: number
  /** Concurrent `send` calls: 1 for a sink, Infinity for a pipelined protocol. */
  readonly batchesMax: number
  /** Messages in all concurrent `send` calls together. The sender never exceeds 4,096. */
  readonly inflightMax: number
}

export interface Destination {
  readonly limits: SendLimits
  /**
   * Resolves once every message has a verdict. `accepted` needs the destination's acknowledgement.
   * Concurrent batches must be written in call order. After a rejected promise or a timeout, the sender closes the destination, opens
   * another and sends all unacknowledged messages again, in order.
   */
  send(batch: readonly ConnectorMessage[]): Promise<SendResult>
  /** Called once, possibly during `send`, whose result is then ignored. Must abort pending writes and must not throw. */
  close(): void
}

/** Callbacks from one destination to its sender. Each call of `ConnectorDriver.open` gets its own instance. */
export interface DestinationEvents {
  /** Reports that the connection was lost, so that the sender reopens it even if there is nothing to send. Settle pending batches first. */
  lost(error: string): void
  /**
   * Call during `open`. Makes the sender's timeouts run from the last progress of opening, and then of the oldest pending batch. Absent
   * if no sender times the destination, as in a connection test.
   */
  readonly watchProgress?: (progress: Progress) => void
}

/** Connects one partition to its destination while this node owns the partition. A changed definition gets a new driver. */
export interface ConnectorDriver {
  /**
   * Connects, and checks as much as possible without sending a message. Rejects with an error for the operator; the sender retries with
   * backoff, even if there is nothing to send. Read secrets here, so that rotated files take effect on reconnect.
   */
  open(events: DestinationEvents): Promise<Destination>
  /** Returns false to keep a newly published message out of the queue. Must not keep a reference to `publication`. */
  wants?(publication: Publication): boolean
  /** Returns true if a queued message must no longer be sent. It then counts as expired. */
  readonly isObsolete?: (message: ConnectorMessage) => boolean
  /** A current fault that does not stop the sending, such as a refused subscription. It is reported as the latest error. */
  readonly warning?: SenderStatus['lastError']
  /** Sends the partition's retained messages again, for `grapevine connectors resync`. */
  resync?(): void
  /** Present if the driver can also bring messages into this cluster. */
  readonly imports?: Readonly<ImportCounters>
  /** Called when the driver is discarded, after its open destination, if any, is closed. A call of `open` may still be pending. */
  stop?(): void
}

export interface ImportCounters {
  imported: number
  /** Messages that this cluster could not accept, and that the remote broker will not send again. */
  importsDropped: number
}

/** The parts of the local node that bridges and links use. */
export interface LocalBroker {
  readonly options: {
    readonly topicLevelsMax: number
    readonly retainAvailable: boolean
    readonly allowControlCharacters?: boolean
  }
  readonly timeline: Pick<Timeline, 'now'>
  readonly retained: Pick<RetainedReplica, 'bucketCount' | 'topicsOf' | 'entryOf'> & {
    /** Called with each entry that is stored without being routed: one from a batch or from anti-entropy. */
    readonly unroutedListeners: Set<(entry: RetainedEntry) => void>
    /** Calls `done` once, possibly synchronously, with the topic's message; undefined if there is none or it cannot be read. */
    complete(topic: string, done: (whole: Publication | undefined) => void, isBulk: boolean): void
    newTopicSet(): TopicSet
  }
}

/** Reads and replaces `QueueDeclaration.startedTopics`. */
export interface StartedTopics {
  get(): readonly string[]
  /** Writes in the background, and ignores a failure, so call it periodically. */
  set(topics: readonly string[]): void
}

export interface DriverContext extends BasePorts {
  readonly nodeId: NodeId
  readonly cluster: string
  /** The id of the connector's queue, which is unique across clusters. */
  readonly connectorId: string
  /** See `QueueDeclaration.formerRemoteFilters`. */
  readonly formerRemoteFilters?: readonly string[] | undefined
  /** Absent in a connection test. */
  readonly startedTopics?: StartedTopics
  /** `label` is unique among the connector's partitions, including the old ones during a resize. */
  readonly partition: { readonly index: number; readonly count: number; readonly label: string }
  /** True for `grapevine connectors test`: the driver must not disturb the running connector or use its client id. */
  readonly isTest: boolean
  /** Reads a file in `node.secretsDir`, without its final newline. The sender removes the contents from error texts. */
  readSecret(file: string): Promise<string>
  /** False while this node may have lost the partition. The sender checks it before each `open` and `send`. */
  isOwner(): boolean
  /** True if the message hashes to this partition, regardless of the connector's filters and of any resize in progress. */
  isInPartition(publication: Publication): boolean
  /**
   * Appends a message to this partition alone, without routing it or asking `wants`. Returns false if the driver has been discarded, or
   * if the partition or the node's heap or disk is full.
   */
  enqueue(publication: Publication): boolean
  /** Size of the partition, and the number of messages that it has dropped for lack of space since this node loaded it. */
  backlog(): { readonly messages: number; readonly bytes: number; readonly dropped: number }
  /** Returns a publisher for inbound messages, which the driver must close. */
  openPublisher(source?: 'bridge' | 'kafka'): LocalPublisher
  readonly broker: LocalBroker
}

export interface ConnectorType<Definition extends ConnectorDefinition = ConnectorDefinition> {
  /** True if the driver uses `ConnectorMessage.publisher`. Nodes forward client ids only while such a connector exists. */
  readonly needsPublisher?: boolean
  /** Imports the driver's module on demand. Must not connect. */
  createDriver(definition: Definition, context: DriverContext): Promise<ConnectorDriver>
}

/** The connector types and secret files that are available to a broker. */
export interface ConnectorAdapters {
  /** By `ConnectorDefinition.type`. */
  readonly types: ReadonlyMap<string, ConnectorType>
  /** True after `grapevine restore --trial`: no driver is created, and connectors only accumulate a backlog. */
  readonly isTrial?: boolean
  readSecret(file: string): Promise<string>
}

export interface SenderStatus {
  /** `connecting`: the first attempt is in progress. `failing`: the sender has not recovered from a failure to connect or send. */
  readonly state: 'connecting' | 'connected' | 'failing'
  /** The latest failure, which is kept after recovery. `atMs` is wall time. */
  readonly lastError: { readonly text: string; readonly atMs: number } | undefined
  /** Number of lost connections and of failed attempts to connect or to send. */
  readonly failures: number
  /** Messages that await the destination's acknowledgement. */
  readonly inflight: number
}

/**
 * The status of one partition of a connector. Counters start at 0 after a restart or a change of owner. A change of the connector's
 * definition resets all but those in `queue`.
 */
export interface ConnectorStatus extends Omit<SenderStatus, 'state'>, Readonly<ImportCounters> {
  /** `stopped`: see `ConnectorAdapters.isTrial`. */
  readonly state: SenderStatus['state'] | 'stopped'
  readonly queue: QueueStatus
  /** The partition's part of `ConnectorDefinition.maxBytes`, or of the connector's share of the disk. */
  readonly maxBytes: number
  /** Only a delay connector has this limit. */
  readonly messagesMax?: number | undefined
}

/**
 * `conflict`: the name cannot be used, the type or revision does not match the stored connector, or a member is too old to run it.
 * `busy`: an earlier resize is draining. `full`: the cluster has `limits.queuesMax` queues and connectors.
 */
export interface ConnectorRefusal {
  readonly refusal: 'conflict' | 'busy' | 'full'
  readonly message: string
}

/** Admin operations on connectors. Connectors are listed and deleted through their queues, with `QueueControl`. */
export interface ConnectorControl {
  /** The partitions that this node owns. */
  here(): readonly ConnectorStatus[]
  /**
   * Creates a connector, or replaces its definition and keeps its backlog. With `revision` or `id`, only if the stored one has these
   * values. An `id` of null requires that there is none.
   */
  apply(
    definition: ConnectorDefinition,
    revision?: number,
    id?: string | null,
  ): Promise<'created' | 'updated' | 'unchanged' | ConnectorRefusal>
  /** Opens and closes the destination from this node. Resolves to the error, or to undefined on success. */
  test(definition: ConnectorDefinition): Promise<string | undefined>
  /** Calls `ConnectorDriver.resync` on this node's partitions of a connector. Returns how many began a resync. */
  resync(name: string): number
  /**
   * Discards a delay connector's waiting messages whose full topic matches the filter, and resolves to their number once that is stored.
   * Resolves to undefined if the connector does not run on this node, or some of its messages are still on disk or in transit.
   */
  cancel(name: string, filter: string): Promise<number | undefined>
}
