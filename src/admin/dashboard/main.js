// @ts-check
/** @import { NodeStatusView } from '../../schemas/admin/status.ts' */
/** @import { Page } from './page.js' */
import { acceptLoginLink, ask } from './api.js'
import { loadRole } from './caller.js'
import { clientPage } from './client-page.js'
import { clientsPage } from './clients-page.js'
import { clusterPage } from './cluster-page.js'
import { connectorsPage } from './connectors-page.js'
import { rulesPage } from './rules-page.js'
import { messagesPage } from './messages-page.js'
import { operationsPage } from './operations-page.js'
import { queuesPage } from './queues-page.js'
import { routingPage } from './routing-page.js'
import { runbookPage } from './runbook-page.js'
import { topicsPage } from './topics-page.js'
import { usersPage } from './users-page.js'

const EVERY_MS = 2000

/** @type {Record<string, (main: HTMLElement, id: string | null) => Page>} */
const pages = {
  '': clusterPage,
  clients: (main, id) => (id === null ? clientsPage(main) : clientPage(main, id)),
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

const main = /** @type {HTMLElement} */ (document.getElementById('main'))
const notice = /** @type {HTMLElement} */ (document.getElementById('notice'))
const refusal = /** @type {HTMLElement} */ (document.getElementById('refusal'))
const role = /** @type {HTMLElement} */ (document.getElementById('role'))

/** @type {Page | undefined} */
let page
/** @type {NodeStatusView | undefined} */
let latest

/** @param {unknown} problem */
function show(problem) {
  const text = problem instanceof Error ? problem.message : ''
  if (notice.textContent !== text) notice.textContent = text
}

function open() {
  const [name = '', query] = location.hash.replace(/^#\/?/, '').split('?')
  page?.close?.()
  main.replaceChildren()
  page = (pages[name] ?? clusterPage)(main, new URLSearchParams(query).get('id'))
  for (const link of document.querySelectorAll('nav a')) {
    if (link.getAttribute('href') === `#/${name}`) link.setAttribute('aria-current', 'page')
    else link.removeAttribute('aria-current')
  }
  if (latest !== undefined) void render(latest)
}

/** @param {NodeStatusView} status */
async function render(status) {
  latest = status
  const { cluster } = status
  document.title = `${cluster.cluster} – Grapevine`
  const name = document.getElementById('cluster')
  if (name !== null) name.textContent = `${cluster.cluster}, seen by ${cluster.nodeId}`
  await page?.update(status)
}

async function follow() {
  try {
    if (document.visibilityState === 'visible') {
      if (page === undefined) {
        role.textContent = await loadRole()
        open()
      }
      await render(await ask('api/v1/status'))
      show(undefined)
    }
  } catch (problem) {
    show(problem)
  }
  setTimeout(() => void follow(), EVERY_MS)
}

addEventListener('hashchange', () => {
  // A link that is opened in a tab with the dashboard does not load the page again.
  if (acceptLoginLink()) return location.reload()
  if (page === undefined) return
  open()
  main.focus()
})
// The error of a failed action stays visible until the next click.
addEventListener('unhandledrejection', event => {
  event.preventDefault()
  refusal.textContent = event.reason instanceof Error ? event.reason.message : String(event.reason)
})
addEventListener('click', () => refusal.replaceChildren(), { capture: true })
acceptLoginLink()
void follow()
