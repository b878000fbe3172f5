// @ts-check
/** @import { SessionContentsView, SessionDetailsView } from '../routes/control-schemas.ts' */
/** @import { Child } from './dom.js' */
/** @import { Page } from './page.js' */
import { ask } from './api.js'
import { clientControls, clientHistory } from './client-history.js'
import {
  amount,
  button,
  duration,
  element,
  facts,
  missingData,
  moment,
  size,
  table,
  untrusted,
} from './dom.js'
import { payloadCell } from './payload.js'

const NEVER_EXPIRES = 0xffff_ffff

/** One client's session, subscriptions, messages and history. @param {HTMLElement} main @param {string} clientId @returns {Page} */
export function clientPage(main, clientId) {
  const [controls, session, history] = [element('div'), element('div'), element('div')]
  const refresh = async () => {
    await Promise.all([
      clientControls(clientId, () => void refresh()).then(found => controls.replaceChildren(found)),
      fetchSession(clientId).then(found => session.replaceChildren(...sessionParts(found))),
      clientHistory(clientId).then(found => history.replaceChildren(...found)),
    ])
  }
  main.append(
    element(
      'div',
      { class: 'line title' },
      element('h2', {}, 'Client ', untrusted(clientId)),
      button('Refresh', () => void refresh()),
      controls,
    ),
    session,
    history,
  )
  void refresh()
  return { update: () => undefined }
}

/**
 * Fetches a session. If another live node owns the session, asks that node too, because only the owner has the details.
 *
 * @param {string} clientId
 * @returns {Promise<SessionDetailsView>}
 */
async function fetchSession(clientId) {
  const path = `api/v1/session?${new URLSearchParams({ clientId })}`
  /** @type {SessionDetailsView} */
  const found = await ask(path)
  const { owner, local, nodeId } = found
  if (local !== null || owner?.live !== true || owner.nodeId === nodeId) return found
  /** @type {Promise<SessionDetailsView>} */
  const fromOwner = ask(path, { node: owner.nodeId })
  return await fromOwner.catch(() => ({ ...found, silent: [owner.nodeId] }))
}

/** @param {SessionDetailsView} session */
function sessionParts({ owner, local, contents, silent = [] }) {
  if (owner === null)
    return [element('p', {}, 'No session has that client id. It has ended or never existed.')]
  const expirySeconds = (local ?? owner).expiryIntervalSeconds
  const expiry =
    expirySeconds === NEVER_EXPIRES ? 'never' : `${duration(1000 * expirySeconds)} after disconnect`
  const summary = facts([
    ['state', stateOf(local)],
    [
      'node',
      element(
        'span',
        {},
        untrusted(owner.nodeId),
        owner.live ? '' : ', which is offline: the session is unavailable until it returns',
      ),
    ],
    [
      'owned since',
      element(
        'span',
        {},
        moment(owner.sinceMs),
        ` (${owner.how}${owner.from === null ? '' : `, from ${owner.from}`})`,
      ),
    ],
    ['expires', expirySeconds === 0 ? 'on disconnect' : expiry],
  ])
  if (local === null) return [summary, missingData({ silent }, 'Subscriptions and messages are missing.')]
  const { subscriptions = [], inflight = [], queued = [] } = contents ?? {}
  return [
    summary,
    missingData({ outdated: contents === undefined ? [owner.nodeId] : [] }, 'It reports only the numbers.'),
    ...section(
      'Subscriptions',
      local.subscriptions,
      ['filter', '#QoS', 'options'],
      subscriptions.map(subscriptionRow),
    ),
    ...section('In-flight messages', local.inflight, MESSAGE_COLUMNS, inflight.map(messageRow)),
    ...section('Queued messages', local.queued - local.inflight, MESSAGE_COLUMNS, queued.map(messageRow)),
  ]
}

/** @param {SessionDetailsView['local']} local */
function stateOf(local) {
  if (local === null) return 'unknown'
  const { connected, limited, remote, disconnectedAtMs } = local
  if (!connected)
    return element(
      'span',
      {},
      'offline',
      disconnectedAtMs === null ? '' : [' since ', moment(disconnectedAtMs)],
    )
  const state = element('span', { class: limited ? 'warn' : 'good' }, limited ? 'rate-limited' : 'connected')
  return element('span', {}, state, remote === null ? '' : [' from ', untrusted(remote)])
}

/** @param {string} title @param {number} total @param {readonly string[]} headings @param {Child[][]} rows */
function section(title, total, headings, rows) {
  const count = element('span', { class: 'count' }, amount(Math.max(total, rows.length)))
  const heading = element('h3', {}, title, ' ', count)
  if (rows.length === 0) return [heading]
  const rest =
    total > rows.length ? element('p', { class: 'faint' }, `Showing the first ${amount(rows.length)}.`) : ''
  return [heading, table(title, headings, rows), rest]
}

/** @param {SessionContentsView['subscriptions'][number]} subscription */
function subscriptionRow({ filter, qos, noLocal, retainAsPublished, identifier }) {
  const options = [
    noLocal && 'No Local',
    retainAsPublished && 'Retain As Published',
    identifier !== null && `identifier ${identifier}`,
  ]
  return [untrusted(filter), qos, options.filter(Boolean).join(', ')]
}

const MESSAGE_COLUMNS = ['topic', '#QoS', '#size', 'payload']

/** @param {SessionContentsView['queued'][number]} message */
function messageRow(message) {
  const { topic, qos, bytes } = message
  return topic === null
    ? ['awaiting PUBCOMP', qos, '', '']
    : [untrusted(topic), qos, size(bytes), payloadCell(message)]
}
