/**
 * Connects consumers to partitions, on this node or another.
 *
 * A consumer's attachment looks up the partition's owner, and does so again whenever the owner changes or becomes
 * unreachable. When a link fails, the partition redelivers the unacknowledged messages sent over it: a message may be
 * processed twice but is never skipped.
 */
import type { NodeId } from '../../../core/ids.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { SessionJournal } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import type { Timeline } from '../../../core/timeline.ts'
import type {
  StreamStart,
  Delivery,
  Outcome,
  QueueFrame,
  MessageRef,
  PartitionAttachment,
  QueueConsumer,
} from '../../../core/ports/queues.ts'
import { PendingAcks } from './pending-acks.ts'
import type { QueueChannel } from './queue-channel.ts'
import type { QueueDispatcher } from '../partition/queue-dispatcher.ts'

const RETRY_MS = 1000
/** Unconfirmed acknowledgements are sent again after this time. Owners confirm once per `RETRY_MS`. */
const CONFIRMED_MS = 3000

type OpenPartition = Pick<
  QueueDispatcher,
  'attach' | 'detach' | 'creditChanged' | 'settle' | 'declined' | 'finished'
>

export interface AttachmentPorts {
  readonly partitions: PartitionConnections
  readonly clock: Pick<Clock, 'schedule' | 'now' | 'wallNow'>
  /** True while this node may have missed a resize that the other nodes have switched to. */
  readonly mayMissResize: () => boolean
}

export interface PartitionConnectionsPorts {
  readonly nodeId: NodeId
  readonly timeline: Pick<Timeline, 'now'>
  readonly clock: Clock
  readonly links: Pick<QueueChannel, 'send' | 'onFrame'>
  /** Used to tell when an acknowledgement has been committed. */
  readonly journal: Pick<SessionJournal, 'appended' | 'committed'>
  /** Resolves to the partition's owner, or to undefined if no reachable node owns it. */
  readonly find: (name: string) => Promise<NodeId | undefined>
  /** True for a partition of a deleted queue, or one that a resize has ended. */
  readonly isDeleted: (name: string) => boolean
}

export class PartitionConnections {
  readonly nodeId: NodeId
  readonly #ports: PartitionConnectionsPorts
  readonly #open = new Map<string, OpenPartition>()
  /** Attachments of local consumers, by attachment id. */
  readonly #attachments = new Map<number, Attachment>()
  /** Remote consumers, by node and attachment id. */
  readonly #remote = new Map<string, RemoteConsumer>()
  readonly #timer: Timer
  readonly #pendingAcks = new PendingAcks()
  /** Acknowledgements from remote consumers that are applied but may not be committed yet. */
  #toConfirm: (MessageRef & Readonly<{ nodeId: NodeId; queue: string; sequence: number }>)[] = []
  #lastNumber = 0

  constructor(ports: PartitionConnectionsPorts) {
    this.#ports = ports
    this.nodeId = ports.nodeId
    ports.links.onFrame((from, frame) => this.#onFrame(from, frame))
    this.#timer = ports.clock.repeat(RETRY_MS, () => {
      this.#confirm()
      this.attachAll()
      for (const queue of this.#pendingAcks.queuesSince(ports.clock.now() - CONFIRMED_MS))
        if (ports.isDeleted(queue)) this.#pendingAcks.forget(queue)
        else void this.#resendAcks(queue)
    })
  }

  connect(name: string, consumer: QueueConsumer): PartitionAttachment {
    const attachment = new Attachment(++this.#lastNumber, name, consumer)
    this.#attachments.set(attachment.attachmentId, attachment)
    void this.#attach(attachment)
    return {
      settle: (delivery, outcome, error) => this.#settle(attachment, delivery, outcome, error),
      creditChanged: () => this.#creditChanged(attachment),
      remove: delivery => this.#remove(attachment, delivery),
      close: () => {
        this.#attachments.delete(attachment.attachmentId)
        this.#detach(attachment)
      },
    }
  }

  finished(name: string, delivery: MessageRef): void {
    this.#pendingAcks.add(name, delivery, this.#ports.clock.now())
    void this.#resendAcks(name)
  }

  /** Called when a partition opens on this node, and without `partition` when it closes. */
  setOpen(name: string, partition: OpenPartition | undefined): void {
    if (partition === undefined) {
      this.#open.delete(name)
      for (const [key, consumer] of this.#remote) {
        if (consumer.queue !== name) continue
        this.#remote.delete(key)
        this.#ports.links.send(consumer.nodeId, { type: 'gone', attachmentId: consumer.attachmentId })
      }
      for (const attachment of this.#attachments.values())
        if (attachment.name === name && attachment.owner === this.nodeId) attachment.reset()
    } else {
      this.#open.set(name, partition)
    }
    this.attachAll()
  }

  /** Tries to attach every unattached local consumer to its partition's current owner. */
  attachAll(): void {
    for (const attachment of this.#attachments.values())
      if (attachment.owner === undefined) void this.#attach(attachment)
  }

  linkDown(nodeId: NodeId): void {
    for (const attachment of this.#attachments.values()) if (attachment.owner === nodeId) attachment.reset()
    for (const [key, consumer] of this.#remote) {
      if (consumer.nodeId !== nodeId) continue
      this.#remote.delete(key)
      this.#open.get(consumer.queue)?.detach(consumer)
    }
  }

  stop(): void {
    this.#timer.cancel()
    this.#attachments.clear()
  }

  async #attach(attachment: Attachment): Promise<void> {
    if (attachment.isAttaching) return
    attachment.isAttaching = true
    const { nodeId, links, find } = this.#ports
    const { attachmentId, name, consumer } = attachment
    const owner = this.#open.has(name) ? nodeId : await find(name).catch(() => undefined)
    attachment.isAttaching = false
    if (owner === undefined || attachment.owner !== undefined || !this.#attachments.has(attachmentId)) return
    if (owner === nodeId) {
      const partition = this.#open.get(name)
      if (partition === undefined) return
      // Pending acknowledgements go first, or the partition would redeliver those messages.
      this.#sendPendingAcks(name, owner)
      attachment.owner = nodeId
      partition.attach(consumer)
    } else {
      const { clientId, credit, start } = consumer
      this.#sendPendingAcks(name, owner)
      if (links.send(owner, { type: 'attach', queue: name, attachmentId, clientId, credit, start }))
        attachment.owner = owner
    }
  }

  #detach({ attachmentId, name, consumer, owner }: Attachment): void {
    if (owner === this.#ports.nodeId) this.#open.get(name)?.detach(consumer)
    else if (owner !== undefined) this.#ports.links.send(owner, { type: 'detach', attachmentId })
  }

  #creditChanged(attachment: Attachment): void {
    const { attachmentId, name, consumer, owner } = attachment
    const { nodeId, links } = this.#ports
    if (owner === nodeId) this.#open.get(name)?.creditChanged(consumer)
    const isAsked =
      owner !== undefined &&
      owner !== nodeId &&
      links.send(owner, { type: 'credit', attachmentId, credit: consumer.credit })
    if (isAsked) attachment.unconfirmedCreditCount++
    else attachment.creditConfirmed()
  }

  /**
   * Passes the outcome to the owner. Only `done` is ever resent, and not for a stream reader. After a link failure the owner redelivers a
   * consumer's other messages anyway.
   */
  #settle(
    { attachmentId, name, consumer, owner }: Attachment,
    delivery: MessageRef,
    outcome: Outcome,
    error?: string,
  ): void {
    const { nodeId, links, clock } = this.#ports
    if (owner === nodeId) this.#open.get(name)?.settle(consumer, delivery, outcome, error)
    else {
      if (outcome === 'done' && consumer.start === undefined)
        this.#pendingAcks.add(name, delivery, clock.now())
      const { queueId, position } = delivery
      const answer =
        outcome === 'too-large' ? ({ answer: 'again', isTooLarge: true } as const) : { answer: outcome }
      if (owner !== undefined)
        links.send(owner, { type: 'answer', attachmentId, queueId, position, ...answer, error })
    }
  }

  #remove({ name, owner }: Attachment, delivery: MessageRef): void {
    const { nodeId, links, clock } = this.#ports
    if (owner === nodeId) this.#open.get(name)?.finished(delivery)
    else {
      this.#pendingAcks.add(name, delivery, clock.now())
      const { queueId, position } = delivery
      if (owner !== undefined)
        links.send(owner, { type: 'finished', queue: name, queueId, positions: [position] })
    }
  }

  async #resendAcks(queue: string): Promise<void> {
    const { nodeId, find } = this.#ports
    const owner = this.#open.has(queue) ? nodeId : await find(queue).catch(() => undefined)
    if (owner !== undefined) this.#sendPendingAcks(queue, owner)
  }

  #sendPendingAcks(queue: string, owner: NodeId): void {
    for (const [queueId, positions] of this.#pendingAcks.of(queue)) {
      if (owner !== this.#ports.nodeId) {
        this.#ports.links.send(owner, { type: 'finished', queue, queueId, positions })
        continue
      }
      for (const position of positions) this.#open.get(queue)?.finished({ queueId, position })
      this.#pendingAcks.confirmed(queue, queueId, positions)
    }
  }

  /** Confirms committed acknowledgements, so that the consumers' nodes stop repeating them. */
  #confirm(): void {
    const { journal, links } = this.#ports
    const ready = this.#toConfirm.filter(({ sequence }) => sequence <= journal.committed)
    if (ready.length === 0) return
    this.#toConfirm = this.#toConfirm.filter(({ sequence }) => sequence > journal.committed)
    const groups = Map.groupBy(ready, ({ nodeId, queue, queueId }) => `${nodeId}/${queue}/${queueId}`)
    for (const same of groups.values()) {
      const [{ nodeId, queue, queueId }] = same as [(typeof same)[number]]
      links.send(nodeId, { type: 'confirmed', queue, queueId, positions: same.map(one => one.position) })
    }
  }

  #confirmLater(nodeId: NodeId, queue: string, queueId: string, positions: readonly number[]): void {
    const sequence = this.#ports.journal.appended
    for (const position of positions) this.#toConfirm.push({ nodeId, queue, queueId, position, sequence })
  }

  #onFrame(from: NodeId, frame: QueueFrame): void {
    const key = 'attachmentId' in frame ? `${from}/${frame.attachmentId}` : ''
    switch (frame.type) {
      case 'attach': {
        const partition = this.#open.get(frame.queue)
        if (partition === undefined) {
          this.#ports.links.send(from, { type: 'gone', attachmentId: frame.attachmentId })
          return
        }
        const consumer = new RemoteConsumer(from, frame, this.#ports)
        this.#remote.set(key, consumer)
        partition.attach(consumer)
        break
      }
      case 'detach': {
        const consumer = this.#remote.get(key)
        this.#remote.delete(key)
        if (consumer !== undefined) this.#open.get(consumer.queue)?.detach(consumer)
        break
      }
      case 'answer': {
        const { queueId, position, error } = frame
        const outcome = frame.isTooLarge === true ? 'too-large' : frame.answer
        const consumer = this.#remote.get(key)
        if (consumer === undefined) break
        this.#open.get(consumer.queue)?.settle(consumer, { queueId, position }, outcome, error)
        if (outcome === 'done' && consumer.start === undefined)
          this.#confirmLater(from, consumer.queue, queueId, [position])
        break
      }
      case 'finished': {
        const { queue, queueId, positions } = frame
        const partition = this.#open.get(queue)
        if (partition === undefined) break
        for (const position of positions) partition.finished({ queueId, position })
        this.#confirmLater(from, queue, queueId, positions)
        break
      }
      case 'confirmed':
        this.#pendingAcks.confirmed(frame.queue, frame.queueId, frame.positions)
        break
      case 'give':
        this.#onDelivery(from, frame)
        break
      case 'declined': {
        // The consumer may have detached already. Then every open partition is called, and each checks the queue id.
        const consumer = this.#remote.get(key)
        const partitions = consumer === undefined ? this.#open.values() : [this.#open.get(consumer.queue)]
        for (const partition of partitions) partition?.declined(consumer, frame)
        break
      }
      case 'credit': {
        const { attachmentId, credit } = frame
        const consumer = this.#remote.get(key)
        if (consumer === undefined) break
        consumer.credit = credit
        this.#open.get(consumer.queue)?.creditChanged(consumer)
        this.#ports.links.send(from, { type: 'credited', attachmentId, credit })
        break
      }
      case 'credited':
      case 'wants':
      case 'caught-up':
      case 'gone': {
        const attachment = this.#attachments.get(frame.attachmentId)
        if (attachment?.owner !== from) break
        if (frame.type === 'credited') attachment.creditConfirmed()
        else if (frame.type === 'wants') attachment.consumer.requestCredit?.(frame.isNeeded)
        else if (frame.type === 'caught-up') attachment.consumer.caughtUp?.(frame.watermarkUs)
        else attachment.reset()
        break
      }
    }
  }

  #onDelivery(from: NodeId, frame: Extract<QueueFrame, { readonly type: 'give' }>): void {
    const { links, timeline } = this.#ports
    const { attachmentId, queueId, position, isLast } = frame
    const attachment = this.#attachments.get(attachmentId)
    const delivery = {
      ...frame,
      needsTopicAck: frame.isToBeSaid,
      publication: shifted(frame.publication, timeline.now()),
    }
    if (attachment?.owner === from && attachment.consumer.deliver(delivery)) return
    if (isLast === true) links.send(from, { type: 'declined', attachmentId, queueId, position })
    else links.send(from, { type: 'answer', attachmentId, queueId, position, answer: 'again' })
  }
}

class Attachment {
  /** Never reused within an incarnation. */
  readonly attachmentId: number
  readonly name: string
  readonly consumer: QueueConsumer
  /** The node to whose partition the consumer is attached; undefined while it is unattached. */
  owner: NodeId | undefined
  isAttaching = false
  /** Number of credit changes that the owner has not confirmed. */
  unconfirmedCreditCount = 0

  constructor(attachmentId: number, name: string, consumer: QueueConsumer) {
    this.attachmentId = attachmentId
    this.name = name
    this.consumer = consumer
  }

  creditConfirmed(): void {
    this.unconfirmedCreditCount = Math.max(0, this.unconfirmedCreditCount - 1)
    if (this.unconfirmedCreditCount === 0) this.consumer.creditConfirmed?.()
  }

  reset(): void {
    this.owner = undefined
    this.unconfirmedCreditCount = 0
    this.consumer.detached?.()
    this.creditConfirmed()
  }
}

class RemoteConsumer implements QueueConsumer {
  readonly nodeId: NodeId
  readonly queue: string
  readonly attachmentId: number
  readonly clientId: string
  credit: number
  readonly start: StreamStart | undefined
  readonly #ports: Pick<PartitionConnectionsPorts, 'links' | 'timeline'>

  constructor(
    nodeId: NodeId,
    { queue, attachmentId, clientId, credit, start }: Extract<QueueFrame, { readonly type: 'attach' }>,
    ports: Pick<PartitionConnectionsPorts, 'links' | 'timeline'>,
  ) {
    this.nodeId = nodeId
    this.queue = queue
    this.attachmentId = attachmentId
    this.clientId = clientId
    this.credit = credit
    this.start = start
    this.#ports = ports
  }

  /** Only the credit limits a remote consumer. */
  canAccept(): boolean {
    return true
  }

  requestCredit(isNeeded: boolean): void {
    this.#ports.links.send(this.nodeId, { type: 'wants', attachmentId: this.attachmentId, isNeeded })
  }

  caughtUp(watermarkUs: number | undefined): void {
    this.#ports.links.send(this.nodeId, { type: 'caught-up', attachmentId: this.attachmentId, watermarkUs })
  }

  deliver({ queueId, position, attempt, offsetUs, needsTopicAck, isLast, publication }: Delivery): boolean {
    return this.#ports.links.send(this.nodeId, {
      type: 'give',
      attachmentId: this.attachmentId,
      queueId,
      position,
      attempt,
      offsetUs,
      isToBeSaid: needsTopicAck,
      isLast: isLast === true ? true : undefined,
      publication: shifted(publication, -this.#ports.timeline.now()),
    })
  }
}

/** Shifts the expiry by `ms`. Each node has its own timeline, so frames carry the expiry as the remaining time. */
function shifted(publication: Publication, ms: number): Publication {
  const { expiresAtMs } = publication
  return expiresAtMs === undefined ? publication : { ...publication, expiresAtMs: expiresAtMs + ms }
}
