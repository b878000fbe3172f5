/** Sends the requests of `AdminClient`. `fetch` has no option for a CA. */
import type { IncomingMessage } from 'node:http'
import type { RequestOptions } from 'node:https'

/** Ends a download from a node that has stalled. */
const IDLE_TIMEOUT_MS = 300_000

/** Resolves when the response headers have arrived. Redirects are not followed, because one could lead to plain HTTP. */
export function sendRequest(
  url: URL,
  options: Pick<RequestOptions, 'method' | 'headers' | 'ca' | 'signal'>,
  body: string | undefined,
): Promise<IncomingMessage> {
  const { request } =
    url.protocol === 'https:' ? process.getBuiltinModule('node:https') : process.getBuiltinModule('node:http')
  // As with curl, `ca` may be an intermediate CA or the server's own certificate.
  const all = { ...options, allowPartialTrustChain: options.ca !== undefined, timeout: IDLE_TIMEOUT_MS }
  return new Promise((resolve, reject) => {
    const outgoing = request(url, all, resolve)
    outgoing.on('error', reject).on('timeout', () => outgoing.destroy(new Error('the response has stalled')))
    outgoing.end(body)
  })
}
