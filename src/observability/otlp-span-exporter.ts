/** Import this module only when a collector is configured: the OpenTelemetry packages add about 20 MB to the process. */
import { SpanKind, SpanStatusCode, TraceFlags, type HrTime, type SpanContext } from '@opentelemetry/api'
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-http'
import { resourceFromAttributes, type Resource } from '@opentelemetry/resources'
import { BatchSpanProcessor, type ReadableSpan } from '@opentelemetry/sdk-trace'
import { errorMessage } from '../../core/errors.ts'
import { redactedUrl } from '../../core/logging/redaction.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { FinishedSpan, SpanExporter } from '../../core/ports/tracing.ts'

export interface OtlpOptions {
  /** The collector's trace endpoint, such as http://127.0.0.1:4318/v1/traces. */
  readonly url: string
  readonly cluster: string
  readonly nodeId: string
  readonly version: string
}

/** Time allowed for exporting one batch of spans, including retries. */
const TIMEOUT_MS = 5000
/** Spans beyond `maxQueueSize` are dropped. */
const BATCHING = { maxQueueSize: 4096, maxExportBatchSize: 256, scheduledDelayMillis: 1000 }
const KINDS = {
  publish: SpanKind.SERVER,
  forward: SpanKind.PRODUCER,
  receive: SpanKind.CONSUMER,
  deliver: SpanKind.PRODUCER,
}

/** Exports a node's spans in batches by OTLP/HTTP (JSON). Spans that the collector does not accept in time are lost. */
export class OtlpSpanExporter implements SpanExporter {
  readonly #resource: Resource
  readonly #exporter: OTLPTraceExporter
  readonly #batches: BatchSpanProcessor

  constructor({ url, cluster, nodeId, version }: OtlpOptions, logger: Logger) {
    this.#resource = resourceFromAttributes({
      'service.name': 'grapevine',
      'service.namespace': cluster,
      'service.instance.id': nodeId,
      'service.version': version,
    })
    this.#exporter = new OTLPTraceExporter({ url, timeoutMillis: TIMEOUT_MS })
    let isFailing = false
    this.#batches = new BatchSpanProcessor({
      ...BATCHING,
      exporter: {
        export: (spans, done) =>
          this.#exporter.export(spans, result => {
            // Warn once per outage.
            if (result.error !== undefined && !isFailing) {
              logger.warn(
                'failed to export spans, which were dropped; check the collector and observability.otlpEndpoint',
                {
                  event: 'tracing.export-failed',
                  url: redactedUrl(url),
                  spans: spans.length,
                  error: describe(result.error),
                },
              )
            }
            isFailing = result.error !== undefined
            done(result)
          }),
        shutdown: () => this.#exporter.shutdown(),
      },
    })
  }

  export(span: FinishedSpan): void {
    this.#batches.onEnd(readableSpan(span, this.#resource))
  }

  /** Flushes the queue and stops. Spans that cannot be sent are dropped. */
  async close(): Promise<void> {
    // If the final flush fails, the processor rejects without shutting down its exporter, so that is done here.
    await this.#batches.shutdown().catch(() => this.#exporter.shutdown())
  }
}

/** Converts a span for the SDK's processor. The span is already finished and has its ids, so it bypasses the SDK's tracer. */
function readableSpan(span: FinishedSpan, resource: Resource): ReadableSpan {
  const { traceId, parentSpanId, name, startMs, endMs } = span
  const contextOf = (spanId: string): SpanContext => ({ traceId, spanId, traceFlags: TraceFlags.SAMPLED })
  return {
    name,
    kind: KINDS[name],
    spanContext: () => contextOf(span.spanId),
    ...(parentSpanId !== undefined && { parentSpanContext: contextOf(parentSpanId) }),
    startTime: hrTime(startMs),
    endTime: hrTime(endMs),
    duration: hrTime(endMs - startMs),
    ended: true,
    status: { code: SpanStatusCode.UNSET },
    attributes: { ...span.attributes, 'grapevine.complete': span.isComplete },
    events: span.events.map(({ atMs, ...event }) => ({ ...event, time: hrTime(atMs) })),
    links: [],
    resource,
    instrumentationScope: { name: 'grapevine' },
    droppedAttributesCount: 0,
    droppedEventsCount: 0,
    droppedLinksCount: 0,
  }
}

function hrTime(ms: number): HrTime {
  return [Math.floor(ms / 1000), Math.round((ms % 1000) * 1e6)]
}

/** Describes an export error. A numeric `code` is an HTTP status; a connection error may have a code but no message. */
function describe(error: Error & { readonly code?: unknown }): string {
  return typeof error.code === 'number' ? `HTTP ${error.code}` : errorMessage(error) || String(error.code)
}
