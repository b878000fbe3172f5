/** The HTTP client of the broker and of the command line. It does not follow redirects. */
import { subscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import type { ConnectionOptions } from 'node:tls'
import type { DiagnosticsChannel, Dispatcher } from 'undici'
import { errorMessage, systemErrorCode } from '../../core/errors.ts'
import { proxiesFor } from './proxy-variables.ts'

export interface HttpClientOptions {
  /** The server. It decides whether a proxy is used. */
  readonly url: URL
  readonly tls: Pick<ConnectionOptions, 'allowPartialTrustChain' | 'ca' | 'secureContext'>
  /** A request's own headers replace these, whatever their case. */
  readonly headers?: Readonly<Record<string, string>>
  /** Time allowed for connecting, and for each silence of the server. */
  readonly timeoutMs: number
  /** Further requests wait for a connection. Default: unlimited. */
  readonly connectionsMax?: number
  /** True if a server on this machine is never reached through a proxy, whatever the environment says. */
  readonly isLoopbackDirect?: boolean
}

export interface OutgoingRequest {
  readonly url: URL
  readonly method: string
  readonly headers?: Readonly<Record<string, string>> | undefined
  readonly body?: string | Buffer | undefined
  readonly signal?: AbortSignal | undefined
  /** Receives the socket on which a Buffer `body` is sent. The caller then times the upload and the wait for the response itself. */
  readonly onUpload?: ((socket: Socket) => void) | undefined
}

export type IncomingResponse = Pick<Dispatcher.ResponseData, 'statusCode' | 'headers' | 'body'>

const IDLE_MS = 30_000
/** undici manages these itself, and throws on most. A configuration from another broker often sets `keep-alive`. */
const CONNECTION_HEADER = /^(content-length|expect|keep-alive|transfer-encoding|upgrade)$/
/** The errors of a request on a pooled connection that the server has just closed. */
const RESET_CODES: readonly (string | undefined)[] = ['ECONNRESET', 'EPIPE', 'UND_ERR_SOCKET']

/** By body, because that is the only part of a request that undici passes on unchanged. */
const uploadListeners = new WeakMap<object, OutgoingRequest['onUpload']>()

subscribe('undici:client:sendHeaders', message => {
  const { request, socket } = message as DiagnosticsChannel.ClientSendHeadersMessage
  uploadListeners.get((request as { body?: object }).body ?? request)?.(socket)
})

export class HttpClient {
  /** Loaded on demand, because it takes about 20 MB. */
  readonly #undici = import('undici')
  readonly #options: HttpClientOptions
  /** `unpooled` opens a connection for each request. */
  readonly #agents: Partial<Record<'pooled' | 'unpooled', Dispatcher>> = {}
  #mayReuseConnection = false
  #isClosed = false

  /** Loads the HTTP library now, for a caller that must not count that time against its request. */
  static async load(): Promise<void> {
    await import('undici')
  }

  constructor(options: HttpClientOptions) {
    this.#options = options
  }

  /** Resolves when the response headers have arrived. The caller must read or destroy the body. */
  async request(request: OutgoingRequest): Promise<IncomingResponse> {
    const mayBeReused = this.#mayReuseConnection
    try {
      const response = await this.#send(request, await this.#agent('pooled'))
      this.#mayReuseConnection = response.headers['connection'] !== 'close'
      return response
    } catch (error) {
      // The server may have closed the other idle connections too, so retry once on a new one.
      if (!mayBeReused || !RESET_CODES.includes(systemErrorCode(error))) throw error
      this.#mayReuseConnection = false
      return this.#send(request, await this.#agent('unpooled'))
    }
  }

  /** Opens and closes a connection, with its TLS handshake, but sends no request. */
  async checkConnection(signal: AbortSignal): Promise<void> {
    const agent = await this.#agent('unpooled')
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    agent.dispatch(
      { origin: this.#options.url.origin, path: '/', method: 'GET' },
      {
        onRequestStart(controller) {
          resolve()
          controller.abort(new Error('only the connection was checked'))
        },
        onResponseStart() {},
        onResponseData() {},
        onResponseEnd() {},
        onResponseError: (_controller, error) => reject(error),
      },
    )
    return untilAborted(promise, signal)
  }

  /** Closes all connections, which fails the requests on them. Later requests fail too. */
  close(): void {
    this.#isClosed = true
    for (const agent of Object.values(this.#agents)) void agent.destroy().catch(() => undefined)
  }

  async #send(request: OutgoingRequest, agent: Dispatcher): Promise<IncomingResponse> {
    const { url, method, body, signal, onUpload } = request
    if (onUpload !== undefined && typeof body === 'object') uploadListeners.set(body, onUpload)
    const headers = headersOf(request, this.#options.headers)
    const path = url.pathname + url.search
    const response = await untilAborted(
      agent.request({
        origin: url.origin,
        path,
        method,
        headers,
        body: body ?? null,
        signal: signal ?? null,
        ...(onUpload && { headersTimeout: 0 }),
      }),
      signal,
    )
    // A body that is destroyed before anything reads it would otherwise raise an uncaught error.
    response.body.on('error', () => undefined)
    return response
  }

  async #agent(kind: 'pooled' | 'unpooled'): Promise<Dispatcher> {
    const { EnvHttpProxyAgent } = await this.#undici
    if (this.#isClosed) throw new Error('the client is closed')
    const { url, tls, timeoutMs, connectionsMax, isLoopbackDirect = false } = this.#options
    return (this.#agents[kind] ??= new EnvHttpProxyAgent({
      ...proxiesFor(url, isLoopbackDirect),
      connect: { ...tls, timeout: timeoutMs },
      connections: connectionsMax ?? null,
      pipelining: kind === 'pooled' ? 1 : 0,
      keepAliveTimeout: IDLE_MS,
      headersTimeout: timeoutMs,
      bodyTimeout: timeoutMs,
      allowH2: false,
    }))
  }
}

/** A body is JSON unless a header says otherwise. Credentials in the URL become basic authentication. */
function headersOf({ url, headers, body }: OutgoingRequest, defaults = {}): Record<string, string> {
  const all: Record<string, string> = {}
  if (body !== undefined) all['content-type'] = 'application/json'
  if (url.username !== '' || url.password !== '') {
    const credentials = decodeURIComponent(`${url.username}:${url.password}`)
    all['authorization'] = `Basic ${Buffer.from(credentials).toString('base64')}`
  }
  for (const [name, value] of [...Object.entries<string>(defaults), ...Object.entries(headers ?? {})])
    if (!CONNECTION_HEADER.test(name.toLowerCase())) all[name.toLowerCase()] = value
  return all
}

/** undici does not notice an abort while a request waits for its connection. */
function untilAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return work
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason as Error)
    if (signal.aborted) abort()
    signal.addEventListener('abort', abort)
    void work.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort))
  })
}

/** Says briefly why a request got no response: a system's error code, such as ECONNREFUSED, or else a message. */
export function failureOf(error: unknown): string {
  const code = systemErrorCode(error)
  return code === undefined || code.startsWith('UND_ERR') ? errorMessage(error) : code
}
