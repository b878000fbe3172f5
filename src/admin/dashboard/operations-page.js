// @ts-check
/** @import { DrainStatusView } from '../../schemas/admin/drain.ts' */
/** @import { ModeStatusView } from '../../schemas/admin/mode.ts' */
/** @import { Page } from './page.js' */
import { ask } from './api.js'
import { BanList } from './ban-list.js'
import { operatorControls } from './caller.js'
import { amount, button, confirmed, element, moment } from './dom.js'
import { NodeChoice } from './node-choice.js'
import { nodeSettings } from './node-settings.js'

const PHASES = ['write-both', 'compare', 'cut-over', 'stop-old']

/** @param {HTMLElement} main @returns {Page} */
export function operationsPage(main) {
  const mode = element('div', { 'aria-live': 'polite' })
  const drain = element('div', { 'aria-live': 'polite' })
  const choice = new NodeChoice('Node')
  const settings = nodeSettings()
  const bans = new BanList()
  /** @type {ModeStatusView['mode']} */
  let other = 'etcd'

  async function refresh() {
    /** @type {ModeStatusView} */
    const modeNow = await ask('api/v1/mode')
    /** @type {DrainStatusView} */
    const drainNow = await ask('api/v1/drain', { node: choice.node })
    other = modeNow.mode === 'etcd' ? 'gossip' : 'etcd'
    switchButton.textContent = `Switch to ${other}`
    switchButton.toggleAttribute('disabled', modeNow.switch !== null)
    mode.replaceChildren(...modeText(modeNow))
    drainButton.toggleAttribute('disabled', drainNow.state !== 'idle')
    cancelButton.toggleAttribute('disabled', drainNow.state === 'idle')
    drain.replaceChildren(...drainText(drainNow))
  }

  async function switchMode() {
    const question = `Switch subscription propagation to ${other} for the whole cluster? Clients are not affected.`
    if (!(await confirmed(question, 'Switch'))) return
    await ask('api/v1/mode', { method: 'POST', body: { mode: other } })
    await refresh()
  }

  async function startDrain() {
    const { node } = choice
    const question = `Disconnect all clients of ${node}? Their sessions migrate to the other nodes.`
    if (!(await confirmed(question, 'Drain'))) return
    await ask('api/v1/drain', { node, method: 'POST', body: {} })
    await refresh()
  }

  async function cancelDrain() {
    await ask('api/v1/drain', { node: choice.node, method: 'DELETE' })
    await refresh()
  }

  const switchButton = button('Switch', () => void switchMode())
  const drainButton = button('Drain', () => void startDrain())
  const cancelButton = button('Cancel drain', () => void cancelDrain())
  choice.select.addEventListener('change', () => void refresh())
  main.append(
    element('h2', {}, 'Subscription propagation'),
    mode,
    element('p', {}, operatorControls(switchButton)),
    element('h2', {}, 'Drain a node before stopping it'),
    element('form', { class: 'line' }, choice.label, operatorControls(drainButton, ' ', cancelButton)),
    drain,
    element('h2', {}, 'Logging and configuration'),
    settings.place,
    element('h2', {}, 'Bans'),
    bans.place,
  )
  return {
    update: async status => {
      choice.update(status)
      settings.update(status)
      await Promise.all([refresh(), bans.update()])
    },
  }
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

/** @param {DrainStatusView} status */
function drainText({ state, connections, sessions, waitingFor, messagesForMembers }) {
  if (state === 'idle')
    return [element('p', {}, `The node accepts clients: ${amount(connections)} connected.`)]
  if (state === 'drained') return [element('p', { class: 'good' }, 'The node is drained and can be stopped.')]
  return [
    element(
      'p',
      {},
      `${amount(connections)} clients, ${amount(sessions)} sessions or queue partitions, and ${amount(messagesForMembers)} messages are left.`,
    ),
    waitingFor === null ? '' : element('p', { class: 'warn' }, `Waiting for ${waitingFor}`),
  ]
}
