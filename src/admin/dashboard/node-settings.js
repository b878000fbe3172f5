// @ts-check
/** @import { LogLevelView, ReloadedView } from '../../schemas/admin/node-settings.ts' */
/** @import { NodeStatusView } from '../../schemas/admin/status.ts' */
/** @import { Child } from './dom.js' */
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import {
  button,
  choices,
  confirmed,
  counted,
  element,
  facts,
  missingData,
  moment,
  untrustedText,
} from './dom.js'
import { NodeChoice } from './node-choice.js'

/** The controls that change the log level and reload the files of one node or all nodes. */
export function nodeSettings() {
  const choice = new NodeChoice('Apply to', 'All nodes')
  const level = choices(['debug', 'info', 'warn', 'error'])
  const time = choices({ 600: '10 minutes', 3600: '1 hour', '': 'until a restart' })
  /** @type {Promise<void> | undefined} */
  let refreshing
  const levels = element('div')
  const outcome = element('div', { 'aria-live': 'polite' })

  /** Shows a line for each chosen node. @param {HTMLElement} place @param {(node: string) => Promise<Child[]>} describe */
  async function showEach(place, describe) {
    const rows = choice.nodes.map(async node => {
      const parts = await describe(node).catch((/** @type {unknown} */ error) => [
        element('span', { class: 'bad' }, untrustedText(/** @type {Error} */ (error).message, true)),
      ])
      return /** @type {const} */ ([node, element('div', {}, parts)])
    })
    place.replaceChildren(facts(await Promise.all(rows)))
  }

  const showLevels = () => showEach(levels, async node => levelText(await ask('api/v1/log-level', { node })))

  async function setLevel() {
    if (!(await confirmed(`Set the log level of ${choice.node ?? 'all nodes'} to ${level.value}?`, 'Set')))
      return
    const body = { level: level.value, ...(time.value !== '' && { seconds: Number(time.value) }) }
    await showEach(levels, async node =>
      levelText(await ask('api/v1/log-level', { node, method: 'POST', body })),
    )
  }

  async function reload() {
    const question = `Reload the limits, users, ACLs and certificates of ${choice.node ?? 'all nodes'}? Clients that lose access are disconnected.`
    if (!(await confirmed(question, 'Reload'))) return
    await showEach(outcome, async node => reloadText(await ask('api/v1/reload', { node, method: 'POST' })))
  }

  choice.select.addEventListener('change', () => void showLevels())
  const form = element(
    'form',
    { class: 'line' },
    choice.label,
    element('label', {}, 'Log level', level),
    element('label', {}, 'Duration', time),
    operatorControls(
      button('Set log level', () => void setLevel()),
      ' ',
      button('Reload', () => void reload()),
    ),
  )
  return {
    place: element('div', {}, form, levels, outcome),
    /** @param {NodeStatusView} status */
    update(status) {
      choice.update(status)
      // Not awaited, so that an unresponsive node does not hold up the rest of the page.
      refreshing ??= showLevels().finally(() => (refreshing = undefined))
    },
  }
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
