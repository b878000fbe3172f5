// @ts-check
/** @import { ConnectorTestView, ConnectorView } from '../../schemas/admin/connectors.ts' */
/** @import { Page } from './page.js' */
import { button, confirmed } from './actions.js'
import { itemButton, param } from './address.js'
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { editConnector, loadConnectors } from './connector-editor.js'
import {
  amount,
  duration,
  element,
  facts,
  missingItem,
  moment,
  size,
  table,
  timeOfDay,
  untrustedText,
} from './dom.js'
import { redraw } from './redraw.js'

const STATE_CLASSES = {
  connected: 'good',
  connecting: 'warn',
  stopped: 'warn',
  failing: 'bad',
  unavailable: 'bad',
}
const ERROR_HEADINGS = ['last failure', 'error']

/** @param {HTMLElement} main @returns {Page} */
export function connectorsPage(main) {
  const list = element('div', { class: 'definitions' })
  const details = element('div', {})
  /**
   * The result of the latest connection test, and the definition that it applies to. @type {{ version: string, text: string } | undefined}
   */
  let tested
  const add = operatorControls(button('Add a connector', () => editConnector()))
  main.append(element('h2', {}, 'Connectors'), element('p', {}, add), list, details)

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
    const connector = connectors.find(({ name }) => name === param('id'))
    if (connector === undefined) redraw(details, missingItem('connector', param('id')))
    else redraw(details, detailsOf(connector), controlsOf(connector))
  }

  /** @param {ConnectorView} connector */
  function rowOf({ name, definition, state, messages, oldestMs, sent, dropped, lastError }) {
    return [
      itemButton(name, { id: name }, details),
      definition.type,
      stateCell(state),
      amount(messages),
      oldestMs === null ? '' : duration(oldestMs),
      amount(sent),
      amount(dropped),
      ...errorCells(lastError),
    ]
  }

  /** @param {ConnectorView} connector */
  function controlsOf({ name, id, revision }) {
    const version = `${id} ${revision}`
    const test = async () => {
      tested = undefined
      tested = { version, text: await testConnection(name) }
    }
    return [
      operatorControls(
        button('Edit', () => editConnector(name)),
        button('Test the connection', test),
        button('Delete', () => remove(name)),
      ),
      element('p', { role: 'status' }, tested?.version === version ? untrustedText(tested.text) : ''),
    ]
  }

  return { update }
}

/** @param {string} name */
async function testConnection(name) {
  /** @type {ConnectorTestView} */
  const { nodeId, error } = await ask(`api/v1/connectors/${name}/test`, {
    method: 'POST',
    body: { redact: true },
  })
  const when = `from ${nodeId} at ${timeOfDay(Date.now())}`
  return error === undefined ? `Connected ${when}.` : `Failed ${when}: ${error}`
}

/** @param {string} name */
async function remove(name) {
  if (await confirmed('Delete this connector, and the unsent messages in its backlog?', 'Delete', name))
    await ask(`api/v1/connectors/${name}`, { method: 'DELETE' })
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
