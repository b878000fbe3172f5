// @ts-check
/** Keeps the open page current, and marks it when that fails. */
/** @import { NodeStatusView } from '../../schemas/admin/status.ts' */
import { ask } from './api.js'
import { messageOf, part, timeOfDay } from './dom.js'

const INTERVAL_MS = 2000
/** Longer than the interval plus the time for which a node waits for an unresponsive member. */
const OLD_AFTER_MS = 8000

/** @type {(status: NodeStatusView) => unknown} */
let show = () => undefined
/** Ends when the user changes something, which outdates the responses that are still on their way. */
let round = new AbortController()
/** @type {number | undefined} */
let shownAtMs
/** @type {ReturnType<typeof setTimeout> | undefined} */
let ageTimer

/** @param {typeof show} showStatus */
export function startRefreshing(showStatus) {
  show = showStatus
  document.addEventListener('visibilitychange', () => void refresh())
  void refresh()
}

/** Updates the page now, after a change of the address or of the cluster. Never rejects. */
export function refresh() {
  round.abort()
  round = new AbortController()
  return poll(round.signal)
}

/** Returns a signal that is aborted by the next `refresh`. */
export function currentRound() {
  return round.signal
}

/** @param {AbortSignal} signal */
async function poll(signal) {
  if (signal.aborted || document.hidden) return
  const startMs = Date.now()
  try {
    /** @type {NodeStatusView} */
    const status = await ask('api/v1/status')
    signal.throwIfAborted()
    await show(status)
    signal.throwIfAborted()
    markCurrent(startMs)
  } catch (error) {
    if (!signal.aborted) markOld(messageOf(error))
  }
  setTimeout(() => void poll(signal), INTERVAL_MS)
}

/** @param {number} atMs */
function markCurrent(atMs) {
  shownAtMs = atMs
  part('notice').textContent = ''
  part('main').classList.remove('old')
  clearTimeout(ageTimer)
  ageTimer = setTimeout(() => markOld('Waiting for the node.'), OLD_AFTER_MS)
}

/** @param {string} reason */
function markOld(reason) {
  clearTimeout(ageTimer)
  const text = shownAtMs === undefined ? reason : `Not updated since ${timeOfDay(shownAtMs)}. ${reason}`
  // Screen readers announce every assignment.
  if (part('notice').textContent !== text) part('notice').textContent = text
  part('main').classList.add('old')
}
