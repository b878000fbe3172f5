// @ts-check
/** @import { RemovedView, SessionContentsView, SessionDetailsView } from '../../schemas/admin/sessions.ts' */
/** @import { Child } from './dom.js' */
/** @import { Page } from './page.js' */
import { button, confirmed } from './actions.js'
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { clientControls } from './client-controls.js'
import { clientHistory } from './client-history.js'
import {
  amount,
  counted,
  duration,
  element,
  facts,
  missingData,
  moment,
  size,
  table,
  untrusted,
} from './dom.js'
import { LiveView } from './live-view.js'
import { payloadCell } from './payload.js'

const NEVER_EXPIRES = 0xffff_ffff

/** One client's session, subscriptions, messages and history. @param {HTMLElement} main @param {string} clientId @returns {Page} */
export function clientPage(main, clientId) {
  const { buttons, ban } = clientControls(clientId)
  const views = [
    ban,
    new LiveView(async () => sessionParts(await fetchSession(clientId))),
    new LiveView(() => clientHistory(clientId)),
  ]
  main.append(
    element('div', { class: 'line title' }, element('h2', {}, 'Client ', untrusted(clientId)), buttons),
    ...views.map(view => view.place),
  )
  return { update: () => Promise.all(views.map(view => view.update())) }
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
  return await fromOwner.catch(() => ({ ...found, unresponsive: [owner.nodeId] }))
}

/** @param {SessionDetailsView} session */
function sessionParts({ clientId, owner, local, contents, connection, will, unresponsive = [] }) {
  if (owner === null)
    return [element('p', {}, 'No session has that client id. It has ended or never existed.')]
  const expirySeconds = (local ?? owner).expiryIntervalSeconds
  const expiry =
    expirySeconds === NEVER_EXPIRES ? 'never' : `${duration(1000 * expirySeconds)} after disconnect`
  const summary = facts([
    ['state', stateOf(local)],
    ['user', local?.username === undefined ? '–' : untrusted(local.username)],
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
    ['messages dropped', amount(local?.dropped ?? NaN)],
  ])
  if (local === null)
    return [summary, missingData({ unresponsive }, 'Subscriptions and messages are missing.')]
  const { subscriptions = [], inflight = [], queued = [] } = contents ?? {}
  /** @param {string} text @param {() => Promise<void>} act */
  const control = (text, act) => operatorControls(button(text, act))
  return [
    summary,
    element(
      'p',
      {},
      control('Delete the session', () => deleteSession(clientId)),
    ),
    ...connectionParts(connection),
    ...willParts(will),
    missingData({ outdated: contents === undefined ? [owner.nodeId] : [] }, 'It reports only the numbers.'),
    ...section(
      'Subscriptions',
      local.subscriptions,
      ['filter', '#QoS', 'options', ''],
      subscriptions.map(each => [
        ...subscriptionRow(each),
        control('Unsubscribe', () => unsubscribe(clientId, each.filter)),
      ]),
    ),
    ...section('In-flight messages', local.inflight, MESSAGE_COLUMNS, inflight.map(messageRow)),
    ...section('Queued messages', local.queued - local.inflight, MESSAGE_COLUMNS, queued.map(messageRow)),
  ]
}

/** @param {string} clientId */
async function deleteSession(clientId) {
  const path = `api/v1/session?${new URLSearchParams({ clientId })}`
  /** @type {RemovedView} */
  const { subscriptions, queued } = await ask(`${path}&dryRun=true`, { method: 'DELETE' })
  const question = `Delete this session with ${counted(subscriptions, 'subscription')} and ${counted(queued, 'queued message')}, and whatever arrives until then? The client is disconnected, and its will is published.`
  if (await confirmed(question, 'Delete', clientId)) await ask(path, { method: 'DELETE' })
}

/** @param {string} clientId @param {string} filter */
async function unsubscribe(clientId, filter) {
  const question = 'Remove this subscription? MQTT does not tell the client, which may subscribe again.'
  if (await confirmed(question, 'Remove', filter))
    await ask(`api/v1/session/subscriptions?${new URLSearchParams({ clientId, filter })}`, {
      method: 'DELETE',
    })
}

/** @param {SessionDetailsView['connection']} connection */
function connectionParts(connection) {
  if (connection === undefined) return []
  const { keepAliveSeconds, packetBytesMax } = connection
  return factSection('Connection', [
    ['protocol', `MQTT ${connection.protocol}`],
    ['since', moment(connection.sinceMs)],
    ['listener', connection.listener],
    ['keep-alive', keepAliveSeconds === 0 ? 'none' : `${keepAliveSeconds} s`],
    ['in-flight limit', connection.inflightMax],
    ['maximum packet size', packetBytesMax && size(packetBytesMax)],
    ['topic aliases', connection.topicAliasMax],
    ['authentication method', connection.authenticationMethod],
  ])
}

/** @param {SessionDetailsView['will']} will */
function willParts(will) {
  if (will === undefined) return []
  return factSection('Will', [
    ['topic', untrusted(will.topic)],
    ['QoS', will.retain ? `${will.qos}, retained` : will.qos],
    ['delay', duration(1000 * will.delaySeconds)],
    ['message expiry', will.messageExpirySeconds && duration(1000 * will.messageExpirySeconds)],
    ...will.properties.map(({ name, value }) => /** @type {const} */ ([name, untrusted(value)])),
    ['payload', payloadCell(will)],
  ])
}

/** Leaves out the facts that have no value. @param {string} title @param {Parameters<typeof facts>[0]} rows */
function factSection(title, rows) {
  return [element('h3', {}, title), facts(rows.filter(([, value]) => value !== undefined))]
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

const MESSAGE_COLUMNS = ['topic', '#QoS', '#size', 'payload', 'expiry']

/** @param {SessionContentsView['queued'][number]} message */
function messageRow(message) {
  const { topic, qos, bytes, expiresAtMs } = message
  return topic === null
    ? ['awaiting PUBCOMP', qos, '', '', '']
    : [
        untrusted(topic),
        qos,
        size(bytes),
        payloadCell(message),
        expiresAtMs === undefined ? '' : moment(expiresAtMs),
      ]
}
