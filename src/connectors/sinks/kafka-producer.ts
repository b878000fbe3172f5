/**
 * An idempotent producer whose partitions succeed and fail independently. (The Kafka client's own producer fails as a whole when one
 * partition has no leader.)
 *
 * A partition has at most one write in progress. A write that fails temporarily is repeated with the same sequence number, so Kafka
 * discards duplicates. If it takes long, `send` reports its messages as `unavailable` and the write continues in the background; its result
 * is returned when the sender offers those messages again.
 */
import * as kafka from '@platformatic/kafka'
import { Backoff } from '../../../core/backoff.ts'
import type { SendFailure, SendVerdict } from '../../../core/ports/connectors.ts'
import type { KafkaCluster, PartitionResponse } from './kafka-cluster.ts'
import { causesOf, describeError, isLoginError } from './kafka-errors.ts'
import { partitionHash } from './kafka-partitioner.ts'
import type { BasePorts } from '../../../core/ports/base-ports.ts'

/** Errors that a record causes, so a retry would fail too. */
const REJECTED = ['MESSAGE_TOO_LARGE', 'RECORD_LIST_TOO_LARGE', 'INVALID_RECORD']
/** Errors that a record may cause. */
const AMBIGUOUS = ['CORRUPT_MESSAGE', 'POLICY_VIOLATION']
/** Errors after which the sink needs a new producer id, or has to read its credentials again. */
const FATAL = [
  'OUT_OF_ORDER_SEQUENCE_NUMBER',
  'UNKNOWN_PRODUCER_ID',
  'INVALID_PRODUCER_EPOCH',
  'PRODUCER_FENCED',
  'TOPIC_AUTHORIZATION_FAILED',
  'CLUSTER_AUTHORIZATION_FAILED',
]
/** A write is suspected if a responsive broker closes the connection on it this often in a row. */
const RESETS_MAX = 2
/** The longest time for which a slow or failing partition delays the others. */
const GRACE_MS_MAX = 1000
/** The longest time for which a leader waits for replicas, during which it answers nothing else on the connection. */
const REPLICATION_MS_MAX = 5000
const RETRY_MS_MIN = 50
const RETRY_MS_MAX = 1000
const METADATA_AGE_MS_MAX = 5000
const SEQUENCE_MODULUS = 2 ** 31
const ENQUEUED_HEADER = Buffer.from('mqtt.enqueued-ms')

export interface KafkaRecord extends Required<kafka.MessageRecord> {
  /** The id of the MQTT message. */
  readonly id: string
}

export interface ProducerOptions extends Pick<
  kafka.CreateRecordsBatchOptions,
  'compression' | 'producerId' | 'producerEpoch'
> {
  readonly topic: string
  readonly timeoutMs: number
}

/** The records of one batch for one partition. */
interface Write {
  readonly partition: number
  readonly records: KafkaRecord[]
  /** Set when the write has ended. */
  verdict?: SendVerdict
  /** Why the latest attempt failed. */
  error?: string
  resets: number
  isRestamped: boolean
  isInBackground: boolean
}

export class KafkaProducer {
  /** Set when the producer has to be replaced. */
  fatalError: string | undefined
  readonly #cluster: KafkaCluster
  readonly #options: ProducerOptions
  readonly #ports: BasePorts
  /** By `TOPIC:PARTITION`, as the client's encoder expects. */
  readonly #sequences = new kafka.NumericMap()
  /** The writes in progress, by partition. */
  readonly #writes = new Map<number, Write>()
  /** The results of background writes, by message id. */
  readonly #results = new Map<string, SendVerdict>()

  constructor(cluster: KafkaCluster, options: ProducerOptions, ports: BasePorts) {
    this.#cluster = cluster
    this.#options = options
    this.#ports = ports
  }

  /** Returns a verdict for each record, and sets its `partition`. Calls must not overlap. */
  async send(records: readonly KafkaRecord[]): Promise<SendVerdict[]> {
    const cluster = this.#cluster
    if (this.#ports.clock.now() - cluster.refreshedAtMs > METADATA_AGE_MS_MAX)
      cluster.refresh().catch(() => undefined)
    const writes = new Map<number, Write>()
    const failures = new Map<number, SendFailure>()
    const outcomes = records.map((record): SendVerdict | Write => {
      const partition = (record.partition = partitionHash(record.key) % cluster.leaders.length)
      const result = this.#results.size === 0 ? undefined : this.#takeResult(record.id)
      // Later records of the partition must not overtake one that has failed.
      if (typeof result === 'object') failures.set(partition, { outcome: 'failed', error: result.error })
      const running = this.#writes.get(partition)
      const known = result ?? failures.get(partition) ?? (running && unavailable(running))
      if (known !== undefined) return known
      let write = writes.get(partition)
      if (write === undefined) {
        write = { partition, records: [], resets: 0, isRestamped: false, isInBackground: false }
        writes.set(partition, write)
      }
      write.records.push(record)
      return write
    })
    await this.#start([...writes.values()])
    const verdicts = new Map([...writes.values()].map(write => [write, write.verdict ?? unavailable(write)]))
    for (const write of writes.values()) write.isInBackground = true
    return outcomes.map(outcome => verdicts.get(outcome as Write) ?? (outcome as SendVerdict))
  }

  close(): void {
    this.fatalError ??= 'the connection is closed'
    this.#cluster.close()
  }

  #takeResult(id: string): SendVerdict | undefined {
    const result = this.#results.get(id)
    this.#results.delete(id)
    return result
  }

  /**
   * Starts the writes, with one request per leader. Resolves when all have ended, or when waiting longer would hold up other partitions.
   */
  #start(writes: readonly Write[]): Promise<void> {
    const { leaders } = this.#cluster
    for (const write of writes) this.#writes.set(write.partition, write)
    const ended = [...Map.groupBy(writes, ({ partition }) => leaders[partition]).values()].map(async same => {
      await this.#attempt(same, 'first')
      await Promise.all(same.filter(({ verdict }) => verdict === undefined).map(write => this.#retry(write)))
    })
    return new Promise((resolve, reject) => {
      const timer = this.#ports.clock.repeat(Math.min(GRACE_MS_MAX, this.#options.timeoutMs / 3), () => {
        const pending = writes.filter(({ verdict }) => verdict === undefined)
        const awaited = new Set(pending.map(({ partition }) => leaders[partition]))
        // If every leader is slow, as under a quota, nothing is gained by going on.
        if (pending.every(({ error }) => error === undefined) && leaders.every(leader => awaited.has(leader)))
          return
        timer.cancel()
        resolve()
      })
      void Promise.all(ended)
        .finally(() => timer.cancel())
        .then(() => resolve(), reject)
    })
  }

  async #retry(write: Write): Promise<void> {
    const backoff = new Backoff(this.#ports.clock, this.#ports.random, RETRY_MS_MIN, RETRY_MS_MAX)
    while (write.verdict === undefined && this.fatalError === undefined) {
      await backoff.pause()
      try {
        await this.#cluster.refresh()
        await this.#attempt([write], 'retry')
      } catch (error) {
        // No broker answers, or the topic is gone.
        this.fatalError ??= write.error = describeError(error, this.#options.topic)
      }
    }
  }

  /** Sends writes that have the same leader in one request, and sets `verdict` or `error` of each. Does not throw. */
  async #attempt(writes: readonly Write[], attempt: 'first' | 'retry'): Promise<void> {
    const { timeoutMs, compression, producerId, producerEpoch } = this.#options
    let isConnected = false
    try {
      const leader = this.#cluster.leaders[writes[0]?.partition ?? 0]
      if (leader === undefined) throw new kafka.ProtocolError('LEADER_NOT_AVAILABLE')
      const connection = await this.#cluster.connect(leader, attempt)
      isConnected = true
      const responses = await this.#cluster.produce(
        connection,
        Math.ceil(Math.min(REPLICATION_MS_MAX, timeoutMs / 2)),
        writes.flatMap(({ records }) => records),
        { compression, producerId, producerEpoch, sequences: this.#sequences },
      )
      const byPartition = new Map(responses.map(response => [response.index, response]))
      for (const write of writes) this.#apply(write, byPartition.get(write.partition))
    } catch (error) {
      if (isLoginError(error)) this.fatalError ??= describeError(error, this.#options.topic)
      const isReset = attempt === 'retry' && isConnected && !(error instanceof kafka.TimeoutError)
      for (const write of writes) {
        write.error = this.#describe(write, error)
        write.resets = isReset ? write.resets + 1 : 0
        // The write may have been stored, so the partition's next sequence number is unknown. `suspect` replaces the producer.
        if (write.resets >= RESETS_MAX) this.#end(write, { outcome: 'suspect', error: write.error })
      }
    }
  }

  #apply(write: Write, response: PartitionResponse | undefined): void {
    const { errorCode = -1, errorMessage = null } = response ?? {}
    const id = kafka.protocolErrorsCodesById[errorCode] ?? 'UNKNOWN_SERVER_ERROR'
    if (errorCode === 0 || id === 'DUPLICATE_SEQUENCE_NUMBER') {
      const key = `${this.#options.topic}:${write.partition}`
      this.#sequences.set(key, ((this.#sequences.get(key) ?? 0) + write.records.length) % SEQUENCE_MODULUS)
      return this.#end(write, 'accepted')
    }
    const error = (write.error = this.#describe(write, new kafka.ProtocolError(id, errorMessage)))
    write.resets = 0
    if (id === 'INVALID_TIMESTAMP') this.#restamp(write)
    else if (FATAL.includes(id)) this.fatalError ??= error
    else if (REJECTED.includes(id) && write.records.length === 1)
      this.#end(write, { outcome: 'reject', error })
    else if (REJECTED.includes(id) || AMBIGUOUS.includes(id)) this.#end(write, { outcome: 'failed', error })
  }

  /** Gives the records the current time. They are too old only because of an outage, which must not dead-letter them. */
  #restamp(write: Write): void {
    const timestamp = BigInt(Math.floor(this.#ports.clock.wallNow()))
    for (const record of write.records) {
      if (!write.isRestamped) record.headers.set(ENQUEUED_HEADER, Buffer.from(String(record.timestamp)))
      record.timestamp = timestamp
    }
    write.isRestamped = true
  }

  #end(write: Write, verdict: SendVerdict): void {
    write.verdict = verdict
    this.#writes.delete(write.partition)
    if (!write.isInBackground) return
    for (const { id } of write.records) this.#results.set(id, verdict)
    if (typeof verdict === 'object' && verdict.outcome === 'suspect') this.fatalError ??= verdict.error
  }

  #describe({ partition }: Write, error: unknown): string {
    return `Kafka partition ${partition}: ${causesOf(error).join('; ')}`
  }
}

function unavailable({ partition, error }: Write): SendFailure {
  return {
    outcome: 'unavailable',
    error: error ?? `Kafka partition ${partition}: the leader has not responded`,
  }
}
