import type { HttpClient, IncomingResponse, OutgoingRequest } from '../../src/http/http-client.ts'
import { AdminAccessError } from './connection-errors.ts'

const REDIRECT_STATUSES = [301, 302, 303, 307, 308]
const REDIRECTS_MAX = 20

/** Follows redirects as `fetch` does, but never from HTTPS to HTTP. */
export async function followRedirects(
  client: HttpClient,
  request: OutgoingRequest,
  redirects = 0,
): Promise<IncomingResponse> {
  const { url, method } = request
  const response = await client.request(request)
  const { statusCode: status } = response
  const { location } = response.headers
  if (typeof location !== 'string' || !REDIRECT_STATUSES.includes(status)) return response
  response.body.destroy()
  const target = new URL(location, url)
  if (target.protocol !== 'https:' && target.protocol !== url.protocol)
    throw new AdminAccessError(
      `${url.origin} redirects to ${target.protocol}//${target.host}, which is not HTTPS; correct the proxy, or --admin`,
    )
  if (redirects === REDIRECTS_MAX)
    throw new AdminAccessError(`${url.origin} redirects too often; correct the proxy, or --admin`)
  const headers = { ...request.headers }
  if (target.origin !== url.origin) delete headers['authorization']
  const becomesGet = status === 303 || (status < 303 && method === 'POST')
  const next = { ...request, url: target, headers, ...(becomesGet && { method: 'GET', body: undefined }) }
  return followRedirects(client, next, redirects + 1)
}
