/** Kafka's Fetch request. The library's parser decompresses a whole response at once; this one leaves the batches encoded. */
import * as kafka from '@platformatic/kafka'
import * as kafkaApis from '@platformatic/kafka/apis'

/** Version 12 reports where a log was truncated, and 13 addresses topics by id. Later ones add nothing that the source uses. */
const VERSION_MAX = 13
export const FETCH_WAIT_MS = 1000
/** Kafka exceeds these limits only to return a single larger batch. */
const RESPONSE_BYTES_MAX = 4 * 1024 * 1024
const PARTITION_BYTES_MAX = 1024 * 1024
const DIVERGING_EPOCH_TAG = 0

/** The source's progress in one partition. */
export interface Position {
  readonly topic: string
  /** Differs for a topic that was deleted and created again. */
  readonly topicId: string
  readonly partition: number
  /** The next offset to publish. */
  offset: bigint
  /** The leader epoch in which the record before `offset` was written, or -1 if that is unknown. */
  leaderEpoch: number
}

export interface FetchedPartition {
  readonly partition: number
  readonly errorCode: number
  readonly aborted: readonly { readonly producerId: bigint; readonly firstOffset: bigint }[]
  readonly batches: Buffer
  /** Set if the leader's log differs from the one that was read: the end of the last epoch that they have in common. */
  readonly divergence: Pick<Position, 'leaderEpoch' | 'offset'> | undefined
}

/** Reads committed records from one broker, which fills its response in the order of `positions`. */
export async function fetchFrom(
  connection: kafka.Connection,
  supportedVersion: number,
  positions: readonly Position[],
  currentEpochOf: (position: Position) => number,
): Promise<Map<Position, FetchedPartition>> {
  const version = Math.min(supportedVersion, VERSION_MAX)
  const isFlexible = version >= 12
  const { api, createRequest } = (kafkaApis as Record<string, unknown>)[
    `fetchV${version}`
  ] as typeof kafkaApis.fetchV13
  const byTopic = Map.groupBy(positions, ({ topic, topicId }) => (version >= 13 ? topicId : topic))
  const topics = Array.from(byTopic, ([topicId, ofTopic]) => ({
    topicId,
    partitions: ofTopic.map(position => ({
      partition: position.partition,
      currentLeaderEpoch: currentEpochOf(position),
      fetchOffset: position.offset,
      lastFetchedEpoch: position.leaderEpoch,
      partitionMaxBytes: PARTITION_BYTES_MAX,
    })),
  }))
  const [minBytes, noSessionId, noSessionEpoch] = [1, 0, -1]
  const isolation = kafka.FetchIsolationLevels.READ_COMMITTED
  const response = await kafka
    .createAPI<[], FetchedTopic[]>(
      api.key,
      version,
      () =>
        createRequest(
          FETCH_WAIT_MS,
          minBytes,
          RESPONSE_BYTES_MAX,
          isolation,
          noSessionId,
          noSessionEpoch,
          topics,
          [],
          '',
        ),
      (_correlationId, _key, _version, reader) => readTopics(reader, version),
      isFlexible,
      isFlexible,
    )
    .async(connection)
  const results = new Map<Position, FetchedPartition>()
  for (const { key, partitions } of response) {
    const requested = new Map(byTopic.get(key)?.map(position => [position.partition, position]))
    for (const fetched of partitions) {
      const position = requested.get(fetched.partition)
      if (position !== undefined) results.set(position, fetched)
    }
  }
  return results
}

interface FetchedTopic {
  /** The topic's id or name, as in the request. */
  readonly key: string
  readonly partitions: readonly FetchedPartition[]
}

function readTopics(reader: kafka.Reader, version: number): FetchedTopic[] {
  const isFlexible = version >= 12
  reader.skip(4) // throttle time
  if (version >= 7) {
    const errorCode = reader.readInt16()
    if (errorCode !== 0) throw new kafka.ProtocolError(errorCode)
    reader.skip(4) // session id
  }
  const readTopic = (): FetchedTopic => ({
    key: version >= 13 ? reader.readUUID() : reader.readString(isFlexible),
    partitions: reader.readArray(() => readPartition(reader, version), isFlexible, false),
  })
  return reader.readArray(readTopic, isFlexible, isFlexible)
}

function readPartition(reader: kafka.Reader, version: number): FetchedPartition {
  const isFlexible = version >= 12
  const partition = reader.readInt32()
  const errorCode = reader.readInt16()
  reader.skip(version >= 5 ? 24 : 16) // high watermark, last stable offset and log start offset
  const readAborted = () => ({ producerId: reader.readInt64(), firstOffset: reader.readInt64() })
  const aborted = reader.readNullableArray(readAborted, isFlexible, isFlexible) ?? []
  if (version >= 11) reader.skip(4) // preferred read replica
  const batches = reader.readNullableBytes(isFlexible) ?? Buffer.alloc(0)
  let divergence: FetchedPartition['divergence']
  for (let tagsLeft = isFlexible ? reader.readUnsignedVarInt() : 0; tagsLeft > 0; tagsLeft--) {
    const tag = reader.readUnsignedVarInt()
    const end = reader.readUnsignedVarInt() + reader.position
    if (tag === DIVERGING_EPOCH_TAG && reader.peekInt32() >= 0)
      divergence = { leaderEpoch: reader.readInt32(), offset: reader.readInt64() }
    reader.position = end
  }
  return { partition, errorCode, aborted, batches, divergence }
}
