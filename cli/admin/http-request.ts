/** Sends the requests of `AdminClient`. `fetch` has no option for a CA. */
import type { IncomingMessage } from 'node:http'
import type { RequestOptions } from 'node:https'
import { AdminAccessError } from './connection-errors.ts'

/** Ends a download from a node that has stalled. */
const IDLE_TIMEOUT_MS = 300_000
const REDIRECT_STATUSES = [301, 302, 303, 307, 308]
const REDIRECTS_MAX = 20
/** Some firewalls refuse a request without a user agent, and a proxy may compress unless it is told not to. */
const DEFAULT_HEADERS = { 'user-agent': 'node', accept: '*/*', 'accept-encoding': 'identity' }

interface Options extends Pick<RequestOptions, 'method' | 'ca' | 'signal'> {
  readonly headers?: Readonly<Record<string, string>>
}

/** Resolves when the response headers have arrived. Follows redirects as `fetch` does, but never from HTTPS to HTTP. `body` is JSON. */
export async function sendRequest(
  url: URL,
  options: Options,
  body?: string,
  redirects = 0,
): Promise<IncomingMessage> {
  const response = await sendOnce(url, options, body)
  const status = response.statusCode ?? 0
  const { location } = response.headers
  if (location === undefined || !REDIRECT_STATUSES.includes(status)) return response
  response.destroy()
  const target = new URL(location, url)
  if (target.protocol !== 'https:' && target.protocol !== url.protocol)
    throw new AdminAccessError(
      `${url.origin} redirects to ${target.protocol}//${target.host}, which is not HTTPS; correct the proxy, or --admin`,
    )
  if (redirects === REDIRECTS_MAX)
    throw new AdminAccessError(`${url.origin} redirects too often; correct the proxy, or --admin`)
  const headers = { ...options.headers }
  if (target.origin !== url.origin) delete headers['authorization']
  const becomesGet = status === 303 || (status < 303 && options.method === 'POST')
  const method = becomesGet ? 'GET' : options.method
  return sendRequest(target, { ...options, method, headers }, becomesGet ? undefined : body, redirects + 1)
}

function sendOnce(url: URL, options: Options, body: string | undefined): Promise<IncomingMessage> {
  const { request } =
    url.protocol === 'https:' ? process.getBuiltinModule('node:https') : process.getBuiltinModule('node:http')
  const headers = {
    ...DEFAULT_HEADERS,
    ...options.headers,
    ...(body !== undefined && {
      'content-type': 'application/json',
      'content-length': Buffer.byteLength(body),
    }),
  }
  // As with curl, `ca` may be an intermediate CA or the server's own certificate.
  const all = {
    ...options,
    headers,
    allowPartialTrustChain: options.ca !== undefined,
    timeout: IDLE_TIMEOUT_MS,
  }
  return new Promise((resolve, reject) => {
    const outgoing = request(url, all, resolve)
    outgoing.on('error', reject).on('timeout', () => outgoing.destroy(new Error('the response has stalled')))
    outgoing.end(body)
  })
}
