import { X509Certificate } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { createSecureContext, getCACertificates } from 'node:tls'
import { decodePem } from '../../core/decode-text.ts'
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import { replacePathTokens } from '../../core/logging/redaction.ts'
import { parseCertificates } from '../../core/pem-certificates.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { startStallTimer, type Progress } from '../../core/stall-timer.ts'
import { HttpClient, failureOf, type IncomingResponse, type OutgoingRequest } from '../http/http-client.ts'
import { SocketProgress } from '../system/socket-progress.ts'
import { KEY_FILE_BYTES_MAX, readLimitedFile } from './auth-file.ts'
import { FORM_TYPE, type HttpRequest } from './http-request-template.ts'

/** Reads `auth.caFile`. Rejects with AUTH_FILE_INVALID. */
export async function readCaFile(path: string | undefined): Promise<string | undefined> {
  if (path === undefined) return undefined
  try {
    const ca = decodePem(await readLimitedFile(path, KEY_FILE_BYTES_MAX))
    if (parseCertificates(ca, X509Certificate).length === 0) throw new Error('it has no certificate')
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

/** The requests to one service, each with a deadline and a limited response. Redirects are not followed. */
export class HttpCaller {
  readonly #url: URL
  readonly #options: HttpCallerOptions
  readonly #clock: Clock
  readonly #client: HttpClient
  readonly #uploads = new SocketProgress()
  /** The progress of `post`. */
  readonly progress: Progress = this.#uploads.read

  constructor(options: HttpCallerOptions, clock: Clock) {
    this.#url = new URL(options.url)
    this.#options = options
    this.#clock = clock
    // With `ca` instead of a context, Node would parse all root certificates for each connection.
    const { ca, cert, key, timeoutMs, connectionsMax = CONNECTIONS_MAX } = options
    const secureContext =
      (ca ?? cert) === undefined
        ? undefined
        : createSecureContext({ ca: ca && [...getCACertificates('default'), ca], cert, key })
    this.#client = new HttpClient({
      url: this.#url,
      tls: { secureContext },
      headers: { accept: 'application/json', 'user-agent': 'grapevine', ...options.headers },
      timeoutMs,
      connectionsMax,
    })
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
      const { status, headers, body } = await this.#send(request ?? {}, signal)
      const text = await textOf(body)
      if (status >= 300 && status < 400) {
        const target = headers.location === undefined ? null : URL.parse(headers.location, this.#url.href)
        throw new InvalidResponse(
          `redirects to ${target === null ? 'nowhere' : nameOf(target)}, which is not followed`,
        )
      }
      return { status, headers, json: hasJson(status) ? parseBody(text, headers['content-type']) : undefined }
    })
  }

  /**
   * POSTs `body`, with a timeout that runs from the last progress. Calls must not overlap. `text` is the response body if it arrives
   * promptly. Rejects like `fetchJson`, but not for a redirect or that body.
   */
  post(
    body: Buffer,
    headers: Readonly<Record<string, string>>,
  ): Promise<{ readonly status: number; readonly headers: IncomingHttpHeaders; readonly text: string }> {
    return this.#timed(async signal => {
      const response = await this.#send({ body, headers }, signal, socket => this.#uploads.add(socket))
      const discardMs = Math.min(DISCARD_MS_MAX, this.#options.timeoutMs / 10)
      const timer = this.#clock.schedule(discardMs, () => response.body.destroy())
      const text = await textOf(response.body).catch(() => '')
      timer.cancel()
      return { status: response.status, headers: response.headers, text }
    }, this.progress)
  }

  /** Opens and closes a connection, with its TLS handshake, but sends no request. Rejects like `fetchJson`. */
  checkConnection(): Promise<void> {
    return this.#timed(signal => this.#client.checkConnection(signal).catch(throwUnreachable))
  }

  /** Closes all open connections, which fails the requests on them. Later calls of `fetchJson` and `post` fail too. */
  close(): void {
    this.#client.close()
  }

  async #timed<T>(act: (signal: AbortSignal) => Promise<T>, progress?: Progress): Promise<T> {
    const abort = new AbortController()
    const timer = startStallTimer(this.#clock, this.#options.timeoutMs, progress, () => abort.abort())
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

  async #send(
    {
      url = this.#url.href,
      headers,
      body,
    }: Partial<Omit<HttpRequest, 'body'>> & { readonly body?: string | Buffer | undefined },
    signal: AbortSignal,
    onUpload?: OutgoingRequest['onUpload'],
  ): Promise<Pick<HttpResponse, 'status' | 'headers'> & Pick<IncomingResponse, 'body'>> {
    const response = await this.#client
      .request({
        url: new URL(url),
        method: body === undefined ? 'GET' : 'POST',
        headers,
        body,
        signal,
        onUpload,
      })
      .catch(throwUnreachable)
    return { status: response.statusCode, headers: response.headers, body: response.body }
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

function throwUnreachable(cause: unknown): never {
  throw new Error(`cannot be reached (${failureOf(cause)})`, { cause })
}

function nameOf({ origin, pathname }: URL): string {
  return origin + replacePathTokens(pathname)
}

async function textOf(body: AsyncIterable<Buffer>): Promise<string> {
  const chunks: Buffer[] = []
  let byteCount = 0
  for await (const chunk of body) {
    byteCount += chunk.length
    if (byteCount > RESPONSE_BYTES_MAX)
      throw new InvalidResponse(`answered more than ${RESPONSE_BYTES_MAX} bytes`)
    chunks.push(chunk)
  }
  return Buffer.concat(chunks).toString()
}
