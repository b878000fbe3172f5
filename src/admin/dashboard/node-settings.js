// @ts-check
/** @import { LogLevelView, ReloadedView } from '../../schemas/admin/node-settings.ts' */
/** @import { NodeStatusView } from '../../schemas/admin/status.ts' */
/** @import { Child } from './dom.js' */
import { button, confirmed } from './actions.js'
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { choices, counted, element, facts, messageOf, missingData, moment, untrustedText } from './dom.js'
import { LiveView } from './live-view.js'
import { NodeChoice } from './node-choice.js'

/** The controls that change the log level and reload the files of one node or all nodes. */
export function nodeSettings() {
  const choice = new NodeChoice('Apply to', { name: 'settings', allText: 'All nodes' })
  const level = choices(['debug', 'info', 'warn', 'error'])
  const time = choices({ 600: '10 minutes', 3600: '1 hour', '': 'until a restart' })
  const levels = new LiveView(() =>
    forEach(choice.nodes, async node => levelText(await ask('api/v1/log-level', { node }))),
  )
  const outcome = element('div', { 'aria-live': 'polite' })

  /** @param {string} question @param {string} yes @param {(node: string) => Promise<Child[]>} change */
  async function changeEach(question, yes, change) {
    if (!(await confirmed(question, yes))) return
    outcome.replaceChildren()
    outcome.replaceChildren(await forEach(choice.nodes, change))
    outcome.scrollIntoView({ block: 'nearest' })
  }

  function setLevel() {
    const body = { level: level.value, ...(time.value !== '' && { seconds: Number(time.value) }) }
    const question = `Set the log level of ${choice.node ?? 'all nodes'} to ${body.level}?`
    return changeEach(question, 'Set', async node => {
      /** @type {LogLevelView} */
      const view = await ask('api/v1/log-level', { node, method: 'POST', body })
      return [`The level was set to ${view.level}.`, missingData(view, 'Set it again.')]
    })
  }

  function reload() {
    const question = `Reload the limits, users, ACLs and certificates of ${choice.node ?? 'all nodes'}? Clients that lose access are disconnected.`
    return changeEach(question, 'Reload', async node =>
      reloadText(await ask('api/v1/reload', { node, method: 'POST' })),
    )
  }

  const form = element(
    'form',
    { class: 'line' },
    choice.label,
    element('label', {}, 'Log level', level),
    element('label', {}, 'Duration', time),
    operatorControls(button('Set log level', setLevel), button('Reload', reload)),
  )
  return {
    place: element('div', {}, form, outcome, levels.place),
    /** @param {NodeStatusView} status */
    update(status) {
      choice.update(status)
      return levels.update()
    },
  }
}

/**
 * Renders a line for each node, with its result or error. @param {readonly string[]} nodes @param {(node: string) => Promise<Child[]>}
 * request
 */
async function forEach(nodes, request) {
  const rows = nodes.map(async node => {
    const parts = await request(node).catch((/** @type {unknown} */ error) => [
      element('span', { class: 'bad' }, untrustedText(messageOf(error), true)),
    ])
    return /** @type {const} */ ([node, element('div', {}, parts)])
  })
  return facts(await Promise.all(rows))
}

/** @param {LogLevelView} view */
function levelText({ level, untilMs, unresponsive = [] }) {
  return [
    `logs at ${level}`,
    ...(untilMs === null ? [] : [' until ', moment(untilMs)]),
    missingData({ unresponsive }, 'Its level may differ.'),
  ]
}

/** @param {ReloadedView} view */
function reloadText({ disconnected, applied = [], needsRestart = [], unresponsive = [] }) {
  return [
    `Reloaded; ${counted(disconnected, 'client')} lost access. `,
    applied.length === 0 ? '' : `Applied ${applied.join(', ')}. `,
    needsRestart.length === 0
      ? ''
      : element('span', { class: 'warn' }, `A restart is needed for ${needsRestart.join(', ')}.`),
    missingData({ unresponsive }, 'Reload again.'),
  ]
}
