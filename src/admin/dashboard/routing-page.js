// @ts-check
/** @import { ExplanationView } from '../../schemas/admin/routing.ts' */
/** @import { TracePageView, TraceSpanView, TraceStartedView } from '../../schemas/admin/traces.ts' */
/** @import { Page } from './page.js' */
import { submitted } from './actions.js'
import { param, paramInput, setParams } from './address.js'
import { ask } from './api.js'
import { amount, connectorLink, clientLink, element, size, untrusted, untrustedText, table } from './dom.js'
import { LiveView } from './live-view.js'
import { NodeChoice } from './node-choice.js'
import { subscriberList } from './subscriber-list.js'

const TRACE_SECONDS = 15

/** @param {HTMLElement} main @returns {Page} */
export function routingPage(main) {
  const choice = new NodeChoice('Published on node')
  const topic = paramInput('topic', { required: true })
  const filter = paramInput('filter', { required: true, value: '#' })
  const answer = new LiveView(explain)
  /** The explained topic after rewriting; empty while there is no explanation. */
  let routedTopic = ''
  const subscribers = subscriberList(() => routedTopic)
  const ways = element('div')
  const state = element('p', { role: 'status' })
  const follow = element('button', {}, 'Trace')
  let isOpen = true

  async function explain() {
    routedTopic = ''
    if (param('topic') === '') return ''
    const query = new URLSearchParams({ topic: param('topic') })
    /** @type {ExplanationView} */
    const explanation = await ask(`api/v1/explain?${query}`, { node: choice.node })
    routedTopic = explanation.routedTopic ?? explanation.topic
    return [...matchingRules(explanation), ...explained(explanation)]
  }

  async function trace() {
    void setParams({ filter: filter.value })
    ways.replaceChildren()
    try {
      /** @type {TraceStartedView} */
      const { name } = await ask('api/v1/traces', {
        method: 'POST',
        body: { filter: filter.value, seconds: TRACE_SECONDS },
      })
      /** @type {TraceSpanView[]} */
      const spans = []
      for (let isOver = false; !isOver && isOpen;) {
        state.textContent = `Tracing for ${TRACE_SECONDS} s: publish something, or wait.`
        /** @type {TracePageView} */
        const page = await ask(`api/v1/traces/${name}?from=${spans.length}`)
        spans.push(...page.spans)
        isOver = page.over
        if (page.spans.length > 0) ways.replaceChildren(...traceLists(spans))
        await new Promise(resolve => setTimeout(resolve, 500))
      }
      state.textContent = spans.length === 0 ? 'No matching message was published.' : ''
    } catch (error) {
      state.textContent = ways.hasChildNodes() ? 'The trace was interrupted.' : ''
      throw error
    }
  }

  main.append(
    element('h2', {}, 'Explain routing'),
    element(
      'form',
      { class: 'line', onsubmit: submitted(() => void setParams({ topic: topic.value, page: '' })) },
      element('label', { class: 'grow' }, 'Topic', topic),
      choice.label,
      element('button', {}, 'Explain'),
    ),
    answer.place,
    subscribers.place,
    element('h2', {}, 'Trace live messages'),
    element(
      'form',
      { class: 'line', onsubmit: submitted(trace) },
      element('label', { class: 'grow' }, 'Topic or filter', filter),
      follow,
    ),
    state,
    ways,
  )
  return {
    async update(status) {
      choice.update(status)
      await answer.update()
      subscribers.update()
    },
    close: () => {
      isOpen = false
    },
  }
}

/** @param {ExplanationView} explanation */
function matchingRules({ topic, routedTopic = topic, hook, rules = [] }) {
  const rows = rules.map(({ name, action, where }) => [
    element('a', { href: `#/rules?${new URLSearchParams({ id: name })}` }, untrusted(name)),
    action,
    where === undefined ? 'always' : element('span', { class: 'value' }, untrustedText(where)),
  ])
  return [
    hook === true
      ? element('p', {}, 'The onPublish hook runs first, and may change or stop the message.')
      : '',
    ...(rows.length === 0
      ? []
      : [
          element('h3', {}, 'Matching rules'),
          element('p', {}, 'These rules run in order, and may change or stop the message.'),
          table('Matching rules', ['rule', 'action', 'condition'], rows),
        ]),
    routedTopic === topic ? '' : element('p', {}, 'The topic is rewritten to ', untrusted(routedTopic), '.'),
  ]
}

/** @param {ExplanationView} explanation */
function explained({ nodeId, local, nodes, groups, queues = [], connectors = [], retained, waitsFor }) {
  const rows = [
    ...local.clients.map(({ clientId, filters, qos, skipped, denied }) => [
      untrusted(clientId),
      untrusted(nodeId),
      denied || skipped
        ? element(
            'span',
            {},
            denied ? 'not delivered: denied by the ACL' : 'not delivered: its own message (No Local)',
          )
        : element(
            'span',
            {},
            `QoS ${qos}, by `,
            filters.flatMap(filter => [', ', untrusted(filter)]).slice(1),
          ),
    ]),
    ...groups.list.map(({ group, filter, chosenNode, chosenClient, because }) => [
      element(
        'span',
        {},
        chosenClient === null ? 'a member of the group ' : untrusted(chosenClient),
        chosenClient === null ? untrusted(group) : '',
      ),
      chosenNode === null ? 'chosen at publish time' : untrusted(chosenNode),
      element('span', {}, 'shared subscription to ', untrusted(filter), `: ${because}`),
    ]),
    ...queues.map(({ name, filter }) => [`queue ${name}`, '', element('span', {}, 'by ', untrusted(filter))]),
    ...connectors.map(({ name, filter }) => [
      connectorLink(name),
      '',
      element('span', {}, 'by ', untrusted(filter)),
    ]),
    ...nodes.list.map(({ nodeId: there, reasons, linkUp, throughOutbox }) => [
      'clients of that node',
      untrusted(there),
      element(
        'span',
        {},
        reasons.map(reasonText).join('; '),
        throughOutbox ? ' (stored in the outbox)' : linkUp ? '' : ' (link down)',
      ),
    ]),
  ]
  const left = local.total - local.clients.length
  return [
    element('h3', {}, 'Recipients'),
    rows.length === 0
      ? element('p', {}, 'No client subscribes to that topic.')
      : table('Recipients', ['recipient', 'node', 'reason'], rows),
    left > 0 ? element('p', {}, `… and ${amount(left)} more clients at ${nodeId}.`) : '',
    retained === null
      ? ''
      : element('p', {}, `The topic has a retained message of ${amount(retained.bytes)} bytes.`),
    ...(waitsFor.length === 0
      ? []
      : [
          element('p', {}, 'Before the message is acknowledged, the publisher waits for:'),
          element(
            'ul',
            {},
            waitsFor.map(wait => element('li', {}, untrustedText(wait))),
          ),
        ]),
  ]
}

/** @param {ExplanationView['nodes']['list'][number]['reasons'][number]} reason */
function reasonText(reason) {
  switch (reason.kind) {
    case 'pattern':
      return `a client subscribes to ${reason.filter}`
    case 'exact':
      return 'a client subscribes to the topic'
    case 'group':
      return `members of the group ${reason.group}`
    case 'unknown':
      return 'its subscriptions are not known, so it receives every message'
    case 'cut':
      return 'too many wildcard filters to check'
  }
}

/** @param {readonly TraceSpanView[]} spans */
function traceLists(spans) {
  const byTrace = Map.groupBy(spans, ({ traceId }) => traceId)
  return [...byTrace.values()].reverse().slice(0, 30).map(traceList)
}

/** Renders one message's spans on a common timeline. @param {readonly TraceSpanView[]} spans */
function traceList(spans) {
  const startMs = Math.min(...spans.map(span => span.startMs))
  const lastMs = Math.max(startMs + 1, ...spans.map(span => span.endMs))
  const share = (/** @type {number} */ ms) => (100 * ms) / (lastMs - startMs)
  const what = { publish: 'published at', forward: 'forwarded to', receive: 'received by' }
  const publish = spans.find(({ name }) => name === 'publish')
  const topics = spans.map(({ attributes }) => attributes['messaging.destination.name'])
  const topic = topics.find(name => name !== undefined) ?? ''
  return element(
    'ol',
    { class: 'way', 'aria-label': `A message on ${topic}` },
    element(
      'li',
      { class: 'head' },
      element('strong', {}, untrusted(String(topic))),
      publish === undefined ? '' : origin(publish),
    ),
    [...spans]
      .sort((a, b) => a.startMs - b.startMs)
      .map(({ name, nodeId, attributes, events, startMs: fromMs, endMs }) => {
        const bar = element('span')
        bar.style.left = `${share(fromMs - startMs)}%`
        bar.style.width = `${share(endMs - fromMs)}%`
        return element(
          'li',
          {},
          element(
            'span',
            {},
            `${what[name]} `,
            untrusted(name === 'forward' ? String(attributes['grapevine.peer']) : nodeId),
          ),
          element('span', { class: 'track' }, bar),
          `${(endMs - startMs).toFixed(2)} ms`,
          events.filter(event => event.name === 'delivered').map(receivers),
        )
      }),
  )
}

/** @param {TraceSpanView} publish */
function origin({ attributes }) {
  const publisher = String(attributes['messaging.client.id'] ?? '')
  const bytes = size(Number(attributes['messaging.message.body.size']))
  return [
    ' from ',
    publisher === '' ? 'the broker' : clientLink(publisher),
    ' ',
    element('span', { class: 'faint' }, `QoS ${attributes['messaging.mqtt.qos'] ?? 0}, ${bytes}`),
  ]
}

/**
 * Renders the subscribers on one node that a traced message was routed to; only the first few are named.
 *
 * @param {TraceSpanView['events'][number]} delivery
 */
function receivers({ attributes: { clients, names = '', group } }) {
  if (clients === 0) return element('span', { class: 'receivers faint' }, 'no subscriber on this node')
  const more = Number(clients) - String(names).split(', ').length
  return element(
    'span',
    { class: 'receivers' },
    'delivered to ',
    untrusted(String(names)),
    more > 0 ? ` and ${amount(more)} more` : '',
    group === undefined ? '' : [', for the group ', untrusted(String(group))],
  )
}
