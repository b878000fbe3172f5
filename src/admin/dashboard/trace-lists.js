// @ts-check
/** Draws traced messages: the hops of each on a timeline, and the latest outcome for each recipient. */
/** @import { TraceSpanView } from '../../schemas/admin/traces.ts' */
import { amount, clientLink, element, size, untrusted } from './dom.js'

const MESSAGES_SHOWN_MAX = 30

/** @type {Record<string, string>} */
const HOPS = { publish: 'published at', forward: 'forwarded to', receive: 'received by' }

/** The events of a hop after which the message does not go on, or not yet. @type {Record<string, string>} */
const SETBACKS = {
  dropped: 'dropped: there is no link to that node, or its queue is full',
  stored: 'stored in the outbox, because that node is offline or lagging',
  refused: 'refused: the queue is full, or the shared subscription has no member there',
  withdrawn: 'routed again, because that node is offline or unreachable',
  expired: 'not delivered: it had expired on arrival',
  duplicate: 'not delivered again: it had arrived by another route',
}

/** @type {Record<string, string>} */
const OUTCOMES = {
  sent: 'sent to ',
  acknowledged: 'acknowledged by ',
  unacknowledged: 'sent to, but not acknowledged by ',
  queued: 'queued for ',
}

/** Returns one list per message, the latest first. @param {readonly TraceSpanView[]} spans */
export function traceLists(spans) {
  const byTrace = Map.groupBy(spans, ({ traceId }) => traceId)
  return [...byTrace.values()].reverse().slice(0, MESSAGES_SHOWN_MAX).map(traceList)
}

/** @param {readonly TraceSpanView[]} spans */
function traceList(spans) {
  const hops = spans.filter(({ name }) => name !== 'deliver').sort((a, b) => a.startMs - b.startMs)
  const deliveries = spans.filter(({ name }) => name === 'deliver')
  const startMs = Math.min(...hops.map(span => span.startMs))
  const lastMs = Math.max(startMs + 1, ...hops.map(span => span.endMs))
  const share = (/** @type {number} */ ms) => `${(100 * ms) / (lastMs - startMs)}%`
  const attributes =
    (spans.find(({ name }) => name === 'publish') ?? deliveries[0] ?? spans[0])?.attributes ?? {}
  const topic = String(attributes['messaging.destination.name'] ?? '')
  // Spans are in the order of their arrival, so the map keeps each recipient's latest one.
  const latest = new Map(deliveries.map(span => [recipientKey(span), span]))
  return element(
    'ol',
    { class: 'way', 'aria-label': `A message on ${topic}`, 'data-key': spans[0]?.traceId },
    element('li', { class: 'head' }, element('strong', {}, untrusted(topic)), origin(attributes)),
    hops.map(span => {
      const { name, nodeId, attributes: own, events } = span
      const bar = element('span')
      bar.style.left = share(span.startMs - startMs)
      bar.style.width = share(span.endMs - span.startMs)
      // The Content Security Policy does not let `redraw` copy a style attribute.
      bar.dataset['content'] = bar.style.cssText
      const shownCount = new Set(deliveries.filter(one => one.parentSpanId === span.spanId).map(recipientKey))
        .size
      const isStopped = events.some(event => event.name === 'stopped')
      return element(
        'li',
        {},
        element(
          'span',
          {},
          `${isStopped ? 'stopped at' : HOPS[name]} `,
          untrusted(name === 'forward' ? String(own['grapevine.peer']) : nodeId),
        ),
        element('span', { class: 'track' }, bar),
        `${(span.endMs - span.startMs).toFixed(2)} ms`,
        events.map(event => eventNote(event, shownCount)),
      )
    }),
    [...latest.values()].map(outcomeItem),
  )
}

/** @param {TraceSpanView} delivery */
function recipientKey({ attributes }) {
  return JSON.stringify([attributes['grapevine.queue'], attributes['grapevine.recipient']])
}

/** @param {TraceSpanView['attributes']} attributes */
function origin(attributes) {
  const publisher = attributes['messaging.client.id']
  const sentTo = attributes['grapevine.published.topic']
  const bytes = attributes['messaging.message.body.size']
  const facts = [
    `QoS ${attributes['messaging.mqtt.qos'] ?? 0}`,
    ...(bytes === undefined ? [] : [size(Number(bytes))]),
  ]
  return [
    publisher === undefined
      ? ''
      : [' from ', publisher === '' ? 'the broker' : clientLink(String(publisher))],
    sentTo === undefined ? '' : [', published to ', untrusted(String(sentTo))],
    ' ',
    element('span', { class: 'faint' }, facts.join(', ')),
  ].flat()
}

/**
 * `shownCount` is the number of the hop's recipients that have an outcome. @param {TraceSpanView['events'][number]} event @param {number}
 * shownCount
 */
function eventNote({ name, attributes: { clients, names, group, detail } }, shownCount) {
  const note = (/** @type {(string | Node)[]} */ ...parts) => element('span', { class: 'receivers' }, parts)
  if (name === 'stopped') return note(`not published: ${detail}`)
  // Release 0.7.0 calls a match a delivery, whatever comes of it.
  if (name !== 'matched' && name !== 'delivered')
    return SETBACKS[name] === undefined ? '' : note(SETBACKS[name])
  if (group !== undefined)
    return note('chose ', untrusted(String(names)), ' for the group ', untrusted(String(group)))
  if (clients === 0) return element('span', { class: 'receivers faint' }, 'no subscriber on this node')
  if (names !== undefined)
    return note('matched ', untrusted(String(names)), '; this node’s version reports no outcomes')
  const hiddenCount = Number(clients) - shownCount
  return hiddenCount > 0
    ? note(`${amount(hiddenCount)} of its ${amount(Number(clients))} subscribers are not shown`)
    : ''
}

/** @param {TraceSpanView} delivery */
function outcomeItem({ nodeId, attributes }) {
  const queue = attributes['grapevine.queue']
  const recipient = String(attributes['grapevine.recipient'])
  const detail = attributes['grapevine.detail']
  const client = /^\$(share|node)\//.test(recipient) ? untrusted(recipient) : clientLink(recipient)
  return element(
    'li',
    { class: 'head' },
    OUTCOMES[String(attributes['grapevine.outcome'])] ?? 'not delivered to ',
    queue === undefined ? client : `the queue ${queue}`,
    ' on ',
    untrusted(nodeId),
    detail === undefined ? '' : `: ${detail}`,
  )
}
