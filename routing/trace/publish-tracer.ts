/**
 * Traces the publications of a topic filter or a client: starts the trace on all nodes, records this node's spans, and
 * collects all spans on the node that received the request.
 *
 * Tracing does not affect routing or acknowledgement. The number of traces, their duration, publications per node and
 * stored spans are all bounded. Invariant: `TracePoint.tracer` is set exactly while some trace is in the phase
 * `taking` on this node.
 */
import type { DeliveryOutcome, PublishStop } from '../../core/delivery-outcome.ts'
import type { ClientId, NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Discard, DiscardObserver, Discards } from '../../core/losses/discards.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { Random } from '../../core/ports/random.ts'
import type { Acceptance, LocalMatch, SharedTarget } from '../../core/ports/routing.ts'
import type {
  FinishedSpan,
  MessageTracer,
  SpanExporter,
  TraceContext,
  TraceControl,
  TracedMessage,
  TracePage,
  TraceRequest,
} from '../../core/ports/tracing.ts'
import type { Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { traceContextOf } from '../wire/forward-codec.ts'
import { OpenSpan, type SpanStart } from './open-span.ts'
import { decodeTrace, encodeTrace, type TraceMessage } from '../wire/trace-codec.ts'
import { skippedSubscribers, type SubscriptionSource } from './skipped-subscribers.ts'
import { deliveryAttributes, MESSAGE_ID, messageAttributes, publishAttributes } from './span-attributes.ts'
import { messageKeyOf, TraceSelection } from './trace-selection.ts'
import { TracedPublication } from './traced-publication.ts'

/** How long to wait for remote spans after a trace reaches its time limit. */
const GATHERING_MS = 1000
/** How long a finished trace can still be read. */
const READABLE_MS = 60_000

export interface TracerComponents {
  readonly nodeId: NodeId
  readonly clock: Clock
  readonly random: Random
  readonly transport: Pick<PeerTransport, 'send' | 'isUp' | 'capabilities'>
  /** The node's `TracePoint`. */
  readonly point: { tracer: PublishTracer | undefined; current: TracedPublication | undefined }
  /** Returns the cluster's members, excluding this node. */
  readonly members: () => readonly NodeId[]
  readonly exporter: SpanExporter | undefined
  readonly discards: Discards
}

interface Trace extends Pick<TracePage, 'unresponsive' | 'outdated'> {
  readonly name: string
  readonly selection: TraceSelection
  /** The node that collects the spans; undefined if it is this node. */
  readonly collector: NodeId | undefined
  /** `taking` samples publications, `gathering` waits for remote spans, and `over` is final. */
  phase: 'taking' | 'gathering' | 'over'
  readonly spans: FinishedSpan[]
  dropped: number
  /** On the collector: the trace id of each message with a `deliver` span, by message id. */
  readonly traceIds: Map<string, string>
  /** On other nodes: the number of spans for the collector so far. */
  sentCount: number
  readonly open: Set<OpenSpan>
  timer: Timer
}

export class PublishTracer implements TraceControl, MessageTracer, DiscardObserver {
  readonly needsMessages = true
  readonly #components: TracerComponents
  readonly #traces = new Map<string, Trace>()
  /** Spans of forwards that have not been sent yet, by span id. */
  readonly #unsent = new Map<string, OpenSpan>()
  /** By sending node: spans of received QoS ≥ 1 forwards that wait for `accepted`, in order of arrival. */
  readonly #received = new Map<NodeId, { readonly sequence: number; readonly span: OpenSpan }[]>()
  /** The messages that the hook or the rules have made, each with the one that its publisher sent. */
  readonly #originals = new WeakMap<Publication, TracedMessage>()
  #wallOffsetMs = 0

  constructor(components: TracerComponents) {
    this.#components = components
  }

  start(request: TraceRequest): string | undefined {
    const name = this.#id(8)
    if (!this.#begin(name, request, undefined)) return undefined
    // An older member would ignore the client id, and trace every client.
    const members = this.#components
      .members()
      .filter(nodeId => request.clientId === undefined || this.#isCurrent(nodeId))
    this.#send(members, { type: 'start', name, ...request })
    return name
  }

  read(name: string, from: number): TracePage | undefined {
    const trace = this.#traces.get(name)
    if (trace === undefined || trace.collector !== undefined) return undefined
    const spans = trace.spans.slice(from)
    const { phase, dropped, unresponsive, outdated } = trace
    return { spans, next: from + spans.length, isOver: phase === 'over', dropped, unresponsive, outdated }
  }

  stop(name: string): boolean {
    const trace = this.#traces.get(name)
    if (trace === undefined || trace.collector !== undefined) return false
    this.#send(this.#components.members(), { type: 'stop', name })
    this.#remove(trace)
    return true
  }

  /** Ends all traces on shutdown. */
  close(): void {
    for (const trace of [...this.#traces.values()]) this.#remove(trace)
  }

  /** Starts the span of a publication published on this node. Returns undefined if no trace samples it. */
  begin(publication: Publication, acceptance: Acceptance | undefined): TracedPublication | undefined {
    const sent = this.#originals.get(publication) ?? publication
    const traces = this.#running().filter(({ selection }) =>
      selection.takesPublished(publication.topic, sent),
    )
    if (traces.length === 0) return undefined
    const traced = this.#traced(publication, traces, {
      name: 'publish',
      context: { traceId: this.#id(16), spanId: this.#id(8) },
      parentSpanId: undefined,
      attributes: publishAttributes(publication, sent),
    })
    if (acceptance !== undefined) {
      const before = acceptance.afterwards
      acceptance.afterwards = () => {
        before?.()
        const { refusal } = acceptance
        if (refusal === undefined) traced.span.event('acknowledged')
        else traced.span.event('stopped', { reason: 'refused', detail: refusal.detail })
        traced.span.end()
      }
    }
    return traced
  }

  stopped(message: Publication, stop: PublishStop): void {
    const span = this.begin(message, undefined)?.span
    span?.event('stopped', { ...stop })
    span?.end()
  }

  replaced(original: Publication, result: Publication): void {
    const { topic, qos, publisher } = this.#originals.get(original) ?? original
    this.#originals.set(result, { topic, qos, publisher })
  }

  copied(original: Publication, copy: Publication): void {
    this.replaced(original, copy)
  }

  /** Call before a publication is given to `matches`, its ordinary subscribers on this node. */
  matched(publication: Publication, matches: readonly LocalMatch[], index: SubscriptionSource): void {
    const current = this.#currentFor(publication)
    const mayFollow = this.#running().some(({ selection }) => selection.mayFollow(publication.topic))
    if (current === undefined && !mayFollow) return
    const skipped = skippedSubscribers(publication, matches, index)
    const clients = matches.filter(({ subscriber }) => !skipped.has(subscriber)).length + skipped.size
    current?.span.event('matched', { clients })
    for (const [{ clientId }, reason] of skipped) this.delivery(clientId, publication, reason)
  }

  delivery(
    recipient: ClientId,
    message: TracedMessage,
    outcome: DeliveryOutcome,
    qos?: QoS,
    wasSent = false,
  ): void {
    const current = this.#currentFor(message)
    for (const selection of current?.selections ?? []) selection.follow(message, current!.span.context)
    // An acknowledgement alone would show a message that was sent before the trace.
    if (outcome !== 'acknowledged')
      for (const { selection } of this.#running())
        selection.followFromDelivery(message, recipient, () => this.#id(16))
    const byParent = Map.groupBy(this.#running(), ({ selection }) => selection.parentOf(message, recipient))
    for (const [parent, traces] of byParent) {
      if (parent === undefined) continue
      const context = { traceId: parent.traceId, spanId: this.#id(8) }
      const attributes = deliveryAttributes(message, recipient, outcome, qos, wasSent)
      this.#open(traces, { name: 'deliver', context, parentSpanId: parent.spanId, attributes }).end()
    }
  }

  discarded({ kind, name, publication, reason, wasSent }: Discard): void {
    // The subscribers are not known for a message that is discarded on its way to or from a node.
    const recipient = kind === 'session' || kind === 'group' ? name : `$node/${name}`
    if (publication !== undefined) this.delivery(recipient, publication, reason, undefined, wasSent)
  }

  /** Returns the publication that is being routed, unless its delivery has made a session send or drop this other message. */
  #currentFor(message: TracedMessage): TracedPublication | undefined {
    const { current } = this.#components.point
    if (current === undefined || messageKeyOf(current.publication) !== messageKeyOf(message)) return undefined
    return message.id !== undefined || message.topic === current.publication.topic ? current : undefined
  }

  /** Starts the span of a received forward; at QoS ≥ 1, `accepted` ends it. Returns undefined if no trace matches. */
  received(
    context: TraceContext,
    from: NodeId,
    sequence: number,
    publication: Publication,
  ): TracedPublication | undefined {
    const traces = this.#running().filter(({ selection }) =>
      selection.takesForward(publication.topic, context.traceId),
    )
    if (traces.length === 0) return undefined
    const traced = this.#traced(publication, traces, {
      name: 'receive',
      context: { traceId: context.traceId, spanId: this.#id(8) },
      parentSpanId: context.spanId,
      attributes: { ...messageAttributes(publication), 'grapevine.peer': from },
    })
    if (sequence > 0) {
      this.#received.getOrInsert(from, []).push({ sequence, span: traced.span })
    }
    return traced
  }

  /** Runs `action` with `traced` as the current publication. */
  during<T>(traced: TracedPublication, action: () => T): T {
    const { point } = this.#components
    point.current = traced
    try {
      return action()
    } finally {
      point.current = undefined
    }
  }

  /** Called when a traced QoS ≥ 1 frame is passed to the transport. */
  sent(frame: Uint8Array): void {
    const spanId = traceContextOf(frame)?.spanId ?? ''
    this.#unsent.get(spanId)?.event('sent')
    this.#unsent.delete(spanId)
  }

  /** Ends a peer's receive spans up to `sequence`. Called when the ACCEPT for them is sent. */
  accepted(nodeId: NodeId, sequence: number): void {
    const waiting = this.#received.get(nodeId)
    if (waiting === undefined) return
    let count = 0
    for (const { sequence: received, span } of waiting) {
      if (received > sequence) break
      span.event('accepted')
      span.end()
      count++
    }
    waiting.splice(0, count)
    if (waiting.length === 0) this.#received.delete(nodeId)
  }

  /** Handles a member's TRACE frame. Returns false if it is malformed. */
  onFrame(from: NodeId, frame: Uint8Array): boolean {
    const message = decodeTrace(frame)
    if (message === undefined) return false
    const trace = this.#traces.get(message.name)
    if (message.type === 'start') {
      if (trace === undefined) this.#begin(message.name, message, from)
    } else if (message.type === 'stop') {
      if (trace?.collector === from) this.#remove(trace)
    } else if (message.type === 'follow') {
      trace?.selection.announce(message.traceId)
    } else if (trace !== undefined && trace.collector === undefined) {
      keep(trace, { ...message.span, nodeId: from })
    }
    return true
  }

  #begin(name: string, request: TraceRequest, collector: NodeId | undefined): boolean {
    if (this.#traces.size >= limits.tracesMax) return false
    const { clock, point, transport, members, discards } = this.#components
    this.#wallOffsetMs = clock.wallNow() - clock.now()
    const trace: Trace = {
      name,
      selection: new TraceSelection(request),
      collector,
      unresponsive: members().filter(nodeId => !transport.isUp(nodeId)),
      outdated: members().filter(nodeId => transport.isUp(nodeId) && !this.#isCurrent(nodeId)),
      phase: 'taking',
      spans: [],
      dropped: 0,
      traceIds: new Map(),
      sentCount: 0,
      open: new Set(),
      timer: clock.schedule(request.seconds * 1000, () => this.#onTimeUp(trace)),
    }
    this.#traces.set(name, trace)
    point.tracer = this
    discards.observers.add(this)
    return true
  }

  #onTimeUp(trace: Trace): void {
    const { clock } = this.#components
    if (trace.collector !== undefined) {
      this.#remove(trace)
    } else if (trace.phase === 'taking') {
      trace.phase = 'gathering'
      this.#endOpen(trace)
      this.#updatePoint()
      trace.timer = clock.schedule(GATHERING_MS, () => this.#onTimeUp(trace))
    } else if (trace.phase === 'gathering') {
      trace.phase = 'over'
      trace.timer = clock.schedule(READABLE_MS, () => this.#remove(trace))
    }
  }

  #remove(trace: Trace): void {
    trace.timer.cancel()
    this.#endOpen(trace)
    this.#traces.delete(trace.name)
    this.#updatePoint()
  }

  #endOpen({ open }: Trace): void {
    for (const span of [...open]) span.end(false)
  }

  #updatePoint(): void {
    if (this.#running().length > 0) return
    this.#components.point.tracer = undefined
    this.#components.discards.observers.delete(this)
    this.#unsent.clear()
    this.#received.clear()
  }

  #running(): Trace[] {
    return [...this.#traces.values()].filter(({ phase }) => phase === 'taking')
  }

  #isCurrent(nodeId: NodeId): boolean {
    return this.#components.transport.capabilities.supports(nodeId, 'tracedOutcomes')
  }

  #traced(
    publication: Publication,
    traces: readonly Trace[],
    start: Omit<SpanStart, 'nodeId'>,
  ): TracedPublication {
    const { traceId, spanId } = start.context
    const newForward = (nodeId: NodeId, target: SharedTarget | undefined): OpenSpan => {
      for (const { name, selection } of traces) {
        if (selection.isEvidentFrom(publication.topic) || !this.#isCurrent(nodeId)) continue
        this.#send([nodeId], { type: 'follow', name, traceId })
      }
      const context = { traceId, spanId: this.#id(8) }
      const group =
        target === undefined ? {} : { 'grapevine.group': target.group, 'grapevine.filter': target.filter }
      const attributes = { 'grapevine.peer': nodeId, ...group }
      const span = this.#open(traces, { name: 'forward', context, parentSpanId: spanId, attributes })
      this.#unsent.set(context.spanId, span)
      return span
    }
    const selections = traces.map(({ selection }) => selection)
    return new TracedPublication(publication, this.#open(traces, start), selections, newForward)
  }

  #open(traces: readonly Trace[], start: Omit<SpanStart, 'nodeId'>): OpenSpan {
    const { nodeId, clock, exporter } = this.#components
    const nowMs = (): number => this.#wallOffsetMs + clock.now()
    const span = new OpenSpan({ ...start, nodeId }, nowMs, finished => {
      this.#unsent.delete(finished.spanId)
      exporter?.export(finished)
      for (const trace of traces) {
        trace.open.delete(span)
        this.#deliver(trace, finished)
      }
    })
    for (const trace of traces) trace.open.add(span)
    return span
  }

  /** Passes a finished span to the trace's collector. */
  #deliver(trace: Trace, finished: FinishedSpan): void {
    if (trace.collector === undefined) return keep(trace, finished)
    // An older collector would close the link at an unknown kind of span.
    if (finished.name === 'deliver' && !this.#isCurrent(trace.collector)) return
    // The span after the limit tells the collector that some are missing.
    if (trace.sentCount++ > limits.traceSpansMax) return
    const { nodeId: _, ...span } = finished
    this.#send([trace.collector], { type: 'span', name: trace.name, span })
  }

  /** Best effort: a frame that the transport refuses is lost. */
  #send(nodes: readonly NodeId[], message: TraceMessage): void {
    const frame = encodeTrace(message)
    if (frame === undefined) return
    for (const nodeId of nodes) this.#components.transport.send(nodeId, 'forward', frame)
  }

  #id(bytes: number): string {
    return Buffer.from(this.#components.random.bytes(bytes)).toString('hex')
  }
}

function keep(trace: Trace, span: FinishedSpan): void {
  if (trace.spans.length >= limits.traceSpansMax) {
    trace.dropped++
    return
  }
  // After a session has migrated, its new node knows a queued message only by its id.
  const id = span.attributes[MESSAGE_ID]
  const known = id === undefined ? span.traceId : trace.traceIds.getOrInsert(String(id), span.traceId)
  trace.spans.push(span.parentSpanId === undefined ? { ...span, traceId: known } : span)
}
