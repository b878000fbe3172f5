/**
 * The TRACE frame of the "forward" channel (WIRE.md), which starts and stops traces on other nodes and returns their
 * spans.
 *
 * These frames are rare, so the body is JSON. Input is untrusted: an invalid message decodes to undefined.
 */
import { ByteWriter } from '../../core/byte-writer.ts'
import { isBoolean, isFiniteNumber, isInteger, isMapping, isString } from '../../core/json-value.ts'
import { listOf, objectOf, oneOf, optional, requiredFields, where } from '../../core/json-value.ts'
import type { FinishedSpan, SpanAttributes, TraceRequest } from '../../core/ports/tracing.ts'
import { limits } from '../../core/limits.ts'
import { topicFilterFault } from '../../core/topic.ts'
import { frameKind } from './forward-frames.ts'

export type TraceMessage =
  | ({ readonly type: 'start'; readonly name: string } & TraceRequest)
  | { readonly type: 'stop'; readonly name: string }
  | { readonly type: 'follow'; readonly name: string; readonly traceId: string }
  | { readonly type: 'span'; readonly name: string; readonly span: Omit<FinishedSpan, 'nodeId'> }

const LEVELS_MAX = 65_535

const isId = where(isString, id => /^[0-9a-f]{16}$/.test(id))
const isTraceId = where(isString, id => /^[0-9a-f]{32}$/.test(id))

const requestShape = {
  filter: optional(where(isString, filter => topicFilterFault(filter, LEVELS_MAX) === undefined)),
  clientId: optional(isString),
  seconds: where(isFiniteNumber, seconds => seconds > 0 && seconds <= limits.traceSecondsMax),
  count: where(isInteger, count => count >= 1 && count <= limits.traceCountMax),
}

const spanShape = {
  traceId: isTraceId,
  spanId: isId,
  parentSpanId: optional(isId),
  name: oneOf('publish', 'forward', 'receive', 'deliver'),
  startMs: isFiniteNumber,
  endMs: isFiniteNumber,
  attributes: areAttributes,
  events: listOf(
    objectOf({ name: isString, atMs: isFiniteNumber, attributes: areAttributes }),
    limits.traceEventsMax,
  ),
  isComplete: isBoolean,
}

/** Returns undefined if the message is too long for a frame. */
export function encodeTrace(message: TraceMessage): Uint8Array | undefined {
  const frame = new ByteWriter()
    .uint8(frameKind.trace)
    .raw(Buffer.from(JSON.stringify(message)))
    .bytes()
  return frame.length > limits.traceFrameBytesMax ? undefined : frame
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
  if (!isId(name)) return undefined
  switch (message['type']) {
    case 'start': {
      const request = requiredFields(message, requestShape)
      return request && { type: 'start', name, ...request }
    }
    case 'stop':
      return { type: 'stop', name }
    case 'follow':
      return isTraceId(message['traceId']) ? { type: 'follow', name, traceId: message['traceId'] } : undefined
    case 'span': {
      const span = requiredFields(message['span'], spanShape)
      if (span === undefined) return undefined
      const events = span.events.map(event => ({
        name: event.name,
        atMs: event.atMs,
        attributes: event.attributes,
      }))
      return { type: 'span', name, span: { ...span, events } }
    }
    default:
      return undefined
  }
}

function areAttributes(value: unknown): value is SpanAttributes {
  return (
    isMapping(value) &&
    Object.values(value).every(one => isFiniteNumber(one) || isString(one) || isBoolean(one))
  )
}
