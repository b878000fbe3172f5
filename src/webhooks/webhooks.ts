import type { BasePorts } from '../../core/ports/base-ports.ts'
import { readCaFile } from '../auth/http-caller.ts'
import type { MemberRequests } from '../../core/ports/member-requests.ts'
import type { ClientEvent } from '../../core/ports/operator/client-events.ts'
import type { NoteFile } from '../../core/ports/note-file.ts'
import type { NodeEvents, WebhookEvent } from '../../core/ports/operator/node-events.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import {
  receiptEvents,
  type DropReceipt,
  type Receipt,
  type ReceiptEvent,
  type ReceiptListener,
} from '../../core/ports/operator/receipts.ts'
import type { Acceptance } from '../../core/ports/routing.ts'
import type { WebhookBacklogs, WebhookMember } from '../../core/ports/webhooks.ts'
import type { Publication } from '../../core/publication.ts'
import { isWebhookLetterTopic } from '../../core/queues/dead-letter-queue.ts'
import { TopicSelection } from '../../core/topic-selection.ts'
import { BacklogTransfer, type Offer } from './backlog-transfer.ts'
import { DeadLetterReceiver, rejectedBacklogOf, webhookOfRejected } from './dead-letter-receiver.ts'
import { clientEventView } from './event-views.ts'
import { readLossFile } from './loss-file.ts'
import { EventEncoder, type Batch, type StoredEvent } from './stored-events.ts'
import { WebhookCaller } from './webhook-caller.ts'
import { webhookMetrics } from './webhook-metrics.ts'
import { WebhookReceiver, type Caller } from './webhook-receiver.ts'
import { WebhookTarget, type TargetPorts } from './webhook-target.ts'

export interface WebhookConfig {
  readonly name: string
  readonly url: string
  readonly events: readonly WebhookEvent[]
  readonly secret: string
  /** Topic filters for `message.published` and receipts. */
  readonly topics: readonly string[]
}

interface WebhooksOptions {
  readonly nodeId: string
  readonly cluster: string
  readonly webhooks: readonly WebhookConfig[]
  /** The PEM file of an additional trusted CA. */
  readonly caFile?: string | undefined
  /** True for a promoted replica, which sends no request, and moves all events to the members. */
  readonly isRelay?: boolean
}

export interface WebhooksPorts extends BasePorts, Pick<TargetPorts, 'journal' | 'room'> {
  readonly requests: MemberRequests
  /** See `readLossFile`. */
  readonly lossFile?: NoteFile
  /** Default: a `WebhookCaller`. */
  readonly callerOf?: ((url: string) => Caller) | undefined
}

interface Subscription extends Pick<WebhookConfig, 'events'> {
  readonly target: WebhookTarget
  readonly topics: TopicSelection
}

/** Passes the events of this member to the configured webhooks, and holds the backlogs of webhooks that only other nodes have. */
export class Webhooks implements NodeEvents, ReceiptListener, WebhookBacklogs {
  readonly wantsReceipts: boolean
  readonly published: NodeEvents['published']
  /** Carries the broker's requests between members. */
  readonly otherRequests: MemberRequests
  readonly #caFile: string | undefined
  readonly #ports: WebhooksPorts & TargetPorts
  readonly #subscriptions: readonly Subscription[]
  readonly #targets = new Map<string, WebhookTarget>()
  /** Set from `start` until `stop`. */
  #member: WebhookMember | undefined
  #hasLossFile = false

  constructor({ nodeId, cluster, webhooks, caFile, isRelay = false }: WebhooksOptions, ports: WebhooksPorts) {
    const { clock, requests, callerOf = (url: string) => new WebhookCaller(url, clock) } = ports
    const transfer = new BacklogTransfer(requests, (name, batch) => this.#adopt(name, batch))
    this.otherRequests = transfer.otherRequests
    this.#caFile = caFile
    this.#ports = {
      ...ports,
      transfer,
      encoder: new EventEncoder(nodeId, clock),
      setAside: (name, batch) => this.#setAside(name, batch),
    }
    this.#subscriptions = webhooks.map(({ name, url, secret, events, topics }) => {
      const receiver = isRelay
        ? undefined
        : new WebhookReceiver({ name, secret, cluster }, callerOf(url), ports)
      return { target: this.#addTarget(name, receiver), events, topics: new TopicSelection(topics) }
    })
    this.wantsReceipts = receiptEvents.some(event => this.wants(event, null))
    if (this.wants('message.published', null))
      this.published = (publication, acceptance) => this.#messagePublished(publication, acceptance)
  }

  /** Reads the CA file, and returns a function that puts it into effect. Rejects with AUTH_FILE_INVALID. */
  async reload(): Promise<() => void> {
    const ca = await readCaFile(this.#caFile)
    return () => {
      for (const { receiver } of this.#targets.values()) receiver?.caller?.trust(ca)
    }
  }

  async restore(): Promise<void> {
    const { journal, lossFile } = this.#ports
    for (const name of await journal.names())
      await (this.#targets.get(name) ?? this.#addTarget(name)).backlog.restore()
    const losses = lossFile && (await readLossFile(lossFile))
    for (const [name, loss] of losses ?? []) this.#targets.get(name)?.backlog.addLoss(loss)
    this.#hasLossFile = losses !== undefined
  }

  start(member: WebhookMember): void {
    const { journal, lossFile } = this.#ports
    this.#member = member
    for (const target of this.#targets.values()) target.start(member)
    // If the file stays, the next start reports its losses again.
    if (this.#hasLossFile)
      void journal.whenCommitted().then(() => lossFile?.write(undefined).catch(() => undefined))
  }

  stop(): Promise<unknown> | undefined {
    this.#member = undefined
    const stopping = [...this.#targets.values()].flatMap(target => target.stop() ?? [])
    return stopping.length === 0 ? undefined : Promise.all(stopping)
  }

  get awaited(): readonly string[] {
    return [...this.#targets.values()].filter(({ isAwaited }) => isAwaited).map(({ name }) => name)
  }

  metrics(): readonly Metric[] {
    return [...this.#targets.values()].flatMap(webhookMetrics)
  }

  refuses(topic: string): boolean {
    return this.#subscriptions.some(
      one => selects(one, 'message.published', topic) && one.target.refusesPublishers,
    )
  }

  async redrive(webhook: string, event: Uint8Array): Promise<boolean> {
    const target = this.#targets.get(webhook)
    if (this.#member === undefined || target?.receiver === undefined) return false
    return target.redrive(Buffer.from(event))
  }

  record(event: ClientEvent): void {
    if (this.#subscriptions.length === 0) return
    const view = clientEventView(event)
    if (view !== undefined) this.#offer(...view)
  }

  nodeChanged(event: 'node.joined' | 'node.left', nodeId: string): void {
    this.#offer(event, { member: nodeId })
  }

  wants(event: WebhookEvent, topic: string | null): boolean {
    return this.#subscriptions.some(subscription => selects(subscription, event, topic))
  }

  receipt(event: ReceiptEvent, receipt: Receipt | DropReceipt): void {
    this.#offer(event, receipt, receipt.topic)
  }

  #offer(event: WebhookEvent, fields: object, topic: string | null = null): void {
    let stored: StoredEvent | undefined
    for (const subscription of this.#subscriptions) {
      if (!selects(subscription, event, topic)) continue
      const { target } = subscription
      stored ??= this.#ports.encoder.event(event, fields)
      if (event === 'client.refused') target.offerRefusal(stored)
      else target.offer(stored)
    }
  }

  #messagePublished(publication: Publication, acceptance: Acceptance | undefined): void {
    let stored: StoredEvent | undefined
    for (const subscription of this.#subscriptions)
      if (selects(subscription, 'message.published', publication.topic))
        subscription.target.offer((stored ??= this.#ports.encoder.message(publication)), acceptance)
  }

  async #adopt(name: string, batch: Batch): Promise<Offer> {
    const member = this.#member
    if (member === undefined || member.isMigrating()) return 'none'
    if (batch.events.length === 0 && !this.#targets.has(name)) return 'store'
    return this.#startedTarget(name, member).adopt(batch, member)
  }

  async #setAside(webhook: string, batch: Batch): Promise<boolean> {
    const member = this.#member
    if (member === undefined) return false
    return (await this.#startedTarget(rejectedBacklogOf(webhook), member).adopt(batch, member)) !== 'none'
  }

  #startedTarget(name: string, member: WebhookMember): WebhookTarget {
    let target = this.#targets.get(name)
    if (target === undefined) {
      target = this.#addTarget(name)
      target.start(member)
    }
    return target
  }

  #addTarget(name: string, configured?: WebhookReceiver): WebhookTarget {
    const webhook = webhookOfRejected(name)
    const receiver = webhook === undefined ? configured : new DeadLetterReceiver(webhook)
    const target = new WebhookTarget(name, receiver, this.#ports)
    this.#targets.set(name, target)
    return target
  }
}

function selects({ events, topics }: Subscription, event: WebhookEvent, topic: string | null): boolean {
  if (!events.includes(event)) return false
  // The event for a webhook's dead letter could be rejected too, without end.
  return topic === null || (topics.has(topic) && !isWebhookLetterTopic(topic))
}
