/**
 * The TRACE frame of the "forward" channel (WIRE.md), which starts and stops traces on other nodes and returns their
 * spans.
 *
 * These frames are rare, so the body is JSON. Input is untrusted: an invalid message decodes to undefined.
 */
import { isMapping } from '../../core/json-value.ts'
import type { FinishedSpan, SpanAttributes, SpanEvent, TraceRequest } from '../../core/ports/tracing.ts'
import { limits } from '../../core/limits.ts'
import { topicFilterFault } from '../../core/topic.ts'
import { frameKind } from './forward-codec.ts'

export type TraceMessage =
  | ({ readonly type: 'start'; readonly name: string } & TraceRequest)
  | { readonly type: 'stop'; readonly name: string }
  | { readonly type: 'span'; readonly name: string; readonly span: Omit<FinishedSpan, 'nodeId'> }

const LEVELS_MAX = 65_535
const NAME = /^[0-9a-f]{16}$/
const TRACE_ID = /^[0-9a-f]{32}$/
const SPAN_NAMES: readonly unknown[] = ['publish', 'forward', 'receive']

/** Returns undefined if the message is too long for a frame. */
export function encodeTrace(message: TraceMessage): Uint8Array | undefined {
  const text = new TextEncoder().encode(JSON.stringify(message))
  if (text.length >= limits.traceFrameBytesMax) return undefined
  const frame = new Uint8Array(1 + text.length)
  frame[0] = frameKind.trace
  frame.set(text, 1)
  return frame
}

export function decodeTrace(frame: Uint8Array): TraceMessage | undefined {
  if (frame.length > limits.traceFrameBytesMax) return undefined
  let message: unknown
  try {
    message = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(frame.subarray(1)))
  } catch {
    return undefined
  }
  if (!isMapping(message)) return undefined
  const { name } = message
  if (!matches(NAME, name)) return undefined
  switch (message['type']) {
    case 'start': {
      const request = requestOf(message)
      return request && { type: 'start', name, ...request }
    }
    case 'stop':
      return { type: 'stop', name }
    case 'span': {
      const span = spanOf(message['span'])
      return span && { type: 'span', name, span }
    }
    default:
      return undefined
  }
}

function requestOf({ filter, seconds, count }: Record<string, unknown>): TraceRequest | undefined {
  if (typeof filter !== 'string' || topicFilterFault(filter, LEVELS_MAX) !== undefined) return undefined
  if (!isNumber(seconds) || !(seconds > 0 && seconds <= limits.traceSecondsMax)) return undefined
  if (!Number.isInteger(count) || !((count as number) >= 1 && (count as number) <= limits.traceCountMax))
    return undefined
  return { filter, seconds, count: count as number }
}

function spanOf(value: unknown): Omit<FinishedSpan, 'nodeId'> | undefined {
  if (!isMapping(value)) return undefined
  const { traceId, spanId, parentSpanId, name, startMs, endMs, attributes, events, isComplete } = value
  if (!matches(TRACE_ID, traceId) || !matches(NAME, spanId)) return undefined
  if (parentSpanId !== undefined && !matches(NAME, parentSpanId)) return undefined
  if (!SPAN_NAMES.includes(name) || !isNumber(startMs) || !isNumber(endMs)) return undefined
  if (!areAttributes(attributes) || typeof isComplete !== 'boolean') return undefined
  if (!Array.isArray(events) || events.length > limits.traceEventsMax || !events.every(isEvent))
    return undefined
  return {
    traceId,
    spanId,
    parentSpanId,
    name: name as FinishedSpan['name'],
    startMs,
    endMs,
    attributes,
    events: events.map(event => ({ name: event.name, atMs: event.atMs, attributes: event.attributes })),
    isComplete,
  }
}

function isEvent(value: unknown): value is SpanEvent {
  return (
    isMapping(value) &&
    typeof value['name'] === 'string' &&
    isNumber(value['atMs']) &&
    areAttributes(value['attributes'])
  )
}

function areAttributes(value: unknown): value is SpanAttributes {
  return (
    isMapping(value) &&
    Object.values(value).every(one => isNumber(one) || typeof one === 'string' || typeof one === 'boolean')
  )
}

function isNumber(value: unknown): value is number {
  return typeof value === 'number' && Number.isFinite(value)
}

function matches(pattern: RegExp, value: unknown): value is string {
  return typeof value === 'string' && pattern.test(value)
}
