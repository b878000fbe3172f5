// @ts-check
/** @import { CallerView } from '../../schemas/admin/status.ts' */
/** @import { Child } from './dom.js' */
import { ask } from './api.js'
import { element } from './dom.js'

let isViewer = false

/** Fetches the user's role. Returns the notice to show to a viewer, or an empty string. */
export async function loadRole() {
  /** @type {CallerView} */
  const { name, role } = await ask('api/v1/whoami')
  isViewer = role === 'viewer'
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
