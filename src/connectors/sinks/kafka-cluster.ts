/** The connections to a Kafka cluster, and the leaders of one topic's partitions. */
import * as kafka from '@platformatic/kafka'
import * as kafkaApis from '@platformatic/kafka/apis'
import { pause } from '../../../core/backoff.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { SocketProgress } from '../../system/socket-progress.ts'
import { encodeRequest, ENCODED_VERSIONS } from './kafka-encoder.ts'
import { NO_REQUEST_TIMEOUT, unlessStalled } from './kafka-stalls.ts'

/** If a broker has not answered a metadata request within this time, the next one is asked too. */
const HEDGE_MS_MAX = 500
const INIT_ATTEMPTS_MAX = 4
const INIT_RETRY_MS = 250

export interface ClusterOptions extends Pick<kafka.ConnectionOptions, 'tls' | 'sasl'> {
  readonly clientId: string
  readonly seeds: readonly kafka.Broker[]
  readonly topic: string
  readonly timeoutMs: number
  /** Receives the sockets on which records are sent. */
  readonly uploads: SocketProgress
}

/** The client's APIs. All versions of one take the same arguments and return the same fields. */
interface Apis {
  readonly metadata: typeof kafkaApis.metadataV12.api
  readonly initProducerId: typeof kafkaApis.initProducerIdV5.api
  readonly produce: typeof kafkaApis.produceV11.api
}

export type PartitionResponse = kafkaApis.produceV11.ProduceResponsePartition

export class KafkaCluster {
  /** The leader of each partition; undefined for a partition that has none. */
  leaders: readonly (kafka.Broker | undefined)[] = []
  refreshedAtMs = -Infinity
  readonly #options: ClusterOptions
  readonly #clock: Clock
  /** A broker answers the requests of a connection in order, so a slow retry must not share one with first attempts or metadata. */
  readonly #pools: Record<'control' | 'first' | 'retry', kafka.ConnectionPool>
  #brokers: readonly kafka.Broker[] = []
  #refreshing: Promise<void> | undefined
  #refreshCount = 0
  /** The broker that answered last, and the API versions that it supports. */
  #contact: { readonly connection: kafka.Connection; readonly apis: Apis } | undefined

  constructor(options: ClusterOptions, clock: Clock) {
    const { clientId, timeoutMs, tls, sasl } = options
    this.#options = options
    this.#clock = clock
    const pool = (requestTimeout: number): kafka.ConnectionPool =>
      new kafka.ConnectionPool(clientId, {
        connectTimeout: Math.ceil(timeoutMs / 3),
        requestTimeout,
        ...(tls && { tls }),
        ...(sasl && { sasl }),
      })
    // Metadata requests time out before the sender does, so that the errors of the other brokers are reported.
    this.#pools = {
      control: pool(Math.ceil(timeoutMs * 0.8)),
      first: pool(NO_REQUEST_TIMEOUT),
      retry: pool(NO_REQUEST_TIMEOUT),
    }
  }

  /** Updates `leaders` from the first broker that answers. Concurrent calls share one update. */
  refresh(): Promise<void> {
    return (this.#refreshing ??= this.#refresh().finally(() => (this.#refreshing = undefined)))
  }

  /** Call after `refresh`. */
  async initProducer(): Promise<{ readonly producerId: bigint; readonly producerEpoch: number }> {
    const { connection, apis } = this.#contact ?? fail('Kafka has not been contacted')
    for (let attempt = 1; ; attempt++) {
      try {
        return await apis.initProducerId.async(connection, null, this.#options.timeoutMs, -1n, -1)
      } catch (error) {
        // A broker that has just started answers COORDINATOR_LOAD_IN_PROGRESS while it fetches producer ids.
        if (!(error instanceof kafka.ResponseError) || attempt === INIT_ATTEMPTS_MAX) throw error
        await pause(this.#clock, INIT_RETRY_MS)
      }
    }
  }

  /** Returns a connection to a leader. For a retry, the broker has just answered a request on it. */
  async connect(leader: kafka.Broker, attempt: 'first' | 'retry'): Promise<kafka.Connection> {
    const connection = await this.#pools[attempt].get(leader)
    if (attempt === 'retry') await this.#timed(connection, versionsOf(connection))
    return connection
  }

  /** Sends a Produce request with `acks=all`, and returns the response for each partition, including those with errors. */
  async produce(
    connection: kafka.Connection,
    replicationTimeoutMs: number,
    records: kafka.MessageRecord[],
    options: Partial<kafka.CreateRecordsBatchOptions>,
  ): Promise<PartitionResponse[]> {
    const { apis } = this.#contact ?? fail('Kafka has not been contacted')
    this.#options.uploads.add(connection.socket)
    const request = apis.produce.async(
      connection,
      kafka.ProduceAcks.ALL,
      replicationTimeoutMs,
      records,
      options,
    )
    const response = await this.#timed(connection, request).catch(
      responseOf<kafkaApis.produceV11.ProduceResponse>,
    )
    return (response as kafkaApis.produceV11.ProduceResponse).responses.flatMap(
      topic => topic.partitionResponses,
    )
  }

  close(): void {
    for (const pool of Object.values(this.#pools)) pool.close().catch(() => undefined)
  }

  #timed<Response>(connection: kafka.Connection, response: Promise<Response>): Promise<Response> {
    return unlessStalled(connection, this.#clock, this.#options.timeoutMs, response)
  }

  async #refresh(): Promise<void> {
    const { seeds, timeoutMs } = this.#options
    const byAddress = new Map([...seeds, ...this.#brokers].map(one => [`${one.host}:${one.port}`, one]))
    const known = [...byAddress.values()]
    // Start with another broker each time: one that is cut off from the controller keeps answering with outdated leaders.
    const first = this.#refreshCount++ % known.length
    const hedgeMs = Math.min(HEDGE_MS_MAX, timeoutMs / 2 / known.length)
    const progress = { isOver: false }
    let turn = Promise.resolve()
    const attempts = [...known.slice(first), ...known.slice(0, first)].map(broker => {
      const started = turn
      const attempt = started.then(() => (progress.isOver ? fail('not needed') : this.#ask(broker)))
      const failed = new Promise<void>(resolve => void attempt.catch(() => resolve()))
      turn = started.then(() => Promise.race([failed, pause(this.#clock, hedgeMs)]))
      return attempt
    })
    const { brokers, partitions, contact } = await Promise.any(attempts).finally(
      () => (progress.isOver = true),
    )
    const byId = new Map(brokers.map(({ nodeId, host, port }) => [nodeId, { host, port }]))
    this.#brokers = [...byId.values()]
    this.#contact = contact
    this.leaders = partitions
      .sort((a, b) => a.partitionIndex - b.partitionIndex)
      .map(({ leaderId }) => byId.get(leaderId))
    this.refreshedAtMs = this.#clock.now()
  }

  async #ask(broker: kafka.Broker) {
    const connection = await this.#pools.control.get(broker)
    const apis = this.#contact?.apis ?? chooseApis(await versionsOf(connection))
    // The client throws if any partition has no leader, but the others can still be written.
    const { brokers, topics } = await apis.metadata
      .async(connection, [this.#options.topic], false, false)
      .catch(responseOf<kafkaApis.metadataV12.MetadataResponse>)
    const { errorCode = 0, partitions = [] } = topics[0] ?? {}
    if (errorCode !== 0 || partitions.length === 0)
      throw new kafka.ProtocolError(errorCode || 'LEADER_NOT_AVAILABLE')
    return { brokers, partitions, contact: { connection, apis } }
  }
}

async function versionsOf(
  connection: kafka.Connection,
): Promise<kafkaApis.apiVersionsV1.ApiVersionsResponse['apiKeys']> {
  return (await kafkaApis.apiVersionsV1.api.async(connection, 'grapevine', '1')).apiKeys
}

/** Picks the highest version of each API that both the broker and the client support. */
function chooseApis(supported: Awaited<ReturnType<typeof versionsOf>>): Apis {
  const choose = <Module extends { readonly api: { readonly key: number } }>(
    name: string,
    latest: Module,
  ): Module => {
    const { minVersion = 0, maxVersion = -1 } =
      supported.find(({ apiKey }) => apiKey === latest.api.key) ?? {}
    for (let version = maxVersion; version >= minVersion; version--) {
      const found = (kafkaApis as Record<string, unknown>)[`${name}V${version}`]
      if (found !== undefined) return found as Module
    }
    return fail(`the broker supports no version of the ${name} API that this sink can use`)
  }
  const { api, parseResponse } = choose('produce', kafkaApis.produceV11)
  return {
    metadata: choose('metadata', kafkaApis.metadataV12).api,
    initProducerId: choose('initProducerId', kafkaApis.initProducerIdV5).api,
    produce: ENCODED_VERSIONS.includes(api.version)
      ? kafka.createAPI(api.key, api.version, encodeRequest, parseResponse)
      : api,
  }
}

/** Returns the response of a request that was answered with error codes, and throws any other error again. */
// eslint-disable-next-line @typescript-eslint/no-unnecessary-type-parameters -- the client does not type the response of an error
function responseOf<Response>(error: unknown): Response {
  if (error instanceof kafka.ResponseError) return error['response'] as Response
  throw error
}

function fail(message: string): never {
  throw new Error(message)
}
