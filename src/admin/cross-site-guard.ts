import type { IncomingHttpHeaders } from 'node:http'

const LOOPBACK = /^(localhost|[\w-]+\.localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?$/i
/** Identifies a browser by user agent: a same-origin GET to a non-loopback http:// URL has neither `Origin` nor `Sec-Fetch-Site`. */
const BROWSER_ENGINE = /AppleWebKit\/|Gecko\//

/**
 * Protects against cross-site requests and DNS rebinding. Returns the reason for refusing a browser request, or
 * undefined to allow it.
 *
 * Without a token, anyone who reaches the loopback port is an operator. A foreign page can reach it through the user's
 * browser with a host name that resolves to 127.0.0.1, so the Host header must be a loopback name.
 */
export function crossSiteFault(
  headers: IncomingHttpHeaders,
  isMutating: boolean,
  hasToken: boolean,
): string | undefined {
  const { origin, host = '', 'user-agent': agent = '' } = headers
  const isBrowser =
    origin !== undefined || headers['sec-fetch-site'] !== undefined || BROWSER_ENGINE.test(agent)
  if (isBrowser && !hasToken && !LOOPBACK.test(host))
    return `without a token, browsers must use localhost, not ${host}; set admin.token to use other names`
  if (isMutating && origin !== undefined && URL.parse(origin)?.host !== host.toLowerCase())
    return 'cross-origin requests may not change anything; use the dashboard, or send no Origin header'
  return undefined
}

/** True if the browser reports that a page of another origin has sent the request. Following a link does not count. */
export function isFromAnotherOrigin(headers: IncomingHttpHeaders, method: string): boolean {
  const { 'sec-fetch-site': site, 'sec-fetch-dest': destination } = headers
  const isLink = method === 'GET' && destination === 'document'
  return (site === 'cross-site' || site === 'same-site') && !isLink
}
