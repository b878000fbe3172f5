// @ts-check
/** @import { NodeStatusView } from '../../schemas/admin/status.ts' */
/** @import { Page } from './page.js' */
import { cancelConfirmations, hideError, ignoreRepeatedInput } from './actions.js'
import { pageName, param } from './address.js'
import { acceptLoginLink, signOut } from './api.js'
import { updateCaller } from './caller.js'
import { clientPage } from './client-page.js'
import { clientsPage } from './clients-page.js'
import { clusterPage } from './cluster-page.js'
import { connectorsPage } from './connectors-page.js'
import { part } from './dom.js'
import { rulesPage } from './rules-page.js'
import { messagesPage } from './messages-page.js'
import { operationsPage } from './operations-page.js'
import { queuesPage } from './queues-page.js'
import { refresh, startRefreshing } from './refresh.js'
import { routingPage } from './routing-page.js'
import { runbookPage } from './runbook-page.js'
import { topicsPage } from './topics-page.js'
import { usersPage } from './users-page.js'

/** @type {Record<string, (main: HTMLElement) => Page>} */
const pages = {
  '': clusterPage,
  clients: main => (param('id') === '' ? clientsPage(main) : clientPage(main, param('id'))),
  users: usersPage,
  topics: topicsPage,
  routing: routingPage,
  messages: messagesPage,
  queues: queuesPage,
  connectors: connectorsPage,
  rules: rulesPage,
  operations: operationsPage,
  runbook: runbookPage,
}

const main = part('main')
/** @type {Page | undefined} */
let page

function open() {
  const name = Object.hasOwn(pages, pageName()) ? pageName() : ''
  cancelConfirmations()
  hideError()
  page?.close?.()
  main.replaceChildren()
  page = pages[name]?.(main)
  for (const link of document.querySelectorAll('nav a'))
    link.ariaCurrent = link.getAttribute('href') === `#/${name}` ? 'page' : null
}

/** @param {NodeStatusView} status */
async function show(status) {
  // A page's controls depend on the role.
  if (await updateCaller()) open()
  const { cluster } = status
  document.title = `${cluster.cluster} – Grapevine`
  part('cluster').textContent = `${cluster.cluster}, seen by ${cluster.nodeId}`
  await page?.update(status)
}

addEventListener('hashchange', () => {
  // A link that is opened in a tab with the dashboard does not load the page again.
  if (acceptLoginLink()) return location.reload()
  if (page === undefined) return
  open()
  main.focus()
  void refresh()
})
addEventListener('beforeunload', event => {
  if (document.querySelector('[data-unsaved]') !== null) event.preventDefault()
})
part('skip').addEventListener('click', event => {
  // The link's fragment would replace the address of the page.
  event.preventDefault()
  main.focus()
})
part('sign-out').addEventListener('click', signOut)
ignoreRepeatedInput()
acceptLoginLink()
startRefreshing(show)
