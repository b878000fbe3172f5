// @ts-check
/** @import { SubscribersView } from '../../schemas/admin/sessions.ts' */
import { clientLink, element, table, untrusted } from './dom.js'
import { listingPage } from './listing.js'
import { ScanView } from './live-view.js'

/** The subscribers of a topic on all nodes. @param {() => string} topicOf Returns an empty string to hide the list. */
export function subscriberList(topicOf) {
  return new ScanView(async round => {
    const topic = topicOf()
    if (topic === '') return ''
    const path = `api/v1/subscribers?${new URLSearchParams({ topic })}`
    const list = await listingPage({ path, field: 'subscribers', none: 'No subscribers.', render }, round)
    return [element('h3', {}, 'Subscribers on all nodes'), ...list]
  })
}

/** @param {SubscribersView['subscribers']} subscribers */
function render(subscribers) {
  return table(
    'Subscribers',
    ['client', 'node', 'filter', '#QoS', 'state'],
    subscribers.map(({ clientId, nodeId = '', filter, qos, connected, denied }) => {
      const state = (connected ? 'connected' : 'offline') + (denied ? ', denied by the ACL' : '')
      return [clientLink(clientId), untrusted(nodeId), untrusted(filter), qos, state]
    }),
  )
}
