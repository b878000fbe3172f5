import type { TraceSpanView } from '../../src/schemas/admin/traces.ts'
import { limits } from '../../core/limits.ts'
import { counted } from '../../core/plural.ts'
import { printableName, table } from './table.ts'

interface Step {
  readonly atMs: number
  readonly nodeId: string
  readonly what: string
}

/**
 * Renders the trace of one message: its steps on all nodes in time order, relative to the publish. The first `shownCount` spans have been
 * printed before, and are left out.
 */
export function renderTrace(spans: readonly TraceSpanView[], shownCount = 0): string {
  const steps = spans
    .slice(shownCount)
    .flatMap(stepsOf)
    .sort((a, b) => a.atMs - b.atMs)
  const root = spans.find(span => span.name === 'publish')
  const from = root?.startMs ?? Math.min(...spans.map(({ startMs }) => startMs))
  const attributes = (root ?? spans[0])?.attributes ?? {}
  const publisher = textOf(attributes['messaging.client.id'])
  const title = [
    printableName(textOf(attributes['messaging.destination.name'])),
    `QoS ${textOf(attributes['messaging.mqtt.qos'])}`,
    ...(publisher === '' ? [] : [`from ${printableName(publisher)}`]),
    new Date(from).toISOString(),
    `trace ${spans[0]?.traceId ?? ''}`,
    ...(shownCount > 0 ? ['(continued)'] : []),
  ].join('  ')
  const rows = steps.map(({ atMs, nodeId, what }) => [
    `${(atMs - from).toFixed(2).padStart(10)} ms`,
    nodeId,
    what,
  ])
  return [title, ...table(rows)].join('\n')
}

function stepsOf(span: TraceSpanView): Step[] {
  const { nodeId, attributes, events, startMs, endMs, complete } = span
  const peer = textOf(attributes['grapevine.peer'])
  const start: Step = { atMs: startMs, nodeId, what: startText(span, peer) }
  const steps = events.map(({ name, atMs, attributes: more }): Step => ({
    atMs,
    nodeId,
    what: eventText(span, peer, name, more),
  }))
  const end = complete ? [] : [{ atMs: endMs, nodeId, what: `still open when the trace ended: ${span.name}` }]
  return [start, ...steps, ...end]
}

function startText({ name, attributes }: TraceSpanView, peer: string): string {
  if (name === 'receive') return `received from ${peer}`
  if (name === 'deliver') return outcomeText(attributes)
  const sentTo = attributes['grapevine.published.topic']
  if (name === 'publish')
    return sentTo === undefined
      ? 'published'
      : `published to ${printableName(textOf(sentTo))}, which the hook, a rule or a delay changed`
  const group = attributes['grapevine.group']
  const target =
    group === undefined
      ? ''
      : `, for one member of $share/${textOf(group)}/${textOf(attributes['grapevine.filter'])}`
  return `routed to ${peer}${target}`
}

function eventText(
  { name: span }: TraceSpanView,
  peer: string,
  name: string,
  attributes: TraceSpanView['attributes'],
): string {
  const isForward = span === 'forward'
  switch (name) {
    // Release 0.7.0 calls a match a delivery, whatever comes of it.
    case 'delivered':
    case 'matched':
      return matchedText(attributes)
    case 'stopped':
      return `not published: ${textOf(attributes['detail'])}`
    case 'sent':
      return `forwarded to ${peer}`
    case 'dropped':
      return `dropped: no link to ${peer}, or its queue is full`
    case 'stored':
      return `stored in the outbox for ${peer}`
    case 'accepted':
      return isForward ? `${peer} has accepted it` : 'accepted'
    case 'acknowledged':
      return 'acknowledged to the publisher'
    case 'refused':
      return isForward
        ? `${peer} has refused it`
        : 'returned to the sender: no member of the shared subscription on this node can take it'
    case 'withdrawn':
      return `withdrawn to be routed again: ${peer} is offline or unreachable`
    case 'expired':
      return 'expired on arrival'
    case 'duplicate':
      return 'not delivered: duplicate of a message received by another route'
    default:
      return name
  }
}

function textOf(value: string | number | boolean | undefined): string {
  return value === undefined ? '' : String(value)
}

function matchedText({ clients, names, group, filter }: TraceSpanView['attributes']): string {
  if (group !== undefined)
    return `chose ${textOf(names)}, a member of $share/${textOf(group)}/${textOf(filter)}`
  if (clients === 0) return 'matched no subscriber here'
  const matched = `matched ${counted(Number(clients), 'subscriber')}`
  if (names !== undefined)
    return `${matched} (${textOf(names)}); this node’s release does not report outcomes`
  const { traceRecipientsMax } = limits
  return Number(clients) > traceRecipientsMax
    ? `${matched}; ${traceRecipientsMax} are shown, and --client shows any other`
    : matched
}

function outcomeText(attributes: TraceSpanView['attributes']): string {
  const queue = attributes['grapevine.queue']
  const recipient =
    queue === undefined
      ? printableName(textOf(attributes['grapevine.recipient']))
      : `the queue ${textOf(queue)}`
  switch (attributes['grapevine.outcome']) {
    case 'sent':
      return `sent to ${recipient} at QoS ${textOf(attributes['grapevine.qos'])}`
    case 'acknowledged':
      return `acknowledged by ${recipient}`
    case 'unacknowledged':
      return `sent to ${recipient}, not acknowledged: ${textOf(attributes['grapevine.detail'])}`
    case 'queued':
      return `queued for ${recipient}`
    default:
      return `not delivered to ${recipient}: ${textOf(attributes['grapevine.detail'])}`
  }
}
