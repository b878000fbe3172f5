import type {
  QueueDeclaration,
  QueueAttachment,
  MessageRef,
  QueueConsumer,
} from '../../../core/ports/queues.ts'
import { ConsumerAttachment } from './consumer-attachment.ts'
import { StreamAttachment } from './stream-attachment.ts'
import type { AttachmentPorts } from './partition-connections.ts'

interface QueueConnectionsPorts extends AttachmentPorts {
  /** Returns the queue's partitions; empty if the queue is not declared. */
  readonly partsOf: (name: string) => readonly QueueDeclaration[]
}

type Reader = Pick<StreamAttachment, 'settle' | 'remove' | 'close'>

/** Connects consumers and readers to all partitions of their queues, and follows resizes. */
export class QueueConnections {
  readonly nodeId: string
  readonly #ports: QueueConnectionsPorts
  readonly #attachments = new Map<ConsumerAttachment | StreamAttachment, string>()

  constructor(ports: QueueConnectionsPorts) {
    this.#ports = ports
    this.nodeId = ports.partitions.nodeId
  }

  connect(name: string, consumer: QueueConsumer): QueueAttachment {
    const { start } = consumer
    if (start !== undefined && 'sinceMs' in start) return this.read(name, consumer, start.sinceMs)
    const attachment = new ConsumerAttachment(consumer, this.#ports)
    return {
      settle: (delivery, outcome, error) => attachment.settle(delivery, outcome, error),
      close: this.#open(name, attachment),
    }
  }

  read(name: string, consumer: QueueConsumer, sinceMs: number): Reader {
    const attachment = new StreamAttachment(consumer, sinceMs, this.#ports)
    return {
      settle: delivery => attachment.settle(delivery),
      remove: delivery => attachment.remove(delivery),
      close: this.#open(name, attachment),
    }
  }

  /** Completes a message that is no longer assigned to the consumer that processed it. */
  finished(name: string, delivery: MessageRef): void {
    const part = this.#ports.partsOf(name).find(({ id }) => id === delivery.queueId)
    if (part !== undefined) this.#ports.partitions.finished(part.name, delivery)
  }

  /** Called when queues were declared, updated, resized or deleted. */
  refresh(): void {
    for (const [attachment, name] of this.#attachments) attachment.setPartitions(this.#ports.partsOf(name))
  }

  /** Connects the attachment to the queue's partitions, and returns a function that closes it. */
  #open(name: string, attachment: ConsumerAttachment | StreamAttachment): () => void {
    this.#attachments.set(attachment, name)
    attachment.setPartitions(this.#ports.partsOf(name))
    return () => {
      this.#attachments.delete(attachment)
      attachment.close()
    }
  }
}
