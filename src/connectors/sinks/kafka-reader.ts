/**
 * Reads the partitions that a source is assigned, and follows their leaders, retention and truncation.
 *
 * It holds one encoded response per leader. Invariant: it moves a position only with a warning; all other progress is the caller's.
 */
import * as kafka from '@platformatic/kafka'
import { pause } from '../../../core/backoff.ts'
import { limits } from '../../../core/limits.ts'
import type { DriverContext, ImportCounters } from '../../../core/ports/connectors.ts'
import { entriesOf, type LogEntry } from './kafka-batches.ts'
import { FETCH_WAIT_MS, fetchFrom, type FetchedPartition, type Position } from './kafka-fetch.ts'
import { apiOf, type KafkaGroup } from './kafka-group.ts'
import { unlessStalled } from './kafka-stalls.ts'

const METADATA_INTERVAL_MS = 5000
const IDLE_MS = 250
/** A change of leader or coordinator is retried for about as long as Kafka takes to replace a failed broker. Then the source reconnects. */
const RETRY_MS = 1000
const ATTEMPTS_MAX = 12
/** A record may be larger than a message, because its key and binary headers are not published. */
const RECORD_BYTES_MAX = limits.packetBytesMax + 1024 * 1024
const OFFSET_OUT_OF_RANGE = 1

export interface PartitionEntry extends LogEntry {
  readonly position: Position
}

interface ReaderComponents {
  readonly consumer: kafka.Consumer
  readonly group: KafkaGroup
  /** Separate from the consumer's connections, on which a waiting fetch would delay heartbeats and commits. */
  readonly fetchPool: kafka.ConnectionPool
  readonly timeoutMs: number
  readonly counters: ImportCounters
  readonly context: Pick<DriverContext, 'clock' | 'logger'>
}

interface Fetch {
  readonly leader: number
  /** The offsets that were requested. */
  readonly offsets: ReadonlyMap<Position, bigint>
  readonly partitions: ReadonlyMap<Position, FetchedPartition>
  readonly error: Error | undefined
}

export class KafkaReader {
  readonly #components: ReaderComponents
  /** By leader: the fetch that is in flight or waits to be read, oldest first. */
  readonly #fetches = new Map<number, Promise<Fetch>>()
  /** By leader: the number of consecutive fetches that failed. */
  readonly #failures = new Map<number, number>()
  #metadata: kafka.ClusterMetadata | undefined
  #refreshAtMs = -Infinity

  constructor(components: ReaderComponents) {
    this.#components = components
  }

  /** Yields the entries of the next response, if any. Advance their positions before the next call, or they are read again. */
  async *poll(): AsyncGenerator<PartitionEntry> {
    const { consumer, group, context } = this.#components
    if (consumer.isActive()) this.#startFetches(await this.#update())
    if (this.#fetches.size === 0 || !group.isAssigned) return await pause(context.clock, IDLE_MS)
    const { leader, offsets, partitions, error } = await Promise.race(this.#fetches.values())
    this.#fetches.delete(leader)
    let failure = error
    for (const [position, fetched] of partitions) {
      // The response is outdated after a rebalance, or if the partition's new leader has responded first.
      if (!group.positions.has(position) || position.offset !== offsets.get(position)) continue
      if (fetched.errorCode === OFFSET_OUT_OF_RANGE) await this.#resetToOldest(position)
      else if (fetched.errorCode !== 0) failure = new kafka.ProtocolError(fetched.errorCode)
      else if (fetched.divergence !== undefined) this.#rewind(position, fetched.divergence)
      else if (fetched.batches.length > 0) yield* this.#read(position, fetched)
    }
    if (failure === undefined) this.#failures.delete(leader)
    else this.#fetchFailed(leader, failure)
  }

  async commit(): Promise<void> {
    const { consumer, group, context } = this.#components
    for (let attempt = 1; ; attempt++) {
      try {
        return await group.commit()
      } catch (error) {
        if (attempt === ATTEMPTS_MAX || !isTransient(error) || consumer.closed) throw error
        await pause(context.clock, RETRY_MS)
      }
    }
  }

  async #update(): Promise<kafka.ClusterMetadata> {
    const { consumer, group, context } = this.#components
    if (this.#metadata === undefined || !group.isAssigned || context.clock.now() >= this.#refreshAtMs) {
      this.#metadata = await group.refresh()
      this.#refreshAtMs = context.clock.now() + METADATA_INTERVAL_MS
    }
    if (!group.isAssigned && consumer.isActive()) {
      await group.assign()
      // This confirms the assignment, and records the start of a new partition, so that a later gap can be detected.
      await this.commit()
    }
    return this.#metadata
  }

  #startFetches(metadata: kafka.ClusterMetadata): void {
    const byLeader = Map.groupBy(
      this.#components.group.positions,
      position => leaderOf(position, metadata).leader,
    )
    for (const [leader, positions] of byLeader)
      if (!this.#fetches.has(leader)) this.#fetches.set(leader, this.#fetch(leader, positions, metadata))
  }

  /** Never rejects. */
  async #fetch(leader: number, positions: Position[], metadata: kafka.ClusterMetadata): Promise<Fetch> {
    const { consumer, fetchPool, timeoutMs, context } = this.#components
    const offsets = new Map(positions.map(position => [position, position.offset]))
    try {
      if (this.#failures.has(leader)) await pause(context.clock, RETRY_MS)
      const broker = metadata.brokers.get(leader)
      if (broker === undefined) throw new kafka.ProtocolError('LEADER_NOT_AVAILABLE')
      const { version } = await apiOf(consumer, 'Fetch')
      const epochOf = (position: Position): number => leaderOf(position, metadata).leaderEpoch
      const connection = await fetchPool.get(broker)
      const response = fetchFrom(connection, version, positions, epochOf)
      const partitions = await unlessStalled(connection, context.clock, timeoutMs + FETCH_WAIT_MS, response)
      return { leader, offsets, partitions, error: undefined }
    } catch (error) {
      return { leader, offsets, partitions: new Map(), error: error as Error }
    }
  }

  #fetchFailed(leader: number, error: Error): void {
    const count = (this.#failures.get(leader) ?? 0) + 1
    if (count === ATTEMPTS_MAX || !isTransient(error)) throw error
    this.#failures.set(leader, count)
    this.#metadata = undefined
  }

  async *#read(position: Position, fetched: FetchedPartition): AsyncGenerator<PartitionEntry> {
    const { group } = this.#components
    // Request this partition last next time, so that its backlog cannot fill every response.
    group.positions.delete(position)
    group.positions.add(position)
    let { offset } = position
    try {
      for await (const entry of entriesOf(fetched, offset, RECORD_BYTES_MAX)) {
        if (!group.isAssigned) return
        offset = entry.offset + 1n
        yield { position, ...entry }
      }
    } catch (cause) {
      throw new Error(`cannot decode ${describeOffset({ position, offset })}`, { cause })
    }
  }

  async #resetToOldest(position: Position): Promise<void> {
    const { group, counters, context } = this.#components
    const { topic, partition, offset } = position
    const oldest = { offset: (await group.oldestOffsets(topic))[partition] ?? 0n, leaderEpoch: -1 }
    // The log ends before the position, and Kafka cannot tell where it was cut.
    if (oldest.offset <= offset) return this.#rewind(position, oldest)
    const count = Number(oldest.offset - offset)
    counters.importsDropped += count
    context.logger.warn(
      'Kafka deleted records before the source read them; raise the retention of the topic',
      {
        event: 'kafka.records-lost',
        topic,
        partition,
        offset: String(offset),
        count,
      },
    )
    Object.assign(position, oldest)
  }

  #rewind(position: Position, to: Pick<Position, 'offset' | 'leaderEpoch'>): void {
    const { topic, partition, offset } = position
    position.leaderEpoch = to.leaderEpoch
    if (to.offset >= offset) return
    position.offset = to.offset
    this.#components.context.logger.warn('a Kafka partition was truncated; resuming at an earlier offset', {
      event: 'kafka.log-truncated',
      topic,
      partition,
      offset: String(offset),
      resumedAt: String(to.offset),
    })
  }
}

export function describeOffset({ position, offset }: Pick<PartitionEntry, 'position' | 'offset'>): string {
  return `${position.topic}, partition ${position.partition}, offset ${offset}`
}

function leaderOf(
  { topic, partition }: Position,
  { topics }: kafka.ClusterMetadata,
): { leader: number; leaderEpoch: number } {
  return topics.get(topic)?.partitions[partition] ?? { leader: -1, leaderEpoch: -1 }
}

function isTransient(error: unknown): boolean {
  if (error instanceof AggregateError) return error.errors.every(isTransient)
  return (
    error instanceof kafka.NetworkError ||
    (error instanceof kafka.ProtocolError && error['canRetry'] === true)
  )
}
