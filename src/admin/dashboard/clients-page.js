// @ts-check
/** @import { SortedSessionsView } from '../../schemas/admin/sorted-sessions.ts' */
/** @import { Page } from './page.js' */
import { ask } from './api.js'
import {
  amount,
  button,
  choices,
  clientHash,
  clientLink,
  counted,
  element,
  missingData,
  submitted,
  table,
  untrusted,
} from './dom.js'
import { NodeChoice } from './node-choice.js'
import { refusalList } from './refusal-list.js'

const PAGE_SESSIONS = 50

/** The query parameters of each state filter. @type {Record<string, Record<string, string>>} */
const STATES = {
  connected: { connected: 'true' },
  offline: { connected: 'false' },
  limited: { limited: 'true' },
}

/** Lists the sessions of one node or all nodes, a page at a time. @param {HTMLElement} main @returns {Page} */
export function clientsPage(main) {
  const choice = new NodeChoice('Node', 'All nodes')
  const prefix = element('input', { type: 'search', autocomplete: 'off' })
  const user = element('input', { type: 'search', autocomplete: 'off' })
  const address = element('input', { type: 'search', autocomplete: 'off', placeholder: '10.0.0.0/8' })
  const state = choices({ any: 'Any', connected: 'Connected', offline: 'Offline', limited: 'Rate-limited' })
  const sort = choices({ clientId: 'Client id', queued: 'Longest backlog', dropped: 'Most dropped' })
  const position = element('span', { role: 'status' })
  const previous = button('Previous page', () => void show(queries.slice(0, -1)))
  const next = button('Next page', () => void show([...queries, nextQuery]))
  const [missing, list] = [element('div', { 'aria-live': 'polite' }), element('div')]
  /** The queries of all pages up to the one that is shown. @type {Record<string, string>[]} */
  let queries = []
  /** @type {Record<string, string>} */
  let nextQuery = {}
  /** Identifies the latest request, so that late responses to earlier ones are ignored. */
  let requestNumber = 0

  async function search() {
    const query = {
      prefix: prefix.value,
      limit: String(PAGE_SESSIONS),
      sort: sort.value,
      ...STATES[state.value],
      ...(user.value !== '' && { user: user.value }),
      ...(address.value !== '' && { address: address.value.trim() }),
      ...(choice.node !== undefined && { node: choice.node }),
    }
    await show([query])
  }

  /** @param {typeof queries} wanted */
  async function show(wanted) {
    const number = ++requestNumber
    position.textContent = 'Searching…'
    try {
      /** @type {SortedSessionsView} */
      const page = await ask(`api/v1/sorted-sessions?${new URLSearchParams(wanted.at(-1))}`)
      if (number !== requestNumber) return
      const { sessions, offset, total } = page
      queries = wanted
      nextQuery = queryAfter(sessions.at(-1), wanted[0])
      previous.disabled = queries.length === 1
      next.disabled = offset + sessions.length >= total
      position.textContent = positionText(page)
      missing.replaceChildren(missingData(page, 'The list is incomplete.'))
      list.replaceChildren(sessions.length === 0 ? '' : sessionTable(sessions))
    } catch (error) {
      if (number !== requestNumber) return
      previous.disabled = next.disabled = true
      for (const part of [position, missing, list]) part.replaceChildren()
      throw error
    }
  }

  const find = () => {
    if (prefix.value === '') prefix.focus()
    else location.hash = clientHash(prefix.value)
  }
  previous.disabled = next.disabled = true
  for (const select of [choice.select, state, sort]) select.addEventListener('change', () => void search())
  main.append(
    refusalList(),
    element(
      'form',
      { class: 'line', onsubmit: submitted(search) },
      element('label', { class: 'grow' }, 'Client id or prefix', prefix),
      element('label', {}, 'User', user),
      element('label', {}, 'IP address or network', address),
      element('button', {}, 'Search'),
      button('Open client', find),
    ),
    element(
      'div',
      { class: 'line' },
      choice.label,
      element('label', {}, 'State', state),
      element('label', {}, 'Sort by', sort),
      element('div', { class: 'pager' }, position, previous, next),
    ),
    missing,
    list,
  )
  return {
    async update(status) {
      choice.update(status)
      // Repeats the first search until it succeeds. `position` has a text while a search is running.
      if (queries.length === 0 && position.textContent === '') await search()
    },
  }
}

/** @param {SortedSessionsView['sessions'][number] | undefined} last @param {Record<string, string>} query */
function queryAfter(last, query = {}) {
  if (last === undefined) return query
  return {
    ...query,
    after: last.clientId,
    afterValue: String(query['sort'] === 'dropped' ? (last.dropped ?? 0) : last.queued),
  }
}

/** @param {SortedSessionsView} page */
function positionText({ sessions, offset, total, unresponsive, outdated }) {
  if (sessions.length > 0)
    return `${amount(offset + 1)}–${amount(offset + sessions.length)} of ${counted(total, 'session')}`
  if (total > 0) return 'No more sessions.'
  return unresponsive.length + outdated.length === 0
    ? 'No sessions found.'
    : 'No match on the nodes that were searched.'
}

/** @param {SortedSessionsView['sessions']} sessions */
function sessionTable(sessions) {
  return table(
    'Sessions',
    ['client', 'state', 'node', 'user', 'from', '#subscriptions', '#in flight', '#backlog', '#dropped'],
    sessions.map(({ clientId, connected, limited, nodeId = '', username, remote, ...counts }) => [
      clientLink(clientId),
      connected
        ? element('span', { class: limited ? 'warn' : 'good' }, limited ? 'rate-limited' : 'connected')
        : 'offline',
      untrusted(nodeId),
      username === undefined ? '' : untrusted(username),
      remote === null ? '' : untrusted(remote),
      amount(counts.subscriptions),
      amount(counts.inflight),
      amount(counts.queued),
      element('span', { class: Boolean(counts.dropped) && 'bad' }, amount(counts.dropped ?? NaN)),
    ]),
  )
}
