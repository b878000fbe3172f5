// @ts-check

/** @typedef {{ node?: string | undefined, method?: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE', body?: object }} Question */

const KEY = 'grapevine-token'
const WRONG_TOKEN = 'The node refused this token. Check it and try again.'
const TENANT_TOKEN = 'A tenant token works only with commands and the API. Enter an operator or viewer token.'

/** The open token prompt, shared by all waiting requests. @type {Promise<void> | undefined} */
let asking

/** @param {string} reason Why the token that was entered before cannot be used; empty if there was none. */
function askForToken(reason) {
  const dialog = /** @type {HTMLDialogElement} */ (document.getElementById('token-dialog'))
  const input = /** @type {HTMLInputElement} */ (document.getElementById('token'))
  const refusal = /** @type {HTMLElement} */ (document.getElementById('token-refusal'))
  refusal.textContent = reason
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
    const advice = method === 'GET' ? 'Retrying.' : 'Check whether the request took effect, and try again.'
    throw new Error(`This node is not responding. ${advice}`)
  }
  if (response.status === 401) {
    // If another token has been entered since this request was sent, try that one first.
    if (sessionStorage.getItem(KEY) === token) await (asking ??= askForToken(token ? WRONG_TOKEN : ''))
    return await ask(path, { node, method, ...(body === undefined ? {} : { body }) })
  }
  if (!response.ok) {
    /** @type {unknown} */
    const answer = await response.json().catch(() => undefined)
    const fault = /** @type {{ error?: { message?: string } } | undefined} */ (answer)
    if (response.status === 403 && fault?.error?.message?.startsWith('a tenant token') === true) {
      await (asking ??= askForToken(TENANT_TOKEN))
      // The page was built for the role of the tenant's token.
      location.reload()
    }
    throw new Error(fault?.error?.message ?? `The node responded with HTTP ${response.status}.`, {
      cause: response.status,
    })
  }
  /** @type {unknown} */
  const answer = await response.json()
  return /** @type {T} */ (answer)
}
