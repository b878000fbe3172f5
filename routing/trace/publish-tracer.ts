/**
 * Traces publications whose topics match a filter: starts the trace on all nodes, records this node's spans, and
 * collects all spans on the node that received the request.
 *
 * Tracing does not affect routing or acknowledgement. The number of traces, their duration, publications per node and
 * stored spans are all bounded. Invariant: `TracePoint.tracer` is set exactly while some trace is in the phase
 * `taking` on this node.
 */
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { Random } from '../../core/ports/random.ts'
import type { Acceptance, SharedTarget } from '../../core/ports/routing.ts'
import type {
  FinishedSpan,
  SpanExporter,
  TraceContext,
  TraceControl,
  TracePage,
  TraceRequest,
} from '../../core/ports/tracing.ts'
import type { Publication } from '../../core/publication.ts'
import { topicMatches } from '../../core/topic.ts'
import { traceContextOf } from '../wire/forward-codec.ts'
import { OpenSpan, type SpanStart } from './open-span.ts'
import { decodeTrace, encodeTrace, type TraceMessage } from '../wire/trace-codec.ts'
import { TracedPublication } from './traced-publication.ts'

/** How long to wait for remote spans after a trace reaches its time limit. */
const GATHERING_MS = 1000
/** How long a finished trace can still be read. */
const READABLE_MS = 60_000
const TOPIC_SHOWN_MAX = 256

export interface TracerComponents {
  readonly nodeId: NodeId
  readonly clock: Clock
  readonly random: Random
  readonly transport: Pick<PeerTransport, 'send'>
  /** The node's `TracePoint`. */
  readonly point: { tracer: PublishTracer | undefined; current: TracedPublication | undefined }
  /** Returns the cluster's members, excluding this node. */
  readonly members: () => readonly NodeId[]
  readonly exporter: SpanExporter | undefined
}

interface Trace {
  readonly name: string
  readonly filter: string
  /** The node that collects the spans; undefined if it is this node. */
  readonly collector: NodeId | undefined
  /** Number of publications that may still be sampled on this node. */
  left: number
  /** `taking` samples publications, `gathering` waits for remote spans, and `over` is final. */
  phase: 'taking' | 'gathering' | 'over'
  readonly spans: FinishedSpan[]
  dropped: number
  readonly open: Set<OpenSpan>
  timer: Timer
}

export class PublishTracer implements TraceControl {
  readonly #components: TracerComponents
  readonly #traces = new Map<string, Trace>()
  /** Spans of forwards that have not been sent yet, by span id. */
  readonly #unsent = new Map<string, OpenSpan>()
  /** By sending node: spans of received QoS ≥ 1 forwards that wait for `accepted`, in order of arrival. */
  readonly #received = new Map<NodeId, { readonly sequence: number; readonly span: OpenSpan }[]>()
  #wallOffsetMs = 0

  constructor(components: TracerComponents) {
    this.#components = components
  }

  start(request: TraceRequest): string | undefined {
    const name = this.#id(8)
    if (!this.#begin(name, request, undefined)) return undefined
    this.#send(this.#components.members(), { type: 'start', name, ...request })
    return name
  }

  read(name: string, from: number): TracePage | undefined {
    const trace = this.#traces.get(name)
    if (trace === undefined || trace.collector !== undefined) return undefined
    const spans = trace.spans.slice(from)
    return { spans, next: from + spans.length, isOver: trace.phase === 'over', dropped: trace.dropped }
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
    const { topic, publisher, qos, payload } = publication
    const traces = this.#matching(topic).filter(({ left }) => left > 0)
    if (traces.length === 0) return undefined
    for (const trace of traces) trace.left--
    const traced = this.#traced(traces, {
      name: 'publish',
      context: { traceId: this.#id(16), spanId: this.#id(8) },
      parentSpanId: undefined,
      attributes: {
        ...describe(topic, qos),
        'messaging.client.id': publisher,
        'messaging.message.body.size': payload.length,
      },
    })
    if (acceptance !== undefined) {
      const before = acceptance.afterwards
      acceptance.afterwards = () => {
        before?.()
        traced.span.event('acknowledged')
        traced.span.end()
      }
    }
    return traced
  }

  /** Starts the span of a received forward; at QoS ≥ 1, `accepted` ends it. Returns undefined if no trace matches. */
  received(
    context: TraceContext,
    from: NodeId,
    sequence: number,
    { topic, qos }: Publication,
  ): TracedPublication | undefined {
    const traces = this.#matching(topic)
    if (traces.length === 0) return undefined
    const traced = this.#traced(traces, {
      name: 'receive',
      context: { traceId: context.traceId, spanId: this.#id(8) },
      parentSpanId: context.spanId,
      attributes: { ...describe(topic, qos), 'grapevine.peer': from },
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
    } else if (trace !== undefined && trace.collector === undefined) {
      keep(trace, { ...message.span, nodeId: from })
    }
    return true
  }

  #begin(name: string, { filter, seconds, count }: TraceRequest, collector: NodeId | undefined): boolean {
    if (this.#traces.size >= limits.tracesMax) return false
    const { clock, point } = this.#components
    this.#wallOffsetMs = clock.wallNow() - clock.now()
    const trace: Trace = {
      name,
      filter,
      collector,
      left: count,
      phase: 'taking',
      spans: [],
      dropped: 0,
      open: new Set(),
      timer: clock.schedule(seconds * 1000, () => this.#onTimeUp(trace)),
    }
    this.#traces.set(name, trace)
    point.tracer = this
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
    const isTaking = [...this.#traces.values()].some(({ phase }) => phase === 'taking')
    if (isTaking) return
    this.#components.point.tracer = undefined
    this.#unsent.clear()
    this.#received.clear()
  }

  #matching(topic: string): Trace[] {
    return [...this.#traces.values()].filter(
      ({ phase, filter }) => phase === 'taking' && topicMatches(filter, topic),
    )
  }

  #traced(traces: readonly Trace[], start: Omit<SpanStart, 'nodeId'>): TracedPublication {
    const { traceId, spanId } = start.context
    const newForward = (nodeId: NodeId, target: SharedTarget | undefined): OpenSpan => {
      const context = { traceId, spanId: this.#id(8) }
      const group =
        target === undefined ? {} : { 'grapevine.group': target.group, 'grapevine.filter': target.filter }
      const attributes = { 'grapevine.peer': nodeId, ...group }
      const span = this.#open(traces, { name: 'forward', context, parentSpanId: spanId, attributes })
      this.#unsent.set(context.spanId, span)
      return span
    }
    return new TracedPublication(this.#open(traces, start), newForward)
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
  if (trace.spans.length < limits.traceSpansMax) trace.spans.push(span)
  else trace.dropped++
}

function describe(topic: string, qos: number) {
  return {
    'messaging.system': 'mqtt',
    'messaging.destination.name': topic.slice(0, TOPIC_SHOWN_MAX),
    'messaging.mqtt.qos': qos,
  }
}
