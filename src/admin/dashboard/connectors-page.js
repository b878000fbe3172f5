// @ts-check
/** @import { ConnectorTestView, ConnectorView } from '../../schemas/admin/connectors.ts' */
/** @import { Page } from './page.js' */
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { editConnector, loadConnectors } from './connector-editor.js'
import { amount, button, duration, element, facts, moment, size, table, untrustedText } from './dom.js'
import { redraw } from './redraw.js'

const STATE_CLASSES = {
  connected: 'good',
  connecting: 'warn',
  stopped: 'warn',
  failing: 'bad',
  unavailable: 'bad',
}
const ERROR_HEADINGS = ['last failure', 'error']

/** @param {HTMLElement} main @param {string | null} id The connector to show at first. @returns {Page} */
export function connectorsPage(main, id) {
  const list = element('div', { class: 'definitions' })
  const details = element('div', {})
  const controls = element('div', { 'aria-live': 'polite' })
  /** @type {string | undefined} */
  let selected
  const edit = (/** @type {string | undefined} */ name) =>
    void editConnector(name, saved => void select(saved))
  const add = operatorControls(button('Add a connector', () => edit(undefined)))
  main.append(element('h2', {}, 'Connectors'), element('p', {}, add), list, details, controls)

  async function update() {
    const connectors = await loadConnectors()
    redraw(
      list,
      connectors.length === 0
        ? element('p', {}, 'No connectors.')
        : table(
            'Connectors',
            ['connector', 'type', 'state', '#backlog', 'oldest', '#sent', '#dropped', ...ERROR_HEADINGS],
            connectors.map(rowOf),
          ),
    )
    const connector = connectors.find(({ name }) => name === selected)
    redraw(details, connector && detailsOf(connector))
    controls.hidden = connector === undefined
  }

  /** @param {ConnectorView} connector */
  function rowOf({ name, definition, state, messages, oldestMs, sent, dropped, lastError }) {
    return [
      element('button', { type: 'button', class: 'link', onclick: () => void select(name) }, name),
      definition.type,
      stateCell(state),
      amount(messages),
      oldestMs === null ? '' : duration(oldestMs),
      amount(sent),
      amount(dropped),
      ...errorCells(lastError),
    ]
  }

  /** @param {string} name */
  async function select(name) {
    selected = name
    const result = element('p', {})
    const test = async () => {
      result.replaceChildren('Connecting…')
      /** @type {ConnectorTestView} */
      const { nodeId, error } = await ask(`api/v1/connectors/${name}/test`, {
        method: 'POST',
        body: { redact: true },
      })
      result.replaceChildren(
        error === undefined ? `Connected from ${nodeId}.` : untrustedText(`Failed from ${nodeId}: ${error}`),
      )
    }
    controls.replaceChildren(
      operatorControls(
        button('Edit', () => edit(name)),
        button('Test the connection', () => void test()),
      ),
      result,
    )
    await update()
  }

  if (id !== null) void select(id)
  return { update }
}

/** @param {ConnectorView['state']} state */
function stateCell(state) {
  return element('span', { class: STATE_CLASSES[state] }, state)
}

/** @param {ConnectorView['lastError']} error */
function errorCells(error) {
  return error === null ? ['', ''] : [moment(error.atMs), untrustedText(error.text)]
}

/** @param {ConnectorView} connector */
function detailsOf({ name, revision, definition, partitions }) {
  return [
    element('h3', {}, `${name}, revision ${revision}`),
    table(
      'Partitions',
      ['partition', 'node', 'state', '#backlog', '#size', '#in flight', '#rejected', ...ERROR_HEADINGS],
      partitions.map(({ partition = '0', nodeId, state, messages, bytes, inflight, rejected, lastError }) => [
        partition,
        nodeId,
        stateCell(state),
        amount(messages),
        size(bytes),
        amount(inflight),
        amount(rejected),
        ...errorCells(lastError),
      ]),
    ),
    facts(
      Object.entries(definition).map(([key, value]) => [
        key,
        untrustedText(typeof value === 'string' ? value : JSON.stringify(value)),
      ]),
    ),
  ]
}
