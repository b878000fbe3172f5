import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { requestOf, requiredFields, type Operation } from '../../src/schemas/admin/operation.ts'

const TIMEOUT_MS = 5000

/** Thrown if a Grapevine node responds with NOT_FOUND for a route, usually because it runs an older version. */
export class UnknownRouteError extends GrapevineError {}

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
  call<Input extends object, View>(
    operation: Operation<Input, View> & (object extends Input ? unknown : never),
  ): Promise<View>
  call<Input extends object, View>(operation: Operation<Input, View>, input: NoInfer<Input>): Promise<View>
  async call(operation: Operation, input = {}): Promise<unknown> {
    checkPathNames(operation, input)
    let response: Response
    let answer: unknown
    try {
      response = await this.#fetch(operation, input, AbortSignal.timeout(operation.timeoutMs ?? TIMEOUT_MS))
      answer = await response.json()
    } catch (error) {
      throw unreachable(this.url, error)
    }
    if (response.ok && resembles(answer, operation)) return answer
    return this.#fail(response, answer)
  }

  /** Returns the response of an operation that sends a gzip file. Throws like `call`. */
  async download<Input extends object>(
    operation: Operation<Input, string>,
    input: NoInfer<Input>,
    signal: AbortSignal | null = null,
  ): Promise<{ body: AsyncIterable<Uint8Array>; headers: Headers }> {
    const response = await this.#fetch(operation, input, signal).catch((error: unknown) => {
      throw unreachable(this.url, error)
    })
    if (response.ok && response.body !== null && response.headers.get('content-type') === 'application/gzip')
      return { body: response.body, headers: response.headers }
    return this.#fail(response, await response.json().catch(() => undefined))
  }

  #fetch(operation: Operation, input: object, signal: AbortSignal | null): Promise<Response> {
    const { method, url, body = null } = requestOf(operation, input)
    const headers = {
      ...(this.#token !== undefined && { authorization: `Bearer ${this.#token}` }),
      ...(body !== null && { 'content-type': 'application/json' }),
    }
    return fetch(new URL(this.#prefix + url, this.url), { method, headers, body, signal })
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

/** `fetch` resolves the path segments `.` and `..`, even if they are percent-encoded, so the request would reach a different route. */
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
