import type { NodeId } from '../../core/ids.ts'
import { networkClientId } from '../../core/in-process.ts'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { ClientEvent } from '../../core/ports/operator/client-events.ts'
import { webhookEvents, type NodeEvents } from '../../core/ports/operator/node-events.ts'
import {
  receiptEvents,
  type DropReceipt,
  type Receipt,
  type ReceiptEvent,
  type ReceiptListener,
} from '../../core/ports/operator/receipts.ts'
import type { Acceptance } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'
import { topicFilterFault } from '../../core/topic.ts'
import { TopicSelection } from '../../core/topic-selection.ts'
import { clientEventView } from '../webhooks/event-views.ts'
import { describeThrown } from './describe-thrown.ts'
import type { ListenerOptions, NodeEventListener, NodeEventName, NodeEventSource } from './event-api.ts'

type AnyListener = (event: never) => unknown

interface ListenerPorts extends ClockAndLogger {
  /** The webhooks, which receive every event as well. */
  readonly webhooks: NodeEvents & ReceiptListener
}

/** Passes the node's events to the listeners of `node.on()`. Listeners run in microtasks, never inside the broker's own calls. */
export class EventListeners implements NodeEvents, ReceiptListener, NodeEventSource {
  /** Called after a listener was added or removed. */
  onChanged: () => void = () => undefined
  readonly #nodeId: NodeId
  readonly #ports: ListenerPorts
  readonly #failures: ThrottledLog
  /** The listeners of each event name, with their `topics`. A name without listeners has no entry. */
  readonly #byName = new Map<NodeEventName, Map<AnyListener, TopicSelection | undefined>>()
  /** Membership events from before `start`, buffered because the program could not have added a listener yet. */
  #early: (() => void)[] | undefined = []
  #isStarted = false

  constructor(nodeId: NodeId, ports: ListenerPorts) {
    this.#nodeId = nodeId
    this.#ports = ports
    this.#failures = new ThrottledLog(ports.clock, (error, count) => {
      ports.logger.error('a node.on() listener threw an error', {
        event: 'embedding.listener-failed',
        error,
        count,
      })
    })
  }

  /** Schedules delivery of the buffered membership events. Called just before `createNode` resolves. */
  start(): void {
    this.#isStarted = true
    this.#ports.clock.defer(() => this.#emitEarly())
  }

  #emitEarly(): void {
    const early = this.#early
    if (early === undefined || !this.#isStarted) return
    this.#early = undefined
    for (const emit of early) emit()
  }

  on<Name extends NodeEventName>(
    name: Name,
    listener: NodeEventListener<Name>,
    { topics }: ListenerOptions = {},
  ): this {
    if (!webhookEvents.includes(name))
      throw new TypeError(`there is no event ${JSON.stringify(name)}; use one of ${webhookEvents.join(', ')}`)
    if (typeof listener !== 'function') throw new TypeError('the listener must be a function')
    const selection = topics === undefined ? undefined : selectionOf(name, topics)
    this.#byName.getOrInsert(name, new Map()).set(listener, selection)
    this.onChanged()
    return this
  }

  off<Name extends NodeEventName>(name: Name, listener: NodeEventListener<Name>): this {
    const listeners = this.#byName.get(name)
    listeners?.delete(listener)
    if (listeners?.size === 0) this.#byName.delete(name)
    this.onChanged()
    return this
  }

  get wantsReceipts(): boolean {
    return this.#ports.webhooks.wantsReceipts || receiptEvents.some(event => this.#byName.has(event))
  }

  wants(event: ReceiptEvent, topic: string | null): boolean {
    if (this.#ports.webhooks.wants(event, topic)) return true
    for (const topics of this.#byName.get(event)?.values() ?? []) if (selects(topics, topic)) return true
    return false
  }

  receipt(event: ReceiptEvent, receipt: Receipt | DropReceipt): void {
    this.#ports.webhooks.receipt(event, receipt)
    this.#emit(event, receipt, receipt.topic)
  }

  record(event: ClientEvent): void {
    this.#ports.webhooks.record(event)
    const view = this.#byName.size === 0 ? undefined : clientEventView(event)
    if (view !== undefined) this.#emit(...view)
  }

  nodeChanged(event: 'node.joined' | 'node.left', member: NodeId): void {
    this.#ports.webhooks.nodeChanged(event, member)
    if (this.#early === undefined) this.#emit(event, { member })
    else this.#early.push(() => this.#emit(event, { member }))
  }

  readonly published = (publication: Publication, acceptance?: Acceptance): void => {
    this.#ports.webhooks.published?.(publication, acceptance)
    if (this.#byName.size === 0 || !this.#byName.has('message.published')) return
    const { topic, payload, qos, retain, publisher } = publication
    const clientId = networkClientId(publisher) || null
    // Copy the payload: it is shared with subscribers, and may be a view into a reused buffer.
    this.#emit('message.published', { topic, payload: Buffer.from(payload), qos, retain, clientId }, topic)
  }

  #emit(name: NodeEventName, fields: object, topic: string | null = null): void {
    const listeners = this.#byName.get(name)
    if (listeners === undefined) return
    // A program that publishes at once must not see its message before the buffered events.
    this.#emitEarly()
    const atMs = Math.floor(this.#ports.clock.wallNow())
    const event = { event: name, atMs, nodeId: this.#nodeId, ...fields }
    for (const [listener, topics] of listeners) {
      if (!selects(topics, topic)) continue
      Promise.resolve()
        .then(() => listeners.has(listener) && listener(event as never))
        .catch((error: unknown) => this.#failures.note(describeThrown(error)))
    }
  }
}

function selects(topics: TopicSelection | undefined, topic: string | null): boolean {
  return topics === undefined || topic === null || topics.has(topic)
}

function selectionOf(name: NodeEventName, topics: readonly string[]): TopicSelection {
  if (!name.startsWith('message.')) throw new TypeError(`the event ${name} has no topic to select`)
  const isFilter = (filter: unknown): boolean =>
    typeof filter === 'string' && topicFilterFault(filter, Infinity) === undefined
  if (!Array.isArray(topics) || topics.length === 0 || !topics.every(isFilter))
    throw new TypeError('topics must be a list of one or more topic filters')
  return new TopicSelection(topics)
}
