// @ts-check
/** @import { LocalSessionView, SessionPageView } from '../../schemas/admin/sessions.ts' */
/** @import { Page } from './page.js' */
import { ask } from './api.js'
import {
  amount,
  button,
  clientHash,
  clientLink,
  element,
  missingData,
  submitted,
  table,
  untrusted,
} from './dom.js'
import { NodeChoice } from './node-choice.js'

const PAGE_SESSIONS = 50

/** Lists the sessions of one node or all nodes, a page at a time. @param {HTMLElement} main @returns {Page} */
export function clientsPage(main) {
  const choice = new NodeChoice('Node', 'All nodes')
  const prefix = element('input', { type: 'search', autocomplete: 'off' })
  const user = element('input', { type: 'search', autocomplete: 'off' })
  const address = element('input', { type: 'search', autocomplete: 'off', placeholder: '10.0.0.0/8' })
  const list = element('div', { 'aria-live': 'polite' })
  /** Identifies the current page, so that late responses for earlier ones are ignored. */
  let pageNumber = 0

  async function search() {
    const limit = String(Math.ceil(PAGE_SESSIONS / choice.nodes.length))
    const query = {
      prefix: prefix.value,
      limit,
      ...(user.value !== '' && { user: user.value }),
      ...(address.value !== '' && { address: address.value.trim() }),
    }
    // `showPage` would take the refusal of an invalid filter for an older version.
    if ('address' in query || 'user' in query) await ask(`api/v1/sessions?${new URLSearchParams(query)}`)
    await showPage(new Map(choice.nodes.map(node => [node, query])), new Set(), [])
  }

  /**
   * Draws the page again as each node responds, so that a slow node does not hold up the others.
   *
   * @param {Map<string, Record<string, string>>} queries By node.
   * @param {Set<string>} silent Nodes and workers that have failed during this listing.
   * @param {string[]} outdated Nodes whose version lacks a filter of the query.
   */
  async function showPage(queries, silent, outdated) {
    const number = ++pageNumber
    const pending = new Set(queries.keys())
    /** @type {(LocalSessionView & { node: string })[]} */
    const sessions = []
    /** @type {typeof queries} */
    const nextQueries = new Map()
    const draw = () => {
      const isDone = pending.size === 0
      const next = button('Next page', () => void showPage(nextQueries, silent, outdated))
      list.replaceChildren(
        missingData({ silent: [...silent], outdated }, 'The list is incomplete.'),
        sessions.length > 0 ? sessionTable(sessions) : isDone ? element('p', {}, 'No sessions found.') : '',
        isDone ? '' : element('p', { class: 'faint' }, `Waiting for ${[...pending].join(', ')}…`),
        isDone && nextQueries.size > 0 ? element('p', {}, next) : '',
      )
    }
    await Promise.all(
      Array.from(queries, async ([node, query]) => {
        const page = await fetchPage(node, query).catch((/** @type {unknown} */ error) => {
          const isOutdated =
            error instanceof Error && error.cause === 400 && ('address' in query || 'user' in query)
          if (isOutdated) outdated.push(node)
          return { sessions: [], next: null, silent: isOutdated ? [] : [node] }
        })
        sessions.push(...page.sessions.map(session => ({ ...session, node })))
        for (const name of page.silent ?? []) silent.add(name)
        if (page.next !== null) nextQueries.set(node, { next: page.next })
        pending.delete(node)
        if (number === pageNumber) draw()
      }),
    )
  }

  const find = () => {
    if (prefix.value === '') prefix.focus()
    else location.hash = clientHash(prefix.value)
  }
  choice.select.addEventListener('change', () => void search())
  main.append(
    element(
      'form',
      { class: 'line', onsubmit: submitted(search) },
      element('label', { class: 'grow' }, 'Client id or prefix', prefix),
      element('label', {}, 'User', user),
      element('label', {}, 'IP address or network', address),
      choice.label,
      element('button', {}, 'Search'),
      button('Open client', find),
    ),
    list,
  )
  return {
    async update(status) {
      choice.update(status)
      if (pageNumber === 0) await search()
    },
  }
}

/**
 * Fetches the next non-empty page, or the last one. A page can be empty because a node limits the sessions it scans.
 *
 * @param {string} node
 * @param {Record<string, string>} query
 * @returns {Promise<SessionPageView>}
 */
async function fetchPage(node, query) {
  /** @type {SessionPageView} */
  const page = await ask(`api/v1/sessions?${new URLSearchParams(query)}`, { node })
  return page.sessions.length === 0 && page.next !== null ? await fetchPage(node, { next: page.next }) : page
}

/** @param {(LocalSessionView & { node: string })[]} sessions */
function sessionTable(sessions) {
  return table(
    'Sessions',
    ['client', 'state', 'node', 'user', 'from', '#subscriptions', '#in flight', '#queued'],
    sessions
      .toSorted((a, b) => a.clientId.localeCompare(b.clientId, 'en', { numeric: true }))
      .map(({ clientId, connected, limited, node, username, remote, subscriptions, inflight, queued }) => [
        clientLink(clientId),
        connected
          ? element('span', { class: limited ? 'warn' : 'good' }, limited ? 'rate-limited' : 'connected')
          : 'offline',
        untrusted(node),
        username === undefined ? '' : untrusted(username),
        remote === null ? '' : untrusted(remote),
        amount(subscriptions),
        amount(inflight),
        amount(Math.max(0, queued - inflight)),
      ]),
  )
}
