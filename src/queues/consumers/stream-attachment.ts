/**
 * Connects a `$stream` reader to all partitions of a queue and merges their messages by enqueue time.
 *
 * Invariant, if node clocks are synchronized: the offset passed on with a message is no later than the enqueue time of any message that the
 * reader has yet to receive from the partitions in `#partitions`. A reader that resumes from that offset skips none of those messages, but
 * may see others again. The merge does not wait long for an unreachable partition; offsets stop advancing instead. They also stop while
 * `#partitions` may lack the new partitions of a resize that are already in use.
 */
import type { Timer } from '../../../core/ports/clock.ts'
import type {
  PartitionAttachment,
  QueueDeclaration,
  StreamStart,
  Delivery,
  QueueAttachment,
  MessageRef,
  QueueConsumer,
} from '../../../core/ports/queues.ts'
import type { AttachmentPorts } from './partition-connections.ts'

/** How long the merge waits for a partition that has neither sent a message nor reported that it has none. */
const PARTITION_WAIT_MS = 1000
/** Minimum number of messages prefetched from each partition, unless the reader's credit is lower. */
const PREFETCH_MIN = 16

interface Partition {
  attachment: PartitionAttachment | undefined
  /** Where to continue if the reader has to attach again. */
  start: StreamStart
  /** Messages received from the partition and not yet passed to the reader. */
  readonly buffer: (Delivery & { readonly offsetUs: number })[]
  /** A reader that resumes from this offset misses none of the messages still to come from this partition. */
  watermarkUs: number
  /** Until this time the merge expects another message from the partition. */
  awaitedUntilMs: number
  isCaughtUp: boolean
}

export class StreamAttachment implements QueueAttachment {
  readonly #consumer: QueueConsumer
  readonly #ports: AttachmentPorts
  /** The reader's state for each partition, by partition id. */
  readonly #partitions = new Map<string, Partition>()
  readonly #sinceMs: number
  readonly #openedMs: number
  /** The requested start, with `latest` or any future time resolved to the time of the subscription. */
  readonly #resolvedMs: number
  /** The offset that was passed on last. */
  #offsetUs: number
  #unacknowledgedCount = 0
  #timer: Timer | undefined

  constructor(consumer: QueueConsumer, sinceMs: number, ports: AttachmentPorts) {
    this.#consumer = consumer
    this.#ports = ports
    this.#sinceMs = sinceMs
    this.#openedMs = ports.clock.now()
    this.#resolvedMs = Math.min(sinceMs, Math.floor(ports.clock.wallNow()))
    this.#offsetUs = Math.round(this.#resolvedMs * 1000)
  }

  setPartitions(parts: readonly QueueDeclaration[]): void {
    const ids = new Set(parts.map(({ id }) => id))
    for (const [id, { attachment }] of this.#partitions) {
      if (ids.has(id)) continue
      this.#partitions.delete(id)
      attachment?.close()
    }
    const { credit } = this.#consumer
    const prefetch = Math.max(Math.ceil(credit / parts.length), Math.min(credit, PREFETCH_MIN))
    const added = parts.filter(({ id }) => !this.#partitions.has(id))
    for (const { id } of added)
      this.#partitions.set(id, {
        attachment: undefined,
        start: { sinceMs: this.#resolvedMs },
        buffer: [],
        isCaughtUp: false,
        watermarkUs: Math.round(this.#resolvedMs * 1000),
        awaitedUntilMs: this.#ports.clock.now() + PARTITION_WAIT_MS,
      })
    for (const { id, name } of added) {
      const partition = this.#partitions.get(id) as Partition
      partition.attachment = this.#ports.partitions.connect(name, this.#consumerFor(partition, prefetch))
    }
    this.#merge()
  }

  /** Frees the credit that the delivery used. The message stays in the queue. */
  settle(delivery: MessageRef): void {
    this.#unacknowledgedCount--
    const partition = this.#partitions.get(delivery.queueId)
    if (partition !== undefined) {
      this.#expectMore(partition)
      partition.attachment?.settle(delivery, 'done')
    }
    this.#merge()
  }

  /** Deletes a delivered message from its partition. */
  remove(delivery: MessageRef): void {
    this.#partitions.get(delivery.queueId)?.attachment?.remove(delivery)
  }

  close(): void {
    this.#timer?.cancel()
    for (const { attachment } of this.#partitions.values()) attachment?.close()
    this.#partitions.clear()
  }

  #consumerFor(partition: Partition, credit: number): QueueConsumer {
    const { clientId, nodeId } = this.#consumer
    // For `PARTITION_WAIT_MS`, `latest` is passed on unresolved, since only the partition knows where its messages end. A partition that
    // attaches later gets the resolved time, so that it skips nothing published since the subscription.
    const startNow = (): StreamStart =>
      'sinceMs' in partition.start && this.#ports.clock.now() - this.#openedMs < PARTITION_WAIT_MS
        ? { sinceMs: this.#sinceMs }
        : partition.start
    return {
      clientId,
      nodeId,
      credit,
      canAccept: () => true,
      get start() {
        return startNow()
      },
      deliver: delivery => {
        partition.start = { queueId: delivery.queueId, after: delivery.position }
        partition.watermarkUs = delivery.offsetUs ?? partition.watermarkUs
        partition.buffer.push({ ...delivery, offsetUs: partition.watermarkUs })
        partition.isCaughtUp = false
        this.#expectMore(partition)
        this.#merge()
        return true
      },
      caughtUp: watermarkUs => {
        partition.isCaughtUp = true
        partition.watermarkUs = watermarkUs ?? partition.watermarkUs
        this.#merge()
      },
    }
  }

  #expectMore(partition: Partition): void {
    partition.awaitedUntilMs = this.#ports.clock.now() + PARTITION_WAIT_MS
  }

  #merge(): void {
    while (this.#unacknowledgedCount < this.#consumer.credit) {
      let oldest: Partition | undefined
      let offsetUs = this.#ports.mayMissResize() ? this.#offsetUs : Infinity
      let awaitedUntilMs = -Infinity
      for (const partition of this.#partitions.values()) {
        offsetUs = Math.min(offsetUs, resumeUs(partition))
        if (partition.buffer.length > 0) {
          if (oldest === undefined || resumeUs(partition) < resumeUs(oldest)) oldest = partition
        } else if (!partition.isCaughtUp) awaitedUntilMs = Math.max(awaitedUntilMs, partition.awaitedUntilMs)
      }
      const delivery = oldest?.buffer[0]
      if (oldest === undefined || delivery === undefined) return
      const waitMs = awaitedUntilMs - this.#ports.clock.now()
      if (waitMs > 0) {
        this.#timer ??= this.#ports.clock.schedule(waitMs, () => {
          this.#timer = undefined
          this.#merge()
        })
        return
      }
      if (!this.#consumer.deliver({ ...delivery, offsetUs })) return
      this.#offsetUs = offsetUs
      this.#unacknowledgedCount++
      oldest.buffer.shift()
    }
  }
}

/** Returns an offset from which a resuming reader would miss none of the partition's undelivered messages. */
function resumeUs({ buffer, watermarkUs }: Partition): number {
  return buffer[0]?.offsetUs ?? watermarkUs
}
