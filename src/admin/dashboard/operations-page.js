// @ts-check
/** @import { DrainStatusView } from '../../schemas/admin/drain.ts' */
/** @import { ModeStatusView } from '../../schemas/admin/mode.ts' */
/** @import { Page } from './page.js' */
import { button, confirmed } from './actions.js'
import { setParams } from './address.js'
import { ask } from './api.js'
import { banList } from './ban-list.js'
import { operatorControls } from './caller.js'
import { amount, element, missingData, moment, untrusted } from './dom.js'
import { LiveView } from './live-view.js'
import { NodeChoice } from './node-choice.js'
import { nodeSettings } from './node-settings.js'

const PHASES = ['write-both', 'compare', 'cut-over', 'stop-old']

/** @param {HTMLElement} main @returns {Page} */
export function operationsPage(main) {
  const choice = new NodeChoice('Node')
  const settings = nodeSettings()
  const mode = new LiveView(modeSection)
  const drain = new LiveView(() => drainSection(choice))
  const bans = new LiveView(banList)
  mode.place.ariaLive = drain.place.ariaLive = 'polite'
  main.append(
    element('h2', {}, 'Subscription propagation'),
    mode.place,
    element('h2', {}, 'Drain a node before stopping it'),
    element('div', { class: 'line' }, choice.label),
    drain.place,
    element('h2', {}, 'Logging and configuration'),
    settings.place,
    element('h2', {}, 'Bans'),
    bans.place,
  )
  return {
    async update(status) {
      choice.update(status)
      await Promise.all([settings.update(status), mode.update(), drain.update(), bans.update()])
    },
  }
}

async function modeSection() {
  /** @type {ModeStatusView} */
  const status = await ask('api/v1/mode')
  const target = status.mode === 'etcd' ? 'gossip' : 'etcd'
  const control = button(`Switch to ${target}`, async () => {
    const question = `Switch subscription propagation to ${target} for the whole cluster? Clients are not affected.`
    if (await confirmed(question, 'Switch'))
      await ask('api/v1/mode', { method: 'POST', body: { mode: target } })
  })
  control.disabled = status.switch !== null
  return [...modeText(status), operatorControls(control)]
}

/** @param {NodeChoice} choice */
async function drainSection({ node = '', isAbsent }) {
  if (isAbsent)
    return element('p', { class: 'warn' }, untrusted(node), ' is not a running member of the cluster.')
  /** @type {DrainStatusView} */
  const status = await ask('api/v1/drain', { node })
  const start = async () => {
    const question = `Disconnect all clients of ${node}? Their sessions migrate to the other nodes.`
    if (!(await confirmed(question, 'Drain'))) return
    // Behind a load balancer, another node would be the default after a reload.
    void setParams({ node }, 'replaceState')
    await ask('api/v1/drain', { node, method: 'POST', body: {} })
  }
  const cancel = () => ask('api/v1/drain', { node, method: 'DELETE' })
  return [
    missingData(status, 'The numbers are incomplete.'),
    ...drainText(node, status),
    operatorControls(status.state === 'idle' ? button('Drain', start) : button('Cancel drain', cancel)),
  ]
}

/** @param {ModeStatusView} status */
function modeText({ mode, switch: current, last }) {
  const now = element(
    'p',
    {},
    mode === 'etcd' ? 'Through the coordination store.' : 'By gossip between the nodes.',
  )
  if (current !== null) {
    const step = PHASES.indexOf(current.phase)
    return [
      now,
      element(
        'label',
        {},
        `Switching to ${current.to}: ${current.phase}, ${current.done.length} of ${current.members.length} nodes done`,
        element('progress', {
          max: PHASES.length * current.members.length,
          value: step * current.members.length + current.done.length,
        }),
      ),
    ]
  }
  if (last === null) return [now]
  const how =
    last.outcome === 'switched'
      ? `Switched to ${last.to} `
      : `The switch to ${last.to} was aborted (${last.reason ?? 'reason unknown'}) `
  return [now, element('p', {}, how, moment(last.endedAtMs))]
}

/** @param {string} node @param {DrainStatusView} status */
function drainText(node, { state, connections, sessions, waitingFor, messagesForMembers }) {
  if (state === 'idle')
    return [element('p', {}, `${node} accepts clients: ${amount(connections)} connected.`)]
  if (state === 'drained') return [element('p', { class: 'good' }, `${node} is drained and can be stopped.`)]
  return [
    element(
      'p',
      {},
      `${node} is draining: ${amount(connections)} clients, ${amount(sessions)} sessions or queue partitions, and ${amount(messagesForMembers)} messages are left.`,
    ),
    waitingFor === null ? '' : element('p', { class: 'warn' }, `Waiting for ${waitingFor}`),
  ]
}
