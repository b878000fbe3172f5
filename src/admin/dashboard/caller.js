// @ts-check
/** @import { CallerView } from '../../schemas/admin/status.ts' */
/** @import { Child } from './dom.js' */
import { ask, storedToken } from './api.js'
import { element, part } from './dom.js'

let isViewer = false
/** The token whose role is known. @type {string | null | undefined} */
let knownToken

/** Shows who is signed in. Resolves with true at first, and after the user has entered another token. */
export async function updateCaller() {
  if (knownToken === storedToken()) return false
  /** @type {CallerView} */
  const caller = await ask('api/v1/whoami')
  knownToken = storedToken()
  isViewer = caller.role === 'viewer'
  part('role').textContent = roleNotice(caller)
  part('sign-out').hidden = knownToken === null
  return true
}

/** @param {CallerView} caller */
function roleNotice({ name, subject }) {
  if (subject !== undefined)
    return `Signed in as ${name}, ${isViewer ? 'a viewer with read-only access' : 'an operator'}.`
  return isViewer
    ? `Signed in as ${name}, a viewer with read-only access. Changes require an operator token.`
    : ''
}

/**
 * Wraps controls that change state, so that they are disabled for a viewer.
 *
 * @param {(Child | Child[])[]} controls
 */
export function operatorControls(...controls) {
  return element('fieldset', { disabled: isViewer }, ...controls)
}
