import type { IncomingHttpHeaders } from 'node:http'

const LOOPBACK = /^(localhost|[\w-]+\.localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?$/i

/**
 * Protects against DNS rebinding: a foreign page can reach the loopback port through the user's browser, under a host name that resolves
 * to 127.0.0.1. Health checks over HTTP/1.0 send no Host header, and browsers always send one.
 */
export function hasForeignHost({ host }: IncomingHttpHeaders): boolean {
  return host !== undefined && !LOOPBACK.test(host)
}

/** True if the request would change something on behalf of a page of another origin. */
export function isCrossOriginChange({ origin, host = '' }: IncomingHttpHeaders, method: string): boolean {
  const isMutating = method !== 'GET' && method !== 'HEAD'
  return isMutating && origin !== undefined && URL.parse(origin)?.host !== host.toLowerCase()
}

/** True if the browser reports that a page of another origin has sent the request. Following a link does not count. */
export function isFromAnotherOrigin(headers: IncomingHttpHeaders, method: string): boolean {
  const { 'sec-fetch-site': site, 'sec-fetch-dest': destination } = headers
  const isLink = method === 'GET' && destination === 'document'
  return (site === 'cross-site' || site === 'same-site') && !isLink
}
