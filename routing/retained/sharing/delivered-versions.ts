import type { RetainedUsage } from '../../../core/ports/retained-sharing.ts'
import type { RetainedStamp } from '../../../core/publication.ts'
import { grown } from '../columns.ts'
import { NodeBits } from '../node-bits.ts'
import { TopicTable } from '../topic-table.ts'

export interface DeliveredVersion {
  readonly stamp: RetainedStamp
  /** Subscriptions with a higher number began later, and have not received this version. */
  readonly lastSubscription: number
  /** When the message expires or was deleted, on the node's timeline; otherwise Infinity. */
  readonly endsAtMs: number
}

/** A set that takes one bit per topic of `DeliveredVersions`, and loses a topic when that does. */
export interface TopicMarks {
  add(topic: string): void
  has(topic: string): boolean
  /** Must be called on a set that is no longer needed. */
  close(): void
}

/** The row of a topic that is only marked. */
const UNDELIVERED: DeliveredVersion = {
  stamp: { time: 0, origin: 0 },
  lastSubscription: -1,
  endsAtMs: Infinity,
}
const ROW_LENGTH = 4
/** Memory per topic, in addition to its name. */
const TOPIC_BYTES = 80
/** Tree nodes that are checked for each added topic. A topic adds at most two, so the sweep outpaces the growth. */
const SWEEP_STEPS = 4

/** The newest version of each topic that a reader's subscribers have received. */
export class DeliveredVersions {
  size = 0
  readonly #topics: TopicTable
  readonly #isNeeded: (topic: string, version: DeliveredVersion) => boolean
  #rows = new Float64Array()
  #sweptNode = 0

  /** For `secret`, see `TopicTable`. Topics that fail `isNeeded` are removed as others are added. */
  constructor(secret: number, isNeeded: (topic: string, version: DeliveredVersion) => boolean) {
    this.#topics = new TopicTable(secret)
    this.#isNeeded = isNeeded
  }

  /** Estimates the memory of the deleted topics, given the size of the index. */
  bytesBeyond({ count, byteCount }: RetainedUsage = { count: 0, byteCount: 0 }): number {
    const deletedCount = Math.max(0, this.size - count)
    const nameBytes = this.#topics.names.byteCount
    const averageNameBytes = nameBytes / Math.max(1, this.size)
    return deletedCount * TOPIC_BYTES + Math.max(nameBytes - byteCount, deletedCount * averageNameBytes)
  }

  get(topic: string): DeliveredVersion | undefined {
    const node = this.#topics.find(topic)
    const version = node === undefined ? undefined : this.#versionAt(node)
    return version?.lastSubscription === UNDELIVERED.lastSubscription ? undefined : version
  }

  set(topic: string, { stamp, lastSubscription, endsAtMs }: DeliveredVersion): void {
    if (this.#topics.find(topic) === undefined) {
      this.#sweep()
      this.size++
    }
    const start = this.#topics.add(topic) * ROW_LENGTH
    this.#rows = grown(this.#rows, start + ROW_LENGTH)
    this.#rows.set([stamp.time, stamp.origin, lastSubscription, endsAtMs], start)
  }

  newMarks(): TopicMarks {
    const topics = this.#topics
    const bits = new NodeBits()
    const listener = { onRemoved: (node: number) => bits.delete(node) }
    topics.removalListeners.add(listener)
    return {
      add: topic => {
        if (topics.find(topic) === undefined) this.set(topic, UNDELIVERED)
        bits.add(topics.add(topic))
      },
      has: topic => {
        const node = topics.find(topic)
        return node !== undefined && bits.has(node)
      },
      close: () => topics.removalListeners.delete(listener),
    }
  }

  #versionAt(node: number): DeliveredVersion {
    const at = (column: number): number => this.#rows[node * ROW_LENGTH + column] as number
    return { stamp: { time: at(0), origin: at(1) }, lastSubscription: at(2), endsAtMs: at(3) }
  }

  #sweep(): void {
    const topics = this.#topics
    for (let step = 0; step < SWEEP_STEPS; step++) {
      const node = (this.#sweptNode = (this.#sweptNode + 1) % topics.end)
      if (!topics.isUsed(node) || this.#isNeeded(topics.topicOf(node), this.#versionAt(node))) continue
      topics.remove(node)
      this.size--
    }
  }
}
