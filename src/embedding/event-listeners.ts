import type { NodeId } from '../../core/ids.ts'
import { networkClientId } from '../../core/in-process.ts'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { ClientEvent } from '../../core/ports/operator/client-events.ts'
import { webhookEvents, type NodeEvents } from '../../core/ports/operator/node-events.ts'
import type { Acceptance } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'
import { clientEventView } from '../webhooks/event-views.ts'
import { describeThrown } from './describe-thrown.ts'
import type { NodeEventListener, NodeEventName, NodeEventSource } from './event-api.ts'

type AnyListener = (event: never) => unknown

interface ListenerPorts extends ClockAndLogger {
  /** The webhooks, which receive every event as well. */
  readonly webhooks: NodeEvents
}

/** Passes the node's events to the listeners of `node.on()`. Listeners run in microtasks, never inside the broker's own calls. */
export class EventListeners implements NodeEvents, NodeEventSource {
  readonly #nodeId: NodeId
  readonly #ports: ListenerPorts
  readonly #failures: ThrottledLog
  /** The listeners of each event name. A name without listeners has no entry. */
  readonly #byName = new Map<NodeEventName, Set<AnyListener>>()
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

  on<Name extends NodeEventName>(name: Name, listener: NodeEventListener<Name>): this {
    if (!webhookEvents.includes(name))
      throw new TypeError(`there is no event ${JSON.stringify(name)}; use one of ${webhookEvents.join(', ')}`)
    if (typeof listener !== 'function') throw new TypeError('the listener must be a function')
    this.#byName.getOrInsert(name, new Set()).add(listener)
    return this
  }

  off<Name extends NodeEventName>(name: Name, listener: NodeEventListener<Name>): this {
    const listeners = this.#byName.get(name)
    listeners?.delete(listener)
    if (listeners?.size === 0) this.#byName.delete(name)
    return this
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
    this.#emit('message.published', { topic, payload: Buffer.from(payload), qos, retain, clientId })
  }

  #emit(name: NodeEventName, fields: object): void {
    const listeners = this.#byName.get(name)
    if (listeners === undefined) return
    // A program that publishes at once must not see its message before the buffered events.
    this.#emitEarly()
    const atMs = Math.floor(this.#ports.clock.wallNow())
    const event = { event: name, atMs, nodeId: this.#nodeId, ...fields }
    for (const listener of listeners) {
      Promise.resolve()
        .then(() => listeners.has(listener) && listener(event as never))
        .catch((error: unknown) => this.#failures.note(describeThrown(error)))
    }
  }
}
