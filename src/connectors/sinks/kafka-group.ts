/** A source's membership of its consumer group: the partitions that it is assigned, and their committed offsets. */
import * as kafka from '@platformatic/kafka'
import type * as kafkaApis from '@platformatic/kafka/apis'
import type { DriverContext } from '../../../core/ports/connectors.ts'
import type { Position } from './kafka-fetch.ts'
import type { KafkaSourceDefinition } from './sink-schemas.ts'

/** Matches a real topic id. Kafka before 2.8 has none, and the library then reports the name or zeros. */
const TOPIC_ID = /^(?![0-]+$)[\da-f-]{36}$/

/**
 * The id of each topic that the source has read, or undefined for a topic that it has only found missing. It outlives a connection.
 * Kafka deletes a group's offsets with the topic, and `start: latest` must not skip the first records of the topic's successor.
 */
export type KnownTopics = Map<string, string | undefined>

type Subscription = Pick<KafkaSourceDefinition, 'topics' | 'start'>
type GroupContext = Pick<DriverContext, 'logger' | 'startedTopics'>
type Commit = kafkaApis.offsetFetchV9.OffsetFetchResponsePartition

export class KafkaGroup {
  /** The assigned partitions. `assign` replaces the set and its elements. */
  positions = new Set<Position>()
  readonly #consumer: kafka.Consumer
  readonly #subscription: Subscription
  readonly #known: KnownTopics
  readonly #context: GroupContext
  /** The topics' ids and partition counts when this member last asked to join. */
  #layout: string | undefined
  /** The group's generation to which `positions` belongs. */
  #generation: number | undefined
  /**
   * Precedes the topic's id in a commit's metadata. The id exposes a late commit that has reached a new topic of the same name. The prefix
   * names the Kafka cluster, so that offsets that were copied to a mirror stay valid.
   */
  #commitPrefix = ''
  readonly #committed = new WeakMap<Position, bigint>()

  constructor(
    consumer: kafka.Consumer,
    subscription: Subscription,
    known: KnownTopics,
    context: GroupContext,
  ) {
    this.#consumer = consumer
    this.#subscription = subscription
    this.#known = known
    this.#context = context
    consumer.topics.trackAll(...subscription.topics)
  }

  /** False from the start of a rebalance until `assign` has loaded its result. */
  get isAssigned(): boolean {
    return this.#consumer.isActive() && this.#consumer.generationId === this.#generation
  }

  /** Returns the current metadata. Joins the group, and does so again if a topic has changed, which Kafka leaves to the members. */
  async refresh(): Promise<kafka.ClusterMetadata> {
    const metadata = await this.#readMetadata()
    const layout = Array.from(
      metadata.topics.values(),
      ({ id, partitionsCount }) => `${id}:${partitionsCount}`,
    ).join()
    if (layout !== this.#layout) await this.#join(metadata, layout)
    this.#context.startedTopics?.set(
      Array.from(metadata.topics.keys(), topic => this.#startKeyOf(metadata, topic)),
    )
    return metadata
  }

  async #join(metadata: kafka.ClusterMetadata, layout: string): Promise<void> {
    const started = this.#context.startedTopics?.get() ?? []
    this.#generation = undefined
    await this.#consumer.joinGroup({})
    this.#layout = layout
    this.#commitPrefix = `grapevine:${metadata.id}:`
    for (const [topic, { id, partitions }] of metadata.topics) {
      if (!this.#known.has(topic) && this.#subscription.start === 'latest')
        await this.#commitStart(
          topic,
          [...partitions.keys()],
          started.includes(this.#startKeyOf(metadata, topic)),
        )
      if ((this.#known.get(topic) ?? id) !== id)
        this.#context.logger.warn(
          'a Kafka topic was deleted with any unread records; reading the new topic of that name from its start',
          { event: 'kafka.topic-recreated', topic },
        )
      this.#known.set(topic, id)
    }
  }

  #startKeyOf({ id }: kafka.ClusterMetadata, topic: string): string {
    return `${id}/${this.#consumer.groupId}/${topic}`
  }

  /** Loads the positions of the assigned partitions. Call after `refresh`, while no rebalance is in progress. */
  async assign(): Promise<void> {
    const { generationId, assignments } = this.#consumer
    const previous = new Map(Array.from(this.positions, position => [keyOf(position), position]))
    const positions = new Set<Position>()
    for (const { topic, partitions } of assignments ?? []) {
      // While the definition is being changed, the group's leader may assign a topic of the other version.
      if (!this.#subscription.topics.includes(topic) || partitions.length === 0) continue
      for (const committed of await this.#readPositions(topic, partitions)) {
        // The rebalance may have prevented this member's last commit.
        const own = previous.get(keyOf(committed))
        positions.add(own !== undefined && own.offset > committed.offset ? { ...own } : committed)
      }
    }
    this.positions = positions
    this.#generation = generationId
  }

  /** Commits the positions that have changed. Kafka refuses that after a rebalance, when another member may have the partitions. */
  async commit(): Promise<void> {
    const generation = this.#generation
    const changed = [...this.positions].filter(position => this.#committed.get(position) !== position.offset)
    if (changed.length === 0 || generation === undefined) return
    const topics = Array.from(
      Map.groupBy(changed, ({ topic }) => topic),
      ([name, positions]) => ({
        name,
        partitions: positions.map(({ partition, offset, leaderEpoch, topicId }) => ({
          partitionIndex: partition,
          committedOffset: offset,
          committedLeaderEpoch: leaderEpoch,
          committedMetadata: TOPIC_ID.test(topicId) ? this.#commitPrefix + topicId : null,
        })),
      }),
    )
    const { groupId, memberId } = this.#consumer
    const api = (await apiOf(this.#consumer, 'OffsetCommit')) as typeof kafkaApis.offsetCommitV9.api
    try {
      await api.async(await this.#coordinator(), groupId, generation, memberId ?? '', null, topics)
      for (const position of changed) this.#committed.set(position, position.offset)
    } catch (error) {
      if (kafka.findErrorBy(error as Error, 'needsRejoin', true) === null) throw error
      this.#generation = undefined // the next heartbeat rejoins
    }
  }

  /** Returns the offset of the oldest record that Kafka still has, by partition. */
  async oldestOffsets(topic: string): Promise<bigint[]> {
    const timestamp = kafka.ListOffsetTimestamps.EARLIEST
    return (await this.#consumer.listOffsets({ topics: [topic], timestamp })).get(topic) ?? []
  }

  async #readMetadata(): Promise<kafka.ClusterMetadata> {
    const { topics } = this.#subscription
    try {
      return await this.#consumer.metadata({ topics: topics.toSorted(), forceUpdate: true })
    } catch (error) {
      const missing = topics.find(topic => (error as Error).message === `Unknown topic ${topic}.`)
      if (missing !== undefined && !this.#known.has(missing)) this.#known.set(missing, undefined)
      throw error
    }
  }

  /**
   * Commits the end of a topic that the group has never read. Otherwise every reconnect before the first commit would skip records. If the
   * source has read the topic before, its offsets have expired, and any record may be unread.
   */
  async #commitStart(topic: string, partitions: number[], wasStarted: boolean): Promise<void> {
    const { logger } = this.#context
    const ends = (await this.#consumer.listOffsets({ topics: [topic] })).get(topic) ?? []
    if ((await this.#readCommits(topic, partitions)).some(({ committedOffset }) => committedOffset >= 0n))
      return
    const oldest = await this.oldestOffsets(topic)
    const count = ends.reduce((sum, end, partition) => sum + Number(end - (oldest[partition] ?? 0n)), 0)
    if (wasStarted)
      logger.warn(
        'the offsets of a Kafka source have expired or were deleted; reading from the oldest record, which may repeat records',
        { event: 'kafka.offsets-expired', topic, count },
      )
    else if (count > 0)
      logger.warn(
        'skipping the existing records of a Kafka topic, because the group has no offsets for it and start is latest',
        { event: 'kafka.started-at-latest', topic, count },
      )
    await this.#consumer.commit({
      offsets: (wasStarted ? oldest : ends).map((offset, partition) => ({
        topic,
        partition,
        offset,
        leaderEpoch: -1,
      })),
    })
  }

  async #readPositions(topic: string, partitions: number[]): Promise<Position[]> {
    const topicId = this.#known.get(topic) ?? ''
    const commits = await this.#readCommits(topic, partitions)
    // With `latest`, a partition without an offset is newer than the source, so all its records are due.
    const starts = this.#subscription.start === 'earliest' ? await this.oldestOffsets(topic) : []
    return commits.map(({ partitionIndex: partition, committedOffset, committedLeaderEpoch, metadata }) => {
      const isOfDeletedTopic =
        metadata?.startsWith(this.#commitPrefix) === true && metadata !== this.#commitPrefix + topicId
      return committedOffset < 0n || isOfDeletedTopic
        ? { topic, topicId, partition, offset: starts[partition] ?? 0n, leaderEpoch: -1 }
        : { topic, topicId, partition, offset: committedOffset, leaderEpoch: committedLeaderEpoch }
    })
  }

  /** The library's `listCommittedOffsets` omits the leader epoch and the metadata. */
  async #readCommits(name: string, partitionIndexes: number[]): Promise<Commit[]> {
    const api = (await apiOf(this.#consumer, 'OffsetFetch')) as typeof kafkaApis.offsetFetchV9.api
    const group = {
      groupId: this.#consumer.groupId,
      memberId: null,
      memberEpoch: -1,
      topics: [{ name, partitionIndexes }],
    }
    const response = await api.async(await this.#coordinator(), [group], false)
    // Versions before 8 have no list of groups.
    const { topics } = response.groups[0] ?? (response as kafkaApis.offsetFetchV7.OffsetFetchResponse)
    return topics.flatMap(({ partitions }) => partitions)
  }

  async #coordinator(): Promise<kafka.Connection> {
    const id = await this.#consumer.findGroupCoordinator()
    const connection = (await this.#consumer.connectToBrokers([id])).get(id)
    if (connection === undefined) throw new kafka.ProtocolError('COORDINATOR_NOT_AVAILABLE')
    return connection
  }
}

/** Returns the highest version of an API that both Kafka and the library support. */
export function apiOf(consumer: kafka.Consumer, name: string): Promise<{ readonly version: number }> {
  return new Promise((resolve, reject) =>
    consumer[kafka.kGetApi](name, (error, api) => (error ? reject(error) : resolve(api!))),
  )
}

function keyOf({ topic, topicId, partition }: Position): string {
  return `${topic}:${topicId}:${partition}`
}
