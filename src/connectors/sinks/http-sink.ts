/** Sends batches or single messages in POST requests, optionally signed like webhooks. docs/use/SINKS.md#http describes the formats. */
import { HttpCaller } from '../../auth/http-caller.ts'
import { errorMessage } from '../../../core/errors.ts'
import type {
  ConnectorMessage,
  Destination,
  DestinationEvents,
  DriverContext,
  SendFailure,
} from '../../../core/ports/connectors.ts'
import { retryAfterOf } from '../../http/retry-after.ts'
import { propertiesOf } from '../../mqtt/wire/message-properties.ts'
import { asBuffer } from '../../mqtt/wire/utf8.ts'
import { messageView } from '../../webhooks/event-views.ts'
import { signatureHeaders, signingKey } from '../../webhooks/signature.ts'
import { readTls } from '../types/read-tls.ts'
import { HEADER_VALUE, type HttpSink } from './sink-schemas.ts'

/** Batch limits, chosen so that a typical request body stays below 1 MiB after base64 and JSON encoding. */
const limits = { batchMessagesMax: 1000, batchBytesMax: 512 * 1024, batchesMax: 1, inflightMax: 1000 }
/** HTTP statuses that are caused by the request's content, so a retry would fail too. */
const REJECTED: readonly number[] = [400, 413, 422]
/** Statuses after which the sink reconnects, which reads its secrets again. */
const UNAUTHORIZED: readonly number[] = [401, 403]
const TIMED_OUT: readonly number[] = [408, 504]
const RESPONSE_LENGTH_MAX = 16_384
/** The sender's timeout must come before the request's own, because only it makes batches shrink. */
const SENDER_LEAD_MS = 1000
const NEWLINE = Buffer.from('\n')

export async function open(
  sink: HttpSink,
  context: DriverContext,
  events: DestinationEvents,
): Promise<Destination> {
  const { url, secretFile, tls, format = 'envelope' } = sink
  const { clock, random, cluster } = context
  const key = secretFile === undefined ? undefined : signingKey(await context.readSecret(secretFile))
  if (key?.length === 0) throw new Error(`the signing key in ${secretFile} is empty`)
  const headers = await headersOf(sink, context)
  const timeoutMs = sink.timeoutMs + (events.watchProgress === undefined ? 0 : SENDER_LEAD_MS)
  const caller = new HttpCaller({ url, timeoutMs, headers, ...(tls && (await readTls(tls, context))) }, clock)
  events.watchProgress?.(caller.progress)

  const throwWithUrl = (error: unknown): never => {
    throw new Error(`${caller.name} ${errorMessage(error)}`, { cause: error })
  }

  /** Resolves to undefined if the batch is accepted. */
  const post = async (batch: readonly ConnectorMessage[]): Promise<SendFailure | undefined> => {
    const body = bodyOf(batch, sink, cluster)
    const stableId = format === 'message' ? batch[0]?.id : undefined
    const id = stableId ?? `msg_${asBuffer(random.bytes(16)).toString('hex')}`
    const webhookHeaders = {
      // Receivers deduplicate by this header, so a single message has it even without a signature.
      ...(stableId !== undefined && { 'webhook-id': stableId }),
      ...(key !== undefined && signatureHeaders(key, id, clock.wallNow(), body)),
    }
    const { status, headers, text } = await caller.post(body, webhookHeaders).catch(throwWithUrl)
    if (status >= 200 && status < 300) return undefined
    const retryAfterMs = retryAfterOf(headers, clock.wallNow())
    return {
      outcome: outcomeOf(status, retryAfterMs),
      error: `${caller.name} responded ${batch.length === 0 ? 'to an empty batch ' : ''}with ${explain(status, text)}`,
      ...(retryAfterMs !== undefined && { retryAfterMs }),
      ...(TIMED_OUT.includes(status) && { isTimeout: true }),
    }
  }

  try {
    // A receiver of single messages would process a test request as a message, so the test only connects.
    if (format === 'message' && context.isTest) await caller.checkConnection().catch(throwWithUrl)
    // Receivers of lines may refuse an empty body, so only a connection test sends one, and tolerates its rejection.
    const sendsEmptyBatch = format === 'envelope' || (format === 'lines' && context.isTest)
    const failure = sendsEmptyBatch ? await post([]) : undefined
    if (failure !== undefined && !(format === 'lines' && failure.outcome === 'reject'))
      throw Object.assign(new Error(failure.error), { retryAfterMs: failure.retryAfterMs })
  } catch (error) {
    caller.close()
    throw error
  }
  /** A rejection that awaits a successful empty batch. It is not repeated, because a rate limit may allow only one request at a time. */
  let unconfirmed: { readonly id: string; readonly failure: SendFailure } | undefined
  return {
    limits: format === 'message' ? { ...limits, batchMessagesMax: 1 } : limits,
    async send(batch) {
      const id = batch.length === 1 ? batch[0]?.id : undefined
      const failure =
        unconfirmed !== undefined && unconfirmed.id === id ? unconfirmed.failure : await post(batch)
      unconfirmed = undefined
      if (failure?.outcome !== 'reject' || id === undefined) return failure ?? 'accepted'
      // Without the check below, only the acceptance of other messages can show that this one is at fault.
      if (format !== 'envelope') return { ...failure, outcome: 'suspect' }
      // Many receivers also return 400 for a wrong signature. They refuse an empty batch too, and the message is retried.
      const check = await post([])
      if (check === undefined) return failure
      if (check.outcome !== 'throttled') return { ...check, outcome: 'suspect' }
      unconfirmed = { id, failure }
      return check
    },
    close: () => caller.close(),
  }
}

function bodyOf(batch: readonly ConnectorMessage[], { format, name }: HttpSink, cluster: string): Buffer {
  if (format === 'message') return Buffer.concat(batch.map(({ payload }) => payload))
  if (format === 'lines') return Buffer.concat(batch.flatMap(({ payload }) => [payload, NEWLINE]))
  return Buffer.from(JSON.stringify({ cluster, connector: name, messages: batch.map(batchEntry) }))
}

async function headersOf(sink: HttpSink, context: DriverContext): Promise<Record<string, string>> {
  const headers: Record<string, string> = {}
  if (sink.format === 'lines') headers['content-type'] = 'text/plain; charset=utf-8'
  for (const [name, value] of Object.entries(sink.headers ?? {})) headers[name.toLowerCase()] = value
  for (const [name, file] of Object.entries(sink.headerFiles ?? {})) {
    const value = await context.readSecret(file)
    if (!HEADER_VALUE.test(value)) throw new Error(`the header value in ${file} must be one line of ASCII`)
    headers[name.toLowerCase()] = value
  }
  if (sink.authorizationFile !== undefined)
    headers['authorization'] = await context.readSecret(sink.authorizationFile)
  return headers
}

function outcomeOf(status: number, retryAfterMs: number | undefined): SendFailure['outcome'] {
  if (REJECTED.includes(status)) return 'reject'
  if (status === 429 || retryAfterMs !== undefined) return 'throttled'
  return UNAUTHORIZED.includes(status) ? 'suspect' : 'failed'
}

function batchEntry(message: ConnectorMessage): object {
  const atMs = Math.floor(message.enqueuedUs / 1000)
  return { id: message.id, atMs, ...messageView(message), properties: propertiesOf(message) }
}

/** The sender removes secrets from the result and shortens it. The response to a refused login is left out, as it may quote part of one. */
function explain(status: number, body: string): string {
  if (UNAUTHORIZED.includes(status)) return `HTTP ${status}; check authorizationFile and secretFile`
  if (status >= 300 && status < 400) return `HTTP ${status}; redirects are not followed`
  const detail = body.slice(0, RESPONSE_LENGTH_MAX).trim()
  return detail === '' ? `HTTP ${status}` : `HTTP ${status}: ${detail}`
}
