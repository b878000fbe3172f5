// @ts-check

/** @typedef {{ node?: string | undefined, method?: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE', body?: object }} Question */

const KEY = 'grapevine-token'

/** The open token prompt, shared by all waiting requests. @type {Promise<void> | undefined} */
let asking

/** @param {boolean} wasRefused Whether the node has refused a token that was entered before. */
function askForToken(wasRefused) {
  const dialog = /** @type {HTMLDialogElement} */ (document.getElementById('token-dialog'))
  const input = /** @type {HTMLInputElement} */ (document.getElementById('token'))
  const refusal = /** @type {HTMLElement} */ (document.getElementById('token-refusal'))
  refusal.textContent = wasRefused ? 'The node refused this token. Check it and try again.' : ''
  input.value = ''
  dialog.showModal()
  return /** @type {Promise<void>} */ (
    new Promise(resolve => {
      dialog.addEventListener(
        'close',
        () => {
          // A header cannot carry other characters, and no valid token has them.
          sessionStorage.setItem(KEY, input.value.trim().replace(/[^\x20-\x7e]/g, ' ?'))
          asking = undefined
          resolve()
        },
        { once: true },
      )
    })
  )
}

/**
 * Calls the admin API, proxied to `node` if given. On 401, prompts for a token and retries. On any other failure, throws an
 * `Error`, with the node's message if there is one, and the HTTP status as its `cause`.
 *
 * @template T
 * @param {string} path
 * @param {Question} question
 * @returns {Promise<T>}
 */
export async function ask(path, { node, method = 'GET', body } = {}) {
  const token = sessionStorage.getItem(KEY)
  const prefix = node === undefined ? '' : `nodes/${encodeURIComponent(node)}/`
  let response
  try {
    response = await fetch(`${prefix}${path}`, {
      method,
      headers: {
        ...(token === null ? {} : { authorization: `Bearer ${token}` }),
        ...(body === undefined ? {} : { 'content-type': 'application/json' }),
      },
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
    })
  } catch {
    throw new Error('This node is not responding. Retrying.')
  }
  if (response.status === 401) {
    // If another token has been entered since this request was sent, try that one first.
    if (sessionStorage.getItem(KEY) === token) await (asking ??= askForToken(Boolean(token)))
    return await ask(path, { node, method, ...(body === undefined ? {} : { body }) })
  }
  if (!response.ok) {
    /** @type {unknown} */
    const answer = await response.json().catch(() => undefined)
    const fault = /** @type {{ error?: { message?: string } } | undefined} */ (answer)
    throw new Error(fault?.error?.message ?? `The node responded with HTTP ${response.status}.`, {
      cause: response.status,
    })
  }
  /** @type {unknown} */
  const answer = await response.json()
  return /** @type {T} */ (answer)
}
