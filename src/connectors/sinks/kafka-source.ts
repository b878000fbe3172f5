/**
 * Publishes the records of Kafka topics, as one member of a consumer group.
 *
 * Invariant: an offset is committed only after its record and all earlier ones were acknowledged or counted as dropped.
 */
import * as kafka from '@platformatic/kafka'
import { errorMessage } from '../../../core/errors.ts'
import type {
  ConnectorDriver,
  Destination,
  DestinationEvents,
  DriverContext,
} from '../../../core/ports/connectors.ts'
import { BridgeImporter } from '../bridges/bridge-importer.ts'
import { markCrossed } from '../../mqtt/bridges/loop-marker.ts'
import { recordMapper } from '../mapping/source-mapping.ts'
import { connectionOptions } from './kafka-connection.ts'
import { describeError } from './kafka-errors.ts'
import { KafkaGroup, type KnownTopics } from './kafka-group.ts'
import { describeOffset, KafkaReader, type PartitionEntry } from './kafka-reader.ts'
import { NO_REQUEST_TIMEOUT } from './kafka-stalls.ts'
import type { KafkaSourceDefinition } from './sink-schemas.ts'

const BATCH_RECORDS_MAX = 1000
const BATCH_BYTES_MAX = 4 * 1024 * 1024
/** The group waits this long for a member that was killed. Kafka's default minimum is six seconds. */
const SESSION_TIMEOUT_MS = 10_000
const REBALANCE_TIMEOUT_MS = 15_000

/** A source has no filters, so the sender only keeps it connected. */
const NO_OUTPUT: Omit<Destination, 'close'> = {
  limits: { batchMessagesMax: 1, batchBytesMax: 1, batchesMax: 1, inflightMax: 1 },
  send: () => Promise.resolve({ outcome: 'reject', error: 'a source sends no messages' }),
}

interface Connection {
  readonly reader: KafkaReader
  readonly importer: BridgeImporter
  /** Aborted, with a description as the reason, when the importer has closed. */
  readonly ended: AbortSignal
}

export class KafkaSource implements ConnectorDriver {
  readonly imports = { imported: 0, importsDropped: 0 }
  readonly #definition: KafkaSourceDefinition
  readonly #context: DriverContext
  readonly #messageOf: ReturnType<typeof recordMapper>
  readonly #knownTopics: KnownTopics = new Map()
  /** After a batch has failed, this many entries are published one at a time, so that further retries repeat only the failing record. */
  #singlesLeft = 0

  constructor(definition: KafkaSourceDefinition, context: DriverContext) {
    this.#definition = definition
    this.#context = context
    const { topicLevelsMax, allowControlCharacters } = context.broker.options
    this.#messageOf = recordMapper(definition, topicLevelsMax, allowControlCharacters)
  }

  async open(events: DestinationEvents): Promise<Destination> {
    const { topics, timeoutMs } = this.#definition
    const context = this.#context
    const describe = (error: unknown): string => describeError(error, topics.join(' or '))
    const lose = (error: unknown): void => events.lost(describe(error))
    const { consumer, fetchPool } = await this.#createClients()
    consumer.on('error', lose)
    const ending = new AbortController()
    const importer = new BridgeImporter(
      { ...context, openPublisher: () => context.openPublisher('kafka') },
      {
        counters: this.imports,
        propertiesOf: message => markCrossed('kafka', message),
        setPaused: () => {}, // `#consume` waits for each batch
        onLost: error => ending.abort(error),
      },
    )
    const close = (): void => {
      importer.close()
      ending.abort('the source was closed')
      fetchPool.close().catch(() => undefined)
      // If leaving the group fails, the client keeps its connections open.
      consumer
        .close(true)
        .catch(() => kafka.Base.prototype.close.call(consumer))
        .catch(() => undefined)
    }
    try {
      if (context.isTest) {
        await consumer.listOffsets({ topics })
        return { ...NO_OUTPUT, close }
      }
      await importer.connected
      const group = new KafkaGroup(consumer, this.#definition, this.#knownTopics, context)
      await group.refresh()
      const reader = new KafkaReader({
        consumer,
        group,
        fetchPool,
        timeoutMs,
        counters: this.imports,
        context,
      })
      this.#consume({ reader, importer, ended: ending.signal }).catch(lose)
      return { ...NO_OUTPUT, close }
    } catch (error) {
      close()
      throw new Error(describe(error), { cause: error })
    }
  }

  async #createClients(): Promise<{ consumer: kafka.Consumer; fetchPool: kafka.ConnectionPool }> {
    const { name, timeoutMs, groupId = `grapevine-${this.#context.cluster}-${name}` } = this.#definition
    const { seeds, clientId, ...security } = await connectionOptions(this.#definition, this.#context)
    const connection = { ...security, connectTimeout: Math.ceil(timeoutMs / 3) }
    return {
      consumer: new kafka.Consumer({
        ...connection,
        clientId,
        groupId,
        bootstrapBrokers: [...seeds],
        sessionTimeout: SESSION_TIMEOUT_MS,
        rebalanceTimeout: REBALANCE_TIMEOUT_MS,
      }),
      fetchPool: new kafka.ConnectionPool(clientId, {
        ...connection,
        requestTimeout: NO_REQUEST_TIMEOUT,
      }),
    }
  }

  /** Runs until the connection fails or is closed. */
  async #consume(connection: Connection): Promise<never> {
    for (;;) {
      const batch: PartitionEntry[] = []
      let byteCount = 0
      try {
        for await (const entry of connection.reader.poll()) {
          batch.push(entry)
          byteCount += entry.byteCount ?? 0
          if (this.#singlesLeft === 0 && batch.length < BATCH_RECORDS_MAX && byteCount < BATCH_BYTES_MAX)
            continue
          await this.#publishAndCommit(batch.splice(0), connection)
          byteCount = 0
        }
      } catch (error) {
        // The records before one that cannot be read are still due.
        if (batch.length > 0) await this.#publishAndCommit(batch, connection)
        throw error
      }
      await this.#publishAndCommit(batch, connection)
    }
  }

  /** If an entry fails, commits those before it and throws. */
  async #publishAndCommit(batch: readonly PartitionEntry[], connection: Connection): Promise<void> {
    const { reader, ended } = connection
    ended.throwIfAborted()
    const count = batch.length === 0 ? 0 : await this.#publish(batch, connection)
    for (const { position, offset, leaderEpoch } of batch.slice(0, count)) {
      position.offset = offset + 1n
      position.leaderEpoch = leaderEpoch
    }
    this.#singlesLeft = Math.max(this.#singlesLeft, batch.length) - count
    if (this.#context.isOwner()) await reader.commit()
    else if (batch.length > 0) throw new Error('this node may have lost the connector’s partition')
    const failed = batch[count]
    if (failed !== undefined)
      throw new Error(`cannot publish ${describeOffset(failed)}: ${String(ended.reason)}`)
  }

  /** Returns the number of leading entries that were acknowledged. */
  async #publish(batch: readonly PartitionEntry[], { importer, ended }: Connection): Promise<number> {
    const pending = new Set(batch.keys())
    const { promise: finished, resolve } = Promise.withResolvers<void>()
    const finish = (): void => resolve()
    ended.addEventListener('abort', finish)
    for (const [index, entry] of batch.entries())
      this.#import(entry, importer, () => {
        pending.delete(index)
        if (pending.size === 0) finish()
      })
    await finished
    ended.removeEventListener('abort', finish)
    const [firstPending = batch.length] = pending
    return firstPending
  }

  #import(entry: PartitionEntry, importer: BridgeImporter, acknowledge: () => void): void {
    const { position, record, fault } = entry
    const drop = (reason: string): void => importer.skip(acknowledge, `${describeOffset(entry)}: ${reason}`)
    if (fault !== undefined) return drop(fault)
    if (record === undefined) return acknowledge()
    try {
      const message = this.#messageOf({ topic: position.topic, ...record })
      importer.import(message, message.topic, acknowledge)
    } catch (error) {
      drop(errorMessage(error))
    }
  }
}
