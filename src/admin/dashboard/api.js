// @ts-check

/** @typedef {{ node?: string | undefined, method?: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE', body?: object }} Question */

const READ_TIMEOUT_MS = 15_000
/** Short, so that an unresponsive member does not hold up the rest of the page. */
const MEMBER_READ_TIMEOUT_MS = 4000
/** A redrive responds only when it has finished. */
const CHANGE_TIMEOUT_MS = 300_000
const KEY = 'grapevine-token'
const WRONG_TOKEN = 'The node refused this token. Check it and try again.'
const TENANT_TOKEN = 'A tenant token works only with commands and the API. Enter an operator or viewer token.'
const SIGNED_OUT = 'The proxy in front of this node has refused the request. Reload the page to sign in.'

/** True once the node has served this page's requests. Reloading before that could loop, if a proxy refuses every request. */
let mayReload = false

/** The open token prompt, shared by all waiting requests. @type {Promise<void> | undefined} */
let asking

/** Takes the token from a link that `grapevine dashboard` has printed, and removes it from the address bar. */
export function acceptLoginLink() {
  const token = new URLSearchParams(location.hash.slice(1)).get('token')
  if (token === null) return false
  storeToken(token)
  history.replaceState(null, '', '#/')
  return true
}

export function storedToken() {
  return sessionStorage.getItem(KEY)
}

/** Forgets the token. Reloading removes the data that the page has fetched with it. */
export function signOut() {
  sessionStorage.removeItem(KEY)
  location.reload()
}

/** @param {string} token */
function storeToken(token) {
  // A header cannot carry other characters, and no valid token has them.
  sessionStorage.setItem(KEY, token.trim().replace(/[^\x20-\x7e]/g, ' ?'))
}

/** @param {string} reason Why the token that was entered before cannot be used; empty if there was none. */
async function askForToken(reason) {
  const dialog = /** @type {HTMLDialogElement} */ (document.getElementById('token-dialog'))
  const input = /** @type {HTMLInputElement} */ (document.getElementById('token'))
  const refusal = /** @type {HTMLElement} */ (document.getElementById('token-refusal'))
  refusal.textContent = reason
  input.value = ''
  dialog.showModal()
  await new Promise(resolve => dialog.addEventListener('close', resolve, { once: true }))
  storeToken(input.value)
  asking = undefined
}

/**
 * Calls the admin API, proxied to `node` if given. If the node asks for a token, prompts for one and retries. On any other failure,
 * throws an `Error`, with the node's message if there is one, and the HTTP status as its `cause`.
 *
 * @template T
 * @param {string} path
 * @param {Question} question
 * @returns {Promise<T>}
 */
export async function ask(path, { node, method = 'GET', body } = {}) {
  const token = storedToken()
  const prefix = node === undefined ? '' : `nodes/${encodeURIComponent(node)}/`
  const readTimeoutMs = node === undefined ? READ_TIMEOUT_MS : MEMBER_READ_TIMEOUT_MS
  const signal = AbortSignal.timeout(method === 'GET' ? readTimeoutMs : CHANGE_TIMEOUT_MS)
  let response
  let text
  try {
    response = await fetch(`${prefix}${path}`, {
      method,
      signal,
      redirect: 'manual',
      headers: {
        // With this header, oauth2-proxy responds with 401 instead of its sign-in page.
        accept: 'application/json',
        ...(token === null ? {} : { authorization: `Bearer ${token}` }),
        ...(body === undefined ? {} : { 'content-type': 'application/json' }),
      },
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
    })
    text = await response.text()
  } catch {
    const advice = method === 'GET' ? 'Retrying.' : 'Check whether the request took effect, and try again.'
    if (node !== undefined && signal.aborted)
      throw new Error(`No response from ${node}. ${advice}`, { cause: 504 })
    throw new Error(`This node is not responding. ${advice}`)
  }
  if (response.ok) {
    mayReload = true
    /** @type {unknown} */
    const answer = JSON.parse(text)
    return /** @type {T} */ (answer)
  }
  const { status } = response
  const message = errorMessageOf(text)
  // A sign-on proxy whose session has ended. Only a navigation can reach its sign-in page.
  if (response.type === 'opaqueredirect' || (status === 401 && message === undefined)) {
    if (mayReload) location.reload()
    mayReload = false
    throw new Error(SIGNED_OUT)
  }
  // A proxy would replace an entered token with its JWT again.
  const isJwtFromProxy = token === null && message?.startsWith('the JWT') === true
  if (status === 401 && !isJwtFromProxy) {
    // If another token has been entered since this request was sent, try that one first.
    if (storedToken() === token) await (asking ??= askForToken(token ? WRONG_TOKEN : ''))
    return await ask(path, { node, method, ...(body === undefined ? {} : { body }) })
  }
  if (status === 403 && message?.startsWith('a tenant token') === true) {
    await (asking ??= askForToken(TENANT_TOKEN))
    // The page was built for the role of the tenant's token.
    location.reload()
  }
  throw new Error(message ?? `The node responded with HTTP ${status}.`, { cause: status })
}

/** Returns the HTTP status of an error from `ask`; undefined if the node did not respond. @param {unknown} error */
export function statusOf(error) {
  return error instanceof Error && typeof error.cause === 'number' ? error.cause : undefined
}

/** Returns undefined if the body is not one of the node's errors. @param {string} body */
function errorMessageOf(body) {
  try {
    /** @type {unknown} */
    const answer = JSON.parse(body)
    return /** @type {{ error?: { message?: string } }} */ (answer).error?.message
  } catch {
    return undefined
  }
}
