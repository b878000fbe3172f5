import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'

const TIMEOUT_MS = 5000

/** Thrown if a Grapevine node responds with NOT_FOUND for a route, usually because it runs an older version. */
export class UnknownRouteError extends GrapevineError {}

export interface AdminRequest {
  /** Includes the query string. */
  readonly path: string
  /** Default GET. */
  readonly method?: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'
  /** Sent as JSON. */
  readonly body?: unknown
  /** A field that a successful response always has, which distinguishes a Grapevine node from another HTTP server. */
  readonly mark: string
  readonly timeoutMs?: number
}

/** HTTP client for a node's admin API. */
export class AdminClient {
  readonly url: string
  readonly #token: string | undefined
  readonly #prefix: string

  constructor(url: string, token: string | undefined, prefix = '') {
    this.url = url
    this.#token = token
    this.#prefix = prefix
  }

  /** Returns a client, with the same token, whose requests the node at `url` proxies to the member `nodeId`. */
  viaProxy(nodeId: string): AdminClient {
    return new AdminClient(this.url, this.#token, `/nodes/${encodeURIComponent(nodeId)}`)
  }

  /** Returns a client for another admin URL, with the same token. */
  at(url: string): AdminClient {
    return new AdminClient(url, this.#token)
  }

  /**
   * Returns the parsed JSON response. Throws ADMIN_UNREACHABLE if no node responds at `url`, the token is missing or wrong, or the
   * route is unknown. Throws TOPIC_INVALID if the node responds with that code, and ADMIN_REFUSED for any other API error.
   */
  async ask<T>({ path, method = 'GET', body, mark, timeoutMs = TIMEOUT_MS }: AdminRequest): Promise<T> {
    let response: Response
    let answer: unknown
    try {
      response = await fetch(new URL(this.#prefix + path, this.url), {
        method,
        signal: AbortSignal.timeout(timeoutMs),
        headers: {
          ...this.#authorization(),
          ...(body === undefined ? {} : { 'content-type': 'application/json' }),
        },
        ...(body === undefined ? {} : { body: JSON.stringify(body) }),
      })
      answer = await response.json()
    } catch (error) {
      throw unreachable(this.url, error)
    }
    if (response.ok && isObject(answer) && mark in answer) return answer as T
    return this.#fail(response, answer)
  }

  /** Sends a POST and returns the response, whose content type must be `type`. Throws like `ask`. */
  async download(
    path: string,
    type: string,
    signal: AbortSignal | null = null,
  ): Promise<{ body: AsyncIterable<Uint8Array>; headers: Headers }> {
    const request = { method: 'POST', headers: this.#authorization(), signal }
    const response = await fetch(new URL(this.#prefix + path, this.url), request).catch((error: unknown) => {
      throw unreachable(this.url, error)
    })
    if (response.ok && response.body !== null && response.headers.get('content-type') === type)
      return { body: response.body, headers: response.headers }
    return this.#fail(response, await response.json().catch(() => undefined))
  }

  #authorization(): Record<string, string> {
    return this.#token === undefined ? {} : { authorization: `Bearer ${this.#token}` }
  }

  #fail(response: Response, answer: unknown): never {
    if (response.status === 401) {
      throw new GrapevineError(
        'ADMIN_UNREACHABLE',
        `${this.url} requires a valid admin token; pass --token or set GRAPEVINE_ADMIN__TOKEN`,
      )
    }
    const fault = apiErrorOf(answer)
    if (fault?.code === 'TOPIC_INVALID') throw new GrapevineError('TOPIC_INVALID', fault.message)
    if (fault !== undefined && fault.code !== 'NOT_FOUND') {
      throw new GrapevineError('ADMIN_REFUSED', `${this.url} responded with ${fault.code}: ${fault.message}`)
    }
    throw new (fault === undefined ? GrapevineError : UnknownRouteError)(
      'ADMIN_UNREACHABLE',
      `${this.url} responded (HTTP ${response.status}), but not as a Grapevine node${fault === undefined ? '' : ' that supports this request; is it an older version?'}; check --admin`,
    )
  }
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

function apiErrorOf(answer: unknown): { readonly code: string; readonly message: string } | undefined {
  if (!isObject(answer) || !('error' in answer) || !isObject(answer.error)) return undefined
  const { code, message } = answer.error as { code?: unknown; message?: unknown }
  return typeof code === 'string' && typeof message === 'string' ? { code, message } : undefined
}

function unreachable(adminUrl: string, error: unknown): GrapevineError {
  const cause = error instanceof Error ? error.cause : undefined
  const reason = systemErrorCode(cause) ?? errorMessage(cause ?? error)
  return new GrapevineError(
    'ADMIN_UNREACHABLE',
    `no node answers at ${adminUrl} (${reason}); check that it is running, or set its admin address with --admin URL`,
    { cause: error },
  )
}
