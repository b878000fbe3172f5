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
import { BridgeImporter } from '../../mqtt/bridges/bridge-importer.ts'
import { markCrossed } from '../../mqtt/bridges/loop-marker.ts'
import { recordMapper, type SourceRecord } from '../source-mapping.ts'
import { connectionOptions } from './kafka-connection.ts'
import { describeError } from './kafka-errors.ts'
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

type Stream = kafka.MessagesStream<Buffer, Buffer, Buffer, Buffer>

export class KafkaSource implements ConnectorDriver {
  readonly imports = { imported: 0, importsDropped: 0 }
  readonly #definition: KafkaSourceDefinition
  readonly #context: DriverContext
  readonly #messageOf: ReturnType<typeof recordMapper>

  constructor(definition: KafkaSourceDefinition, context: DriverContext) {
    this.#definition = definition
    this.#context = context
    this.#messageOf = recordMapper(definition, context.broker.options.topicLevelsMax)
  }

  async open(events: DestinationEvents): Promise<Destination> {
    const { topics, start } = this.#definition
    const context = this.#context
    const describe = (error: unknown): string => describeError(error, topics.join(' or '))
    const lose = (error: unknown): void => events.lost(describe(error))
    const consumer = await this.#createConsumer()
    consumer.on('error', lose)
    const importer = new BridgeImporter(
      { ...context, openPublisher: () => context.openPublisher('kafka') },
      {
        counters: this.imports,
        propertiesOf: message => markCrossed('kafka', message),
        setPaused: () => {}, // `#consume` waits for each batch
        onLost: error => events.lost(error),
      },
    )
    let stream: Stream | undefined
    const close = (): void => {
      importer.close()
      stream?.destroy()
      // If leaving the group fails, the client keeps its connections open.
      consumer
        .close(true)
        .catch(() => kafka.Base.prototype.close.call(consumer))
        .catch(() => undefined)
    }
    try {
      const ends = await consumer.listOffsets({ topics })
      if (context.isTest) return { ...NO_OUTPUT, close }
      await importer.connected
      if (start === 'latest') await commitStart(consumer, ends)
      // A partition that was added later, or whose offset has passed Kafka's retention, is read from its oldest record.
      stream = await consumer.consume({ topics, mode: 'committed', fallbackMode: 'earliest' })
      this.#consume(stream, importer).catch(lose)
      return { ...NO_OUTPUT, close }
    } catch (error) {
      close()
      throw new Error(describe(error), { cause: error })
    }
  }

  async #createConsumer(): Promise<kafka.Consumer> {
    const { name, timeoutMs, groupId = `grapevine-${this.#context.cluster}-${name}` } = this.#definition
    const { seeds, ...connection } = await connectionOptions(this.#definition, this.#context)
    return new kafka.Consumer({
      ...connection,
      groupId,
      bootstrapBrokers: [...seeds],
      connectTimeout: Math.ceil(timeoutMs / 3),
      sessionTimeout: SESSION_TIMEOUT_MS,
      rebalanceTimeout: REBALANCE_TIMEOUT_MS,
      autocommit: false,
      maxBytes: BATCH_BYTES_MAX,
      maxWaitTime: 1000,
      highWaterMark: 16,
    })
  }

  /** Runs until the stream fails or is destroyed. */
  async #consume(stream: Stream, importer: BridgeImporter): Promise<never> {
    const acknowledgements: Promise<void>[] = []
    const offsets = new Map<string, kafka.CommitOptionsPartition>()
    let byteCount = 0
    for await (const record of stream) {
      const { topic, partition, offset, leaderEpoch } = record
      acknowledgements.push(this.#import(record, importer))
      offsets.set(`${topic}:${partition}`, { topic, partition, offset: offset + 1n, leaderEpoch })
      byteCount += record.value?.length ?? 0
      if (
        stream.readableLength > 0 &&
        acknowledgements.length < BATCH_RECORDS_MAX &&
        byteCount < BATCH_BYTES_MAX
      )
        continue
      await Promise.all(acknowledgements.splice(0))
      if (!this.#context.isOwner()) break
      await commitAssigned(stream.consumer, [...offsets.values()])
      offsets.clear()
      byteCount = 0
    }
    throw new Error('the consumer has stopped')
  }

  /** Never resolves if the importer closes first. */
  #import(record: SourceRecord & kafka.TopicWithPartitionAndOffset, importer: BridgeImporter): Promise<void> {
    return new Promise(acknowledge => {
      try {
        const message = this.#messageOf(record)
        importer.import(message, message.topic, acknowledge)
      } catch (error) {
        const { topic, partition, offset } = record
        importer.skip(
          acknowledge,
          `${topic}, partition ${partition}, offset ${offset}: ${errorMessage(error)}`,
        )
      }
    })
  }
}

/** Commits the end of each topic that the group has never read. Otherwise every reconnect before the first commit would skip records. */
async function commitStart(consumer: kafka.Consumer, ends: kafka.Offsets): Promise<void> {
  consumer.topics.trackAll(...ends.keys())
  await consumer.joinGroup({})
  const topics = Array.from(ends, ([topic, offsets]) => ({ topic, partitions: [...offsets.keys()] }))
  const committed = await consumer.listCommittedOffsets({ topics })
  const offsets = [...ends]
    .filter(([topic]) => committed.get(topic)?.some(offset => offset >= 0n) !== true)
    .flatMap(([topic, all]) =>
      all.map((offset, partition) => ({ topic, partition, offset, leaderEpoch: -1 })),
    )
  if (offsets.length > 0) await consumer.commit({ offsets })
}

/** After a rebalance, a commit for another member's partition could move its offset back. */
async function commitAssigned(
  consumer: kafka.Consumer,
  all: readonly kafka.CommitOptionsPartition[],
): Promise<void> {
  const offsets = all.filter(({ topic, partition }) =>
    consumer.assignments?.some(own => own.topic === topic && own.partitions.includes(partition)),
  )
  if (offsets.length > 0) await consumer.commit({ offsets })
}
