import type { DeliveryOutcome, PublishStop } from '../delivery-outcome.ts'
import type { ClientId, NodeId } from '../ids.ts'
import type { Publication } from '../publication.ts'
import type { QoS } from '../qos.ts'

/** W3C Trace Context identifiers: 32 and 16 lower-case hexadecimal digits. */
export interface TraceContext {
  readonly traceId: string
  readonly spanId: string
}

export type SpanAttributes = Readonly<Record<string, string | number | boolean>>

/** An instantaneous event in a span. `atMs` is the node's wall clock in fractional ms. */
export interface SpanEvent {
  readonly name: string
  readonly atMs: number
  readonly attributes: SpanAttributes
}

/**
 * An OpenTelemetry span for a publication on one node. `publish` is on the ingress node, with a child `forward` for each forward made
 * when the publication is first routed; retries have none. A `forward` may have a child `receive` on the destination node. Each
 * outcome for a recipient is a `deliver` span without duration, below `publish` or `receive` if the trace has seen that on the same node.
 */
export interface FinishedSpan extends TraceContext {
  readonly parentSpanId: string | undefined
  readonly name: 'publish' | 'forward' | 'receive' | 'deliver'
  readonly nodeId: NodeId
  /** Like `endMs`, by the node's wall clock in fractional ms. */
  readonly startMs: number
  readonly endMs: number
  readonly attributes: SpanAttributes
  /** In chronological order. */
  readonly events: readonly SpanEvent[]
  /** False if the span was still open when the trace ended. */
  readonly isComplete: boolean
}

export interface SpanExporter {
  /** Queues a span for export, or drops it if the queue is full. Never throws or blocks. */
  export(span: FinishedSpan): void
}

export interface TraceRequest {
  /** A valid, non-shared topic filter. If absent, every topic matches, and `clientId` is set. */
  readonly filter?: string | undefined
  /** Limits the trace to the messages that this client publishes or should receive. */
  readonly clientId?: ClientId | undefined
  /** Duration of the trace; greater than 0. */
  readonly seconds: number
  /** Maximum number of publications to trace per ingress node, ≥ 1. */
  readonly count: number
}

export interface TracePage {
  readonly spans: readonly FinishedSpan[]
  /** Offset of the next page. */
  readonly next: number
  /** True once the trace has ended and the wait for other nodes' spans is over. */
  readonly isOver: boolean
  /** Number of spans dropped because there were too many. */
  readonly dropped: number
  /** The members that had no link when the trace started. */
  readonly unresponsive: readonly NodeId[]
  /** The members of an older release, which report no outcomes and take no part in the trace of a client. */
  readonly outdated: readonly NodeId[]
}

/** Traces live publications through the cluster for a limited time. */
export interface TraceControl {
  /** Starts a trace here and, best effort, on peers. Returns its name, or undefined if too many are running or still readable here. */
  start(request: TraceRequest): string | undefined
  /** Returns undefined unless the trace exists and was started on this node. */
  read(name: string, from: number): TracePage | undefined
  /** Stops the trace here and, best effort, on peers, and discards its spans. Returns false unless it exists and was started here. */
  stop(name: string): boolean
}

export type TracedMessage = Pick<Publication, 'topic' | 'qos' | 'publisher' | 'id'>

/** Learns what happens to messages before they are routed. The calls are synchronous, and must not keep a payload. */
export interface PublishObserver {
  stopped(message: Publication, stop: PublishStop): void
  /** The hook, the rules or a delay have put `result` in the place of `original`. */
  replaced(original: Publication, result: Publication): void
  /** A rule publishes `copy` in addition to `original`. */
  copied(original: Publication, copy: Publication): void
}

export interface MessageTracer extends PublishObserver {
  /** Records an outcome for one recipient, if a trace shows it. `qos` is that of the delivery. */
  delivery(recipient: ClientId, message: TracedMessage, outcome: DeliveryOutcome, qos?: QoS): void
}

export interface TraceSource {
  /** Set only while a trace runs on this node. */
  readonly tracer: MessageTracer | undefined
}
