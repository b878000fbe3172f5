/** The directory's requests between members. They have the form of forwarded admin requests (src/mesh/WIRE.md). */
import type { NodeId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { decodeFrame, encodeFrame, type MemberRequests } from '../../core/ports/member-requests.ts'
import type { DirectoryNotice } from '../../core/ports/operator/users.ts'
import type { TenantCounts, TenantReport } from '../../core/ports/tenants.ts'
import { within } from '../../core/promises.ts'

interface Exchanges {
  /** The response is the member's sequence number, once the notice is in effect there. */
  readonly notice: { readonly request: DirectoryNotice; readonly response: number }
  readonly census: { readonly request: { readonly sessions: TenantCounts }; readonly response: TenantReport }
}

type Kind = keyof Exchanges
type Handlers = { readonly [K in Kind]: (body: Exchanges[K]['request']) => Promise<Exchanges[K]['response']> }

interface RequestFrame {
  readonly url: string
  readonly body: string
  readonly caller: { readonly isWorker?: boolean }
}

export interface RequestContext {
  readonly clock: Clock
  readonly requests: MemberRequests
  readonly nodeId: NodeId
  readonly configuredId?: NodeId | undefined
}

const JSON_TYPE = 'application/json; charset=utf-8'
const KINDS = {
  notice: { url: '/api/v1/directory/notice', callerName: 'directory', timeoutMs: 2000 },
  census: { url: '/api/v1/directory/census', callerName: 'leader', timeoutMs: 3000 },
} as const

export class DirectoryRequests {
  /** Carries all other requests, for the admin API. */
  readonly admin: MemberRequests
  readonly #context: RequestContext
  readonly #handlers: Handlers
  #serveAdmin: ((request: Uint8Array) => Promise<Uint8Array>) | undefined

  constructor(context: RequestContext, handlers: Handlers) {
    const { requests } = context
    this.#context = context
    this.#handlers = handlers
    this.admin = {
      ask: (nodeId, request) => requests.ask(nodeId, request),
      serve: handler => (this.#serveAdmin = handler),
    }
    requests.serve(request => this.#respond(request))
  }

  /** Resolves with undefined if the member, which may be this one, fails or does not respond in time. */
  ask<K extends Kind>(
    member: NodeId,
    kind: K,
    body: Exchanges[K]['request'],
  ): Promise<Exchanges[K]['response'] | undefined> {
    return within(this.#context.clock, KINDS[kind].timeoutMs, this.#send(member, kind, body)).catch(
      () => undefined,
    )
  }

  async #send<K extends Kind>(
    member: NodeId,
    kind: K,
    body: Exchanges[K]['request'],
  ): Promise<Exchanges[K]['response'] | undefined> {
    const { requests, nodeId, configuredId = nodeId } = this.#context
    if (member === nodeId) return this.#handlers[kind](body)
    const { url, callerName: name } = KINDS[kind]
    const caller = { name, role: 'operator', from: '', isWorker: true, through: configuredId }
    const request = encodeFrame({ method: 'POST', url, caller, body: JSON.stringify(body) })
    const response = decodeFrame(await requests.ask(member, request)) as { status: number; body: string }
    return response.status === 200 ? (JSON.parse(response.body) as Exchanges[K]['response']) : undefined
  }

  async #respond(request: Uint8Array): Promise<Uint8Array> {
    const { url, body, caller } = decodeFrame(request) as RequestFrame
    const kind = (Object.keys(KINDS) as Kind[]).find(name => KINDS[name].url === url)
    // No HTTP client can obtain `isWorker`, so it proves that the member did not merely forward the request.
    if (kind !== undefined && caller.isWorker === true) {
      const response = await this.#handlers[kind](JSON.parse(body) as never)
      return encodeFrame({ status: 200, type: JSON_TYPE, body: JSON.stringify(response) })
    }
    if (this.#serveAdmin === undefined) throw new Error('this node is not serving requests yet')
    return this.#serveAdmin(request)
  }
}
