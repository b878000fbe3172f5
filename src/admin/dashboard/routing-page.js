// @ts-check
/** @import { ExplanationView } from '../../schemas/admin/routing.ts' */
/** @import { TracePageView, TraceSpanView, TraceStartedView } from '../../schemas/admin/traces.ts' */
/** @import { Page } from './page.js' */
import { submitted } from './actions.js'
import { param, paramInput, paramSelect, setParams } from './address.js'
import { ask } from './api.js'
import {
  amount,
  connectorLink,
  choices,
  clientLink,
  element,
  missingData,
  untrusted,
  untrustedText,
  table,
} from './dom.js'
import { LiveView } from './live-view.js'
import { NodeChoice } from './node-choice.js'
import { redraw } from './redraw.js'
import { currentRound } from './refresh.js'
import { subscriberList } from './subscriber-list.js'
import { traceLists } from './trace-lists.js'

const TRACE_SECONDS = 15

/** @param {HTMLElement} main @returns {Page} */
export function routingPage(main) {
  const choice = new NodeChoice('Published on node')
  const topic = paramInput('topic', { required: true })
  const filter = paramInput('filter', { required: true, value: '#' })
  const qos = paramSelect('qos', choices(['1', '0', '2']))
  const client = paramInput('client', {})
  const missing = element('div')
  const answer = new LiveView(explain)
  /** The explained topic after rewriting; empty while there is no explanation. */
  let routedTopic = ''
  const subscribers = subscriberList(() => routedTopic)
  const ways = element('div')
  const state = element('p', { role: 'status' })
  const follow = element('button', {}, 'Trace')
  let isOpen = true

  /** @param {AbortSignal} round */
  async function explain(round) {
    routedTopic = ''
    if (param('topic') === '') return ''
    const query = new URLSearchParams({ topic: param('topic'), qos: qos.value })
    /** @type {ExplanationView} */
    const explanation = await ask(`api/v1/explain?${query}`, { node: choice.node })
    round.throwIfAborted()
    routedTopic = explanation.routedTopic ?? explanation.topic
    return [...matchingRules(explanation), ...explained(explanation)]
  }

  async function trace() {
    void setParams({ filter: filter.value, client: client.value })
    // `#` would leave out the topics that begin with `$`, such as all those of a tenant's client.
    const selection =
      client.value === ''
        ? { filter: filter.value }
        : { clientId: client.value, ...(filter.value !== '#' && { filter: filter.value }) }
    missing.replaceChildren()
    ways.replaceChildren()
    try {
      /** @type {TraceStartedView} */
      const { name } = await ask('api/v1/traces', {
        method: 'POST',
        body: { ...selection, seconds: TRACE_SECONDS },
      })
      /** @type {TraceSpanView[]} */
      const spans = []
      for (let isOver = false; !isOver && isOpen;) {
        state.textContent = `Tracing for ${TRACE_SECONDS} s: publish something, or wait.`
        /** @type {TracePageView} */
        const page = await ask(`api/v1/traces/${name}?from=${spans.length}`)
        spans.push(...page.spans)
        isOver = page.over
        missing.replaceChildren(missingData(page, 'The trace is incomplete.'))
        if (page.spans.length > 0) redraw(ways, traceLists(spans))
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
      element('label', {}, 'QoS', qos),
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
      element('label', {}, 'From or to the client', client),
      follow,
    ),
    state,
    missing,
    ways,
  )
  return {
    async update(status) {
      choice.update(status)
      const round = currentRound()
      await answer.update()
      if (!round.aborted) subscribers.update()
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

/** @param {string} nodeId @param {ExplanationView['local']['clients'][number]} client */
function clientRow(nodeId, { clientId, filters, qos, outcome = 'sent', detail }) {
  const matched = filters.flatMap(filter => [', ', untrusted(filter)]).slice(1)
  const text = `${outcome.replace('-', ' ')}${detail === undefined ? '' : `: ${detail}`}`
  return [
    clientLink(clientId),
    untrusted(nodeId),
    element('span', {}, `${text} (QoS ${qos}, by `, matched, ')'),
  ]
}

/** @param {ExplanationView} explanation */
function explained(explanation) {
  const { nodeId, local, nodes, groups, queues = [], connectors = [], retained, waitsFor } = explanation
  const { stopped, remote = { total: 0, clients: [] } } = explanation
  if (stopped !== undefined)
    return [element('p', {}, `The message would not be published: ${stopped.detail}.`)]
  const rows = [
    ...local.clients.map(client => clientRow(nodeId, client)),
    ...remote.clients.map(client => clientRow(client.nodeId, client)),
    ...groups.list.map(({ group, filter, chosenNode, chosenClient, refusal, because }) => [
      element(
        'span',
        {},
        chosenClient === null ? 'a member of the group ' : untrusted(chosenClient),
        chosenClient === null ? untrusted(group) : '',
      ),
      chosenNode !== null ? untrusted(chosenNode) : refusal === undefined ? 'chosen at publish time' : '',
      element('span', {}, 'shared subscription to ', untrusted(filter), `: ${because}`),
    ]),
    ...queues.map(({ name, filter }) => [`queue ${name}`, '', element('span', {}, 'by ', untrusted(filter))]),
    ...connectors.map(({ name, filter }) => [
      connectorLink(name),
      '',
      element('span', {}, 'by ', untrusted(filter)),
    ]),
    ...nodes.list.map(({ nodeId: there, reasons, linkUp, throughOutbox }) => [
      'a forward to the node',
      untrusted(there),
      element(
        'span',
        {},
        reasons.map(reasonText).join('; '),
        throughOutbox ? ' (stored in the outbox)' : linkUp ? '' : ' (link down)',
      ),
    ]),
  ]
  const left = local.total + remote.total - local.clients.length - remote.clients.length
  return [
    element('h3', {}, 'Recipients'),
    missingData(explanation, 'Their clients are not listed.'),
    rows.length === 0
      ? element('p', {}, 'No client subscribes to that topic.')
      : table('Recipients', ['recipient', 'node', 'reason'], rows),
    left > 0 ? element('p', {}, `… and ${amount(left)} more clients.`) : '',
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
