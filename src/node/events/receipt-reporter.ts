/** Turns a broker's acknowledgements and discards into receipts. It observes them only while its listener wants receipts. */
import type { ClientId } from '../../../core/ids.ts'
import { isInProcessId, networkClientId } from '../../../core/in-process.ts'
import type { Discard, DiscardObserver, Discards, ReceiverKind } from '../../../core/losses/discards.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type {
  DropReceipt,
  Receipt,
  ReceiptListener,
  ReceiptSource,
} from '../../../core/ports/operator/receipts.ts'
import type { Publication } from '../../../core/publication.ts'
import { queuedOriginOf, withQueuedOrigin } from '../../../core/queued-origin.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import { queueOfPartition } from '../../../core/queues/queue-partitions.ts'
import { propertiesOf } from '../../mqtt/wire/message-properties.ts'
import { originInQueue } from '../../queues/origin-in-queue.ts'

interface ReporterPorts {
  readonly clock: Pick<Clock, 'wallNow'>
  readonly discards: Discards
  readonly listener: ReceiptListener
}

type Subscriber = Pick<Receipt, 'subscriber' | 'subscriberType'>

export const noReceipts: ReceiptListener = {
  wantsReceipts: false,
  wants: () => false,
  receipt: () => undefined,
}

const UNREAD = { topic: null, publisher: null, queuedAtMs: null }

export class ReceiptReporter implements ReceiptSource, DiscardObserver {
  isActive = false
  needsMessages = false
  /** Called after `isActive` has changed. */
  onChanged: () => void = () => undefined
  readonly #ports: ReporterPorts

  constructor(ports: ReporterPorts) {
    this.#ports = ports
    this.update()
  }

  /** Call after the listener has changed what it wants. */
  update(): void {
    const { discards, listener } = this.#ports
    this.needsMessages = listener.wants('message.dropped', null)
    if (this.isActive === listener.wantsReceipts) return
    this.isActive = listener.wantsReceipts
    if (this.isActive) discards.observers.add(this)
    else discards.observers.delete(this)
    this.onChanged()
  }

  toQueued(publication: Publication): Publication {
    if (!this.isActive) return publication
    const { clock, listener } = this.#ports
    const { topic } = publication
    const isWanted = listener.wants('message.acknowledged', topic) || listener.wants('message.dropped', topic)
    return isWanted ? withQueuedOrigin(publication, Math.floor(clock.wallNow())) : publication
  }

  acknowledged(clientId: ClientId, publication: Publication, reasonCode: number): void {
    if (!this.isActive) return
    const { listener } = this.#ports
    const event = reasonCode < 0x80 ? 'message.acknowledged' : 'message.dropped'
    if (!listener.wants(event, publication.topic) || isInProcessId(clientId)) return
    const receipt = receiptOf(subscriberOf('session', clientId), publication)
    const refusal = { count: 1, reason: 'refused', reasonCode, wasSent: true } as const
    listener.receipt(event, reasonCode < 0x80 ? receipt : { ...receipt, ...refusal })
  }

  discarded({ kind, name, reason, publication, count, wasSent }: Discard): void {
    const { listener } = this.#ports
    if (!listener.wants('message.dropped', publication?.topic ?? null) || isInProcessId(name)) return
    const subscriber = subscriberOf(kind, name)
    const message =
      publication === undefined ? { ...subscriber, ...UNREAD } : receiptOf(subscriber, publication)
    listener.receipt('message.dropped', { ...message, count, reason, wasSent } satisfies DropReceipt)
  }
}

function subscriberOf(kind: ReceiverKind, name: string): Subscriber {
  if (kind !== 'session') return { subscriber: name, subscriberType: kind }
  const partition = queueNameOf(name)
  if (partition === undefined) return { subscriber: name, subscriberType: 'client' }
  return { subscriber: queueOfPartition(partition), subscriberType: 'queue' }
}

function receiptOf({ subscriber, subscriberType }: Subscriber, publication: Publication): Receipt {
  const origin = subscriberType === 'queue' ? originInQueue(publication) : queuedOriginOf(publication)
  const receipt = {
    subscriber,
    subscriberType,
    topic: publication.topic,
    publisher: networkClientId(origin.publisher) || null,
    queuedAtMs: origin.queuedAtMs ?? null,
  }
  const correlationData = propertiesOf(publication)?.correlationData
  return correlationData === undefined ? receipt : { ...receipt, correlationData }
}
