// @ts-check
/** @import { SortedSessionsView } from '../../schemas/admin/sorted-sessions.ts' */
/** @import { Page } from './page.js' */
import { button, submitted } from './actions.js'
import { pager, param, paramInput, params, paramSelect, setParams } from './address.js'
import { ask } from './api.js'
import {
  amount,
  choices,
  clientHash,
  clientLink,
  counted,
  element,
  missingData,
  table,
  untrusted,
} from './dom.js'
import { ScanView } from './live-view.js'
import { NodeChoice } from './node-choice.js'
import { refusalList } from './refusal-list.js'

const PAGE_SESSIONS = 50

/** The query parameters of each state filter. @type {Record<string, Record<string, string>>} */
const STATES = {
  connected: { connected: 'true' },
  offline: { connected: 'false' },
  limited: { limited: 'true' },
}

const FIRST_PAGE = { after: [] }

/** Lists the sessions of one node or all nodes, a page at a time. @param {HTMLElement} main @returns {Page} */
export function clientsPage(main) {
  const choice = new NodeChoice('Node', { allText: 'All nodes', resets: FIRST_PAGE })
  const text = paramInput('text')
  const user = paramInput('user')
  const address = paramInput('address', { type: 'search', placeholder: '10.0.0.0/8' })
  const state = choices({ any: 'Any', connected: 'Connected', offline: 'Offline', limited: 'Rate-limited' })
  const sort = choices({ clientId: 'Client id', queued: 'Longest backlog', dropped: 'Most dropped' })
  const refusals = refusalList()
  const list = new ScanView(() => sessionList(sort.value))

  const search = () =>
    void setParams({ text: text.value, user: user.value, address: address.value.trim(), ...FIRST_PAGE })
  const find = () => {
    if (text.value === '') text.focus()
    else location.hash = clientHash(text.value)
  }
  main.append(
    refusals.place,
    element(
      'form',
      { class: 'line', onsubmit: submitted(search) },
      element('label', { class: 'grow' }, 'Client id, or part of it', text),
      element('label', {}, 'User', user),
      element('label', {}, 'IP address or network', address),
      element('button', {}, 'Search'),
      button('Open client', find),
    ),
    element(
      'div',
      { class: 'line' },
      choice.label,
      element('label', {}, 'State', paramSelect('state', state, FIRST_PAGE)),
      element('label', {}, 'Sort by', paramSelect('sort', sort, FIRST_PAGE)),
    ),
    list.place,
  )
  return {
    async update(status) {
      choice.update(status)
      list.update()
      await refusals.update()
    },
  }
}

/** The address has an `after` for each earlier page: the sorted value and the client id of its last session. @param {string} sort */
async function sessionList(sort) {
  const query = new URLSearchParams({ limit: String(PAGE_SESSIONS), sort, ...STATES[param('state')] })
  for (const name of ['text', 'user', 'address', 'node']) if (param(name) !== '') query.set(name, param(name))
  const trail = params().getAll('after')
  const [afterValue, after] = trail.at(-1)?.split(/:(.*)/s) ?? []
  if (afterValue !== undefined && after !== undefined) {
    query.set('after', after)
    query.set('afterValue', afterValue)
  }
  /** @type {SortedSessionsView} */
  const page = await ask(`api/v1/sorted-sessions?${query}`)
  const { sessions, offset, total } = page
  const last = offset + sessions.length < total ? sessions.at(-1) : undefined
  const end = last && `${sort === 'dropped' ? (last.dropped ?? 0) : last.queued}:${last.clientId}`
  return [
    missingData(page, 'The list is incomplete.'),
    pager(
      positionText(page),
      trail.length > 0 && { after: trail.slice(0, -1) },
      end !== undefined && { after: [...trail, end] },
    ),
    sessions.length === 0 ? '' : sessionTable(sessions),
  ]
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
