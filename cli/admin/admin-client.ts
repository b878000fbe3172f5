import { json } from 'node:stream/consumers'
import { GrapevineError } from '../../core/errors.ts'
import { isObject, isString, objectOf } from '../../core/json-value.ts'
import { CHALLENGE_HEADER, parseChallenge } from '../../src/admin/token-challenge.ts'
import { toHttpUrl } from '../../src/config/host-port.ts'
import { HttpClient, type IncomingResponse } from '../../src/http/http-client.ts'
import { requestOf, requiredFields, type Operation } from '../../src/schemas/admin/operation.ts'
import { AdminAccessError, connectionError, timeoutError } from './connection-errors.ts'
import { localLogin, type Login } from './local-login.ts'
import { followRedirects } from './redirects.ts'

const TIMEOUT_MS = 5000
/** Ends a download from a node that has stalled. */
const IDLE_TIMEOUT_MS = 300_000
/** Some firewalls refuse a request without a user agent, and a proxy may compress unless it is told not to. */
const DEFAULT_HEADERS = { 'user-agent': 'node', accept: '*/*', 'accept-encoding': 'identity' }
const isApiError = objectOf({ error: objectOf({ code: isString, message: isString }) })

/** HTTP client for a node's admin API. */
export class AdminClient {
  readonly url: string
  readonly #token: string | undefined
  readonly #ca: string | undefined
  readonly #prefix: string
  #http: HttpClient | undefined
  #login: Login

  /**
   * Without `token`, it signs in with the generated token of a node on this machine. `ca` holds the PEM certificates that replace Node's
   * default CAs.
   */
  constructor(url: string, token: string | undefined, ca?: string, prefix = '') {
    this.url = url
    // A token from a file or a Kubernetes secret often ends with a newline.
    this.#token = token?.trimEnd() || undefined
    this.#ca = ca
    this.#prefix = prefix
    this.#login = { url, token: this.#token }
  }

  /** The credentials of the latest request. */
  get login(): Login {
    return this.#login
  }

  /** Returns a client, with the same token, whose requests the node at `url` proxies to the member `nodeId`. */
  viaProxy(nodeId: string): AdminClient {
    return new AdminClient(this.url, this.#token, this.#ca, `/nodes/${encodeURIComponent(nodeId)}`)
  }

  /** False for the empty URL of a member without an admin port, and for a downgrade from HTTPS to HTTP. */
  canVisit(url: string): boolean {
    return isHttps(this.url) ? isHttps(url) : url !== ''
  }

  /** Returns a client with the same token and CA for another admin URL, or for host:port with the same scheme. Throws on a downgrade. */
  at(address: string): AdminClient {
    const url = toHttpUrl(address, isHttps(this.url))
    if (isHttps(this.url) && !isHttps(url))
      throw new AdminAccessError(
        `${url} is not HTTPS, unlike --admin, so no request is sent there; set admin.tls on that node`,
      )
    return new AdminClient(url, this.#token, this.#ca)
  }

  /**
   * Returns the parsed JSON response. Throws ADMIN_UNREACHABLE if no node responds at `url`, the token is missing or wrong, or the
   * route is unknown. Throws TOPIC_INVALID if the node responds with that code, and ADMIN_REFUSED for any other API error.
   */
  call<Input extends object, View>(
    operation: Operation<Input, View> & (object extends Input ? unknown : never),
  ): Promise<View>
  call<Input extends object, View>(operation: Operation<Input, View>, input: NoInfer<Input>): Promise<View>
  async call(operation: Operation, input = {}): Promise<unknown> {
    checkPathNames(operation, input)
    const { method, timeoutMs = TIMEOUT_MS } = operation
    await HttpClient.load()
    const signal = AbortSignal.timeout(timeoutMs)
    let response: IncomingResponse
    let answer: unknown
    try {
      response = await this.#send(operation, input, signal)
      answer = await json(response.body)
    } catch (error) {
      throw signal.aborted ? timeoutError(this.url, method, timeoutMs) : connectionError(this.url, error)
    }
    if (isOk(response) && resembles(answer, operation)) return answer
    return this.#fail(response, answer)
  }

  /** Returns the response of an operation that sends a gzip file. Throws like `call`. */
  async download<Input extends object>(
    operation: Operation<Input, string>,
    input: NoInfer<Input>,
    signal?: AbortSignal,
  ): Promise<{ body: AsyncIterable<Uint8Array>; headers: Headers }> {
    const response = await this.#send(operation, input, signal).catch((error: unknown) => {
      throw connectionError(this.url, error)
    })
    if (isOk(response) && response.headers['content-type'] === 'application/gzip')
      return { body: response.body, headers: new Headers(response.headers as Record<string, string>) }
    return this.#fail(response, await json(response.body).catch(() => undefined))
  }

  async #send(
    operation: Operation,
    input: object,
    signal: AbortSignal | undefined,
  ): Promise<IncomingResponse> {
    const response = await this.#request(operation, input, signal)
    const challenge = parseChallenge(response.headers[CHALLENGE_HEADER])
    // A given token that is refused, such as a tenant's revoked one, must not turn into an operator's.
    if (response.statusCode !== 401 || challenge === undefined || this.#token !== undefined) return response
    await response.body.dump()
    this.#login = (await localLogin(this.url, challenge)) ?? this.#refuseToken()
    return await this.#request(operation, input, signal)
  }

  #request(operation: Operation, input: object, signal: AbortSignal | undefined): Promise<IncomingResponse> {
    const { method, url, body } = requestOf(operation, input)
    const { url: base, token } = this.#login
    const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
    this.#http ??= adminHttpClient(new URL(this.url), this.#ca)
    return followRedirects(this.#http, {
      url: new URL(this.#prefix + url, base),
      method,
      headers,
      body,
      signal,
    })
  }

  #refuseToken(): never {
    throw new AdminAccessError(
      `${this.url} requires a valid admin token; pass --token or set GRAPEVINE_ADMIN__TOKEN`,
    )
  }

  #fail({ statusCode, headers }: IncomingResponse, answer: unknown): never {
    const fault = isApiError(answer) ? answer.error : undefined
    if (statusCode === 401 && fault !== undefined && /^the (JWT|cluster has replaced)/.test(fault.message))
      throw new AdminAccessError(`${this.url}: ${fault.message}`)
    if (statusCode === 401 && CHALLENGE_HEADER in headers && this.#token !== undefined)
      throw new AdminAccessError(
        `${this.url} requires a valid admin token; to use its generated one, run this command as the node's user, without --token and GRAPEVINE_ADMIN__TOKEN`,
      )
    if (statusCode === 401) this.#refuseToken()
    if (statusCode === 426 && fault !== undefined)
      throw new AdminAccessError(
        `${this.url} serves only HTTPS; use https:// in --admin, and --admin-ca FILE for a private CA`,
      )
    if (fault?.code === 'TOPIC_INVALID') throw new GrapevineError('TOPIC_INVALID', fault.message)
    if (fault !== undefined && fault.code !== 'NOT_FOUND') {
      throw new GrapevineError('ADMIN_REFUSED', `${this.url} responded with ${fault.code}: ${fault.message}`)
    }
    const problem =
      fault === undefined
        ? 'not as a Grapevine node; check --admin'
        : 'does not support this request; if it runs an older release, point --admin at an upgraded node'
    throw new GrapevineError(
      'ADMIN_UNREACHABLE',
      `${this.url} responded (HTTP ${statusCode}), but ${problem}`,
    )
  }
}

/** As with curl, `ca` may be an intermediate CA or the server's own certificate. */
export function adminHttpClient(url: URL, ca: string | undefined): HttpClient {
  const tls = { ca, allowPartialTrustChain: ca !== undefined }
  return new HttpClient({
    url,
    tls,
    headers: DEFAULT_HEADERS,
    timeoutMs: IDLE_TIMEOUT_MS,
    isLoopbackDirect: true,
  })
}

function isHttps(url: string): boolean {
  return url.startsWith('https://')
}

function isOk({ statusCode }: IncomingResponse): boolean {
  return statusCode >= 200 && statusCode < 300
}

/** `URL` resolves the path segments `.` and `..`, even if they are percent-encoded, so the request would reach a different route. */
function checkPathNames({ path }: Operation, input: object): void {
  for (const [field, value] of Object.entries(input))
    if ((value === '.' || value === '..') && path.split('/').includes(`:${field}`))
      throw new Error('the names . and .. cannot be part of a URL')
}

/** Tells a node from another HTTP server by the first two required fields of the response. An older node may lack the later ones. */
function resembles(answer: unknown, operation: Operation): boolean {
  const fields = requiredFields(operation).slice(0, 2)
  return isObject(answer) && fields.every(field => field in answer)
}
