import { once } from 'node:events'
import type { Agent, IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https'
import { connect as connectTcp, isIP } from 'node:net'
import { connect as connectTls, createSecureContext, getCACertificates, type SecureContext } from 'node:tls'
import { decodePem } from '../../core/decode-text.ts'
import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { replacePathTokens } from '../../core/logging/redaction.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { KEY_FILE_BYTES_MAX, readLimitedFile } from './auth-file.ts'
import { FORM_TYPE, type HttpRequest } from './http-request-template.ts'

// eslint-disable-next-line no-restricted-globals -- an import of node:http would also load its WebSocket client
const { Agent: HttpAgent, request: httpRequest } = process.getBuiltinModule('node:http')

/** Reads `auth.caFile`. Rejects with AUTH_FILE_INVALID. */
export async function readCaFile(path: string | undefined): Promise<string | undefined> {
  if (path === undefined) return undefined
  try {
    const ca = decodePem(await readLimitedFile(path, KEY_FILE_BYTES_MAX))
    if (!ca.includes('BEGIN CERTIFICATE')) throw new Error('it has no certificate')
    createSecureContext({ ca })
    return ca
  } catch (error) {
    throw new GrapevineError(
      'AUTH_FILE_INVALID',
      `cannot use the CA file ${path}: ${errorMessage(error)}; correct auth.caFile or the file`,
      { cause: error },
    )
  }
}

const CONNECTIONS_MAX = 64
const IDLE_MS = 30_000
const RESPONSE_BYTES_MAX = 1024 * 1024
/** Time allowed for a response body that is only read so that its connection can be reused. */
const DISCARD_MS_MAX = 250

export interface HttpCallerOptions {
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
  readonly timeoutMs: number
  /** Further requests wait for a connection, within their `timeoutMs`. */
  readonly connectionsMax?: number
  /** A CA certificate (PEM) to trust in addition to the default roots. */
  readonly ca?: string | undefined
  /** A client certificate and its key (PEM), for mTLS. */
  readonly cert?: string | undefined
  readonly key?: string | undefined
}

export interface HttpResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  /** The parsed JSON or form; undefined for a status that has no such body. */
  readonly json: unknown
}

/** The server has responded, but with a redirect or an unusable body. */
export class InvalidResponse extends Error {}

/** An HTTP client for one service, with a keep-alive connection pool. Redirects are not followed. */
export class HttpCaller {
  readonly #url: URL
  readonly #options: HttpCallerOptions
  readonly #clock: Clock
  readonly #secureContext: SecureContext | undefined
  readonly #agent: Agent
  /** The agent for retries after a pooled connection was reset. It keeps no idle connections. */
  readonly #retryAgent: Agent
  #isClosed = false

  constructor(options: HttpCallerOptions, clock: Clock) {
    this.#url = new URL(options.url)
    this.#options = options
    this.#clock = clock
    // With `ca` instead of a context, Node would parse all root certificates for each connection.
    const { ca, cert, key, connectionsMax = CONNECTIONS_MAX } = options
    if ((ca ?? cert) !== undefined)
      this.#secureContext = createSecureContext({
        ca: ca && [...getCACertificates('default'), ca],
        cert,
        key,
      })
    const Agent = this.#url.protocol === 'https:' ? HttpsAgent : HttpAgent
    const common = { maxSockets: connectionsMax, secureContext: this.#secureContext }
    this.#agent = new Agent({ ...common, keepAlive: true, timeout: IDLE_MS, scheduling: 'lifo' })
    this.#retryAgent = new Agent(common)
  }

  /** The URL for logs and refusal reasons, without the query and path tokens, which may contain secrets. */
  get name(): string {
    return nameOf(this.#url)
  }

  /**
   * Sends `request`, by default a GET of the configured URL. Most error messages are phrased to follow `name`, for example
   * "did not answer within 5000 ms". `hasJson` tells for which statuses the body must be JSON.
   */
  fetchJson(
    request?: HttpRequest,
    hasJson = (status: number): boolean => status === 200,
  ): Promise<HttpResponse> {
    return this.#timed(async signal => {
      const response = await this.#send(request ?? {}, signal)
      const text = await textOf(response)
      const { statusCode: status = 0, headers } = response
      if (status >= 300 && status < 400) {
        const target = headers.location === undefined ? null : URL.parse(headers.location, this.#url.href)
        throw new InvalidResponse(
          `redirects to ${target === null ? 'nowhere' : nameOf(target)}, which is not followed`,
        )
      }
      return { status, headers, json: hasJson(status) ? parseBody(text, headers['content-type']) : undefined }
    })
  }

  /** POSTs `body`. `text` is the response body if it arrives promptly. Rejects like `fetchJson`, but not for a redirect or that body. */
  post(
    body: Buffer,
    headers: Readonly<Record<string, string>>,
  ): Promise<{ readonly status: number; readonly headers: IncomingHttpHeaders; readonly text: string }> {
    return this.#timed(async signal => {
      const response = await this.#send({ body, headers }, signal)
      const discardMs = Math.min(DISCARD_MS_MAX, this.#options.timeoutMs / 10)
      const timer = this.#clock.schedule(discardMs, () => response.destroy())
      const text = await textOf(response).catch(() => '')
      timer.cancel()
      return { status: response.statusCode ?? 0, headers: response.headers, text }
    })
  }

  /** Opens and closes a connection, with its TLS handshake, but sends no request. Rejects like `fetchJson`. */
  checkConnection(): Promise<void> {
    const { protocol, hostname, port } = this.#url
    const host = hostname.replace(/^\[|\]$/g, '')
    const tls = { secureContext: this.#secureContext, servername: isIP(host) === 0 ? host : undefined }
    const isTls = protocol === 'https:'
    return this.#timed(async signal => {
      const socket = isTls
        ? connectTls({ host, port: Number(port || 443), ...tls })
        : connectTcp({ host, port: Number(port || 80) })
      try {
        await once(socket, isTls ? 'secureConnect' : 'connect', { signal })
      } catch (error) {
        throw unreachable(error)
      } finally {
        socket.destroy()
      }
    })
  }

  /** Closes all open connections, which fails the requests on them. Later calls of `fetchJson` and `post` fail too. */
  close(): void {
    this.#isClosed = true
    this.#agent.destroy()
    this.#retryAgent.destroy()
  }

  async #timed<T>(act: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const abort = new AbortController()
    const timer = this.#clock.schedule(this.#options.timeoutMs, () => abort.abort())
    try {
      return await act(abort.signal)
    } catch (error) {
      if (abort.signal.aborted)
        throw new Error(`did not answer within ${this.#options.timeoutMs} ms`, { cause: error })
      throw error
    } finally {
      timer.cancel()
    }
  }

  #send(
    message: Partial<Omit<HttpRequest, 'body'>> & { readonly body?: string | Buffer | undefined },
    signal: AbortSignal,
    agent = this.#agent,
  ): Promise<IncomingMessage> {
    const { url = this.#url, headers, body } = message
    if (this.#isClosed) return Promise.reject(new Error('is no longer used'))
    return new Promise((resolve, reject) => {
      const send = this.#url.protocol === 'https:' ? httpsRequest : httpRequest
      const request = send(url, {
        method: body === undefined ? 'GET' : 'POST',
        agent,
        signal,
        headers: {
          accept: 'application/json',
          'user-agent': 'grapevine',
          ...(body !== undefined && {
            'content-type': 'application/json',
            'content-length': Buffer.byteLength(body),
          }),
          ...this.#options.headers,
          ...headers,
        },
      })
      request.on('response', resolve)
      request.on('error', error => {
        // The server may have closed this pooled connection and the other idle ones, so retry once on a new one.
        const code = systemErrorCode(error)
        if (request.reusedSocket && agent === this.#agent && (code === 'ECONNRESET' || code === 'EPIPE'))
          this.#send(message, signal, this.#retryAgent).then(resolve, reject)
        else reject(unreachable(error))
      })
      request.end(body)
    })
  }
}

function parseBody(text: string, contentType = 'no content type'): unknown {
  try {
    return JSON.parse(text)
  } catch (cause) {
    if (contentType.startsWith(FORM_TYPE)) return Object.fromEntries(new URLSearchParams(text))
    throw new InvalidResponse(`did not respond with JSON (${contentType})`, { cause })
  }
}

function unreachable(cause: unknown): Error {
  return new Error(`cannot be reached (${systemErrorCode(cause) ?? errorMessage(cause)})`, { cause })
}

function nameOf({ origin, pathname }: URL): string {
  return origin + replacePathTokens(pathname)
}

async function textOf(response: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = []
  let byteCount = 0
  for await (const chunk of response as AsyncIterable<Buffer>) {
    byteCount += chunk.length
    if (byteCount > RESPONSE_BYTES_MAX)
      throw new InvalidResponse(`answered more than ${RESPONSE_BYTES_MAX} bytes`)
    chunks.push(chunk)
  }
  return Buffer.concat(chunks).toString()
}
