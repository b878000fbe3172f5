import { limits } from '../../core/limits.ts'
import type { FinishedSpan, SpanAttributes, SpanEvent, TraceContext } from '../../core/ports/tracing.ts'

export interface SpanStart extends Pick<FinishedSpan, 'name' | 'nodeId' | 'parentSpanId' | 'attributes'> {
  readonly context: TraceContext
}

/** A span in progress. Calls after `end` are ignored. */
export class OpenSpan {
  readonly context: TraceContext
  readonly #start: SpanStart
  readonly #startMs: number
  readonly #events: SpanEvent[] = []
  readonly #nowMs: () => number
  readonly #onEnd: (span: FinishedSpan) => void
  #isEnded = false

  /** `nowMs` returns wall-clock time with sub-millisecond precision. */
  constructor(start: SpanStart, nowMs: () => number, onEnd: (span: FinishedSpan) => void) {
    this.#start = start
    this.context = start.context
    this.#nowMs = nowMs
    this.#onEnd = onEnd
    this.#startMs = nowMs()
  }

  /** Events beyond `limits.traceEventsMax` are dropped. */
  event(name: string, attributes: SpanAttributes = {}): void {
    if (this.#isEnded || this.#events.length >= limits.traceEventsMax) return
    this.#events.push({ name, atMs: this.#nowMs(), attributes })
  }

  end(isComplete = true): void {
    if (this.#isEnded) return
    this.#isEnded = true
    const { name, nodeId, context, parentSpanId, attributes } = this.#start
    this.#onEnd({
      ...context,
      parentSpanId,
      name,
      nodeId,
      startMs: this.#startMs,
      endMs: this.#nowMs(),
      attributes,
      events: this.#events,
      isComplete,
    })
  }
}
