// @ts-check
/** @import { SubscribersView } from '../../schemas/admin/sessions.ts' */
import { ask } from './api.js'
import { button, clientLink, element, missingData, table, untrusted } from './dom.js'

const PAGE_ROWS = 50

/** Renders the subscribers of a topic on all nodes, a page at a time. @param {string} topic */
export function subscriberList(topic) {
  const place = element('div', { 'aria-live': 'polite' })
  /** @type {{ unresponsive: string[], outdated: string[] }} */
  const missing = { unresponsive: [], outdated: [] }

  /** @param {string | null} from */
  async function showPage(from) {
    place.replaceChildren(element('p', { class: 'faint' }, 'Searching…'))
    /** @type {SubscribersView['subscribers']} */
    const found = []
    let next = from
    do {
      const query = new URLSearchParams({ topic, limit: String(PAGE_ROWS), ...(next !== null && { next }) })
      /** @type {SubscribersView} */
      const page = await ask(`api/v1/subscribers?${query}`)
      found.push(...page.subscribers)
      missing.unresponsive = [...new Set([...missing.unresponsive, ...(page.unresponsive ?? [])])]
      missing.outdated.push(...(page.outdated ?? []))
      next = page.next
    } while (next !== null && found.length < PAGE_ROWS && place.isConnected)
    place.replaceChildren(
      missingData(missing, 'The list is incomplete.'),
      found.length === 0
        ? element('p', {}, 'No subscribers.')
        : table('Subscribers', ['client', 'node', 'filter', '#QoS', 'state'], found.map(rowOf)),
      next === null ? '' : button('Next page', () => void showPage(next)),
    )
  }

  void showPage(null)
  return element('div', {}, element('h3', {}, 'Subscribers on all nodes'), place)
}

/** @param {SubscribersView['subscribers'][number]} subscriber */
function rowOf({ clientId, nodeId = '', filter, qos, connected, denied }) {
  const state = (connected ? 'connected' : 'offline') + (denied ? ', denied by the ACL' : '')
  return [clientLink(clientId), untrusted(nodeId), untrusted(filter), qos, state]
}
