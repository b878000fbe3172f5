import { setTimeout as delay } from 'node:timers/promises'
import type { FastifyInstance } from 'fastify'
import { decodeFrame, encodeFrame, type MemberRequests } from '../../core/ports/member-requests.ts'
import type { Caller, Callers } from './callers.ts'
import type { HttpRequest } from '../schemas/admin/operation.ts'
import { refuse } from './admin-error.ts'
import { currentUrl } from './former-names.ts'

const PREFIX = '/nodes/'
/**
 * How long a node waits for each of its workers when it merges their responses. It is below `NODE_TIMEOUT_MS`, so that the node can report
 * an unresponsive worker before the requesting node gives up.
 */
const WORKER_TIMEOUT_MS = 3000
const NODE_TIMEOUT_MS = 3500

/** An admin request forwarded to another member; src/mesh/WIRE.md describes its framing. */
interface ForwardedRequest extends HttpRequest {
  /** The caller, as authenticated by the forwarding member. */
  readonly caller: Caller
  /** Set on the wire by every release after 0.7.0. */
  readonly hasCurrentNames?: true
}

export interface ForwardedResponse {
  readonly status: number
  readonly type: string
  readonly body: string
}

/** Sends a request to a member on behalf of a caller. Returns its response of any status, or undefined if none arrives in time. */
export type SendToMember = (
  nodeId: string,
  request: HttpRequest,
  caller: Caller,
) => Promise<ForwardedResponse | undefined>

/** Runs a request on this member, for a caller that has already been authenticated. */
export async function injectRequest(
  app: FastifyInstance,
  callers: Callers,
  { method, url, body, caller }: ForwardedRequest,
): Promise<ForwardedResponse> {
  const { statusCode, headers, payload } = await callers.as(caller, authorization =>
    app.inject({
      method,
      url,
      headers: { authorization, ...(body !== undefined && { 'content-type': 'application/json' }) },
      ...(body !== undefined && { payload: body }),
    }),
  )
  return { status: statusCode, type: headers['content-type'] ?? 'text/plain', body: payload }
}

/**
 * Proxies `/nodes/<node id>/…` to that node over the mesh, because admin ports usually listen on loopback. The target
 * trusts the identity and role that the forwarding member has established.
 */
export function addMemberProxy(
  app: FastifyInstance,
  nodeId: () => string,
  questions: MemberRequests,
  callers: Callers,
  memberIdOf: (name: string) => string = name => name,
): SendToMember {
  const answer = (request: ForwardedRequest) => injectRequest(app, callers, request)
  const ask = async (member: string, question: ForwardedRequest): Promise<ForwardedResponse> =>
    memberIdOf(member) === memberIdOf(nodeId())
      ? await answer(question)
      : (decodeFrame(await questions.ask(memberIdOf(member), encodeRequest(question))) as ForwardedResponse)
  questions.serve(async question => encodeFrame(await answer(decodeRequest(question))))
  app.route<{ Params: { nodeId: string } }>({
    method: ['GET', 'POST', 'PUT', 'PATCH', 'DELETE'],
    url: `${PREFIX}:nodeId/*`,
    // Open to viewers for every method, because the target node checks the caller's role and audits the request.
    config: { role: 'viewer' },
    handler: async (request, reply) => {
      const { caller } = request
      if (caller === undefined) throw new Error('an unauthenticated request passed the token check')
      const url = request.url.slice(request.url.indexOf('/', PREFIX.length))
      if (url.startsWith(PREFIX))
        refuse('BAD_REQUEST', 'a request can be forwarded only once; remove the second /nodes/ prefix')
      const question: ForwardedRequest = {
        method: request.method as ForwardedRequest['method'],
        url,
        caller: { ...caller, through: nodeId() },
        ...(request.body !== undefined && { body: JSON.stringify(request.body) }),
      }
      const { status, type, body } = await ask(request.params.nodeId, question)
      return reply.code(status).type(type).send(body)
    },
  })
  return async (member, request, caller) => {
    const question = { ...request, caller: { ...caller, through: nodeId() } }
    const timeoutMs = caller.isWorker === true ? WORKER_TIMEOUT_MS : NODE_TIMEOUT_MS
    const late = delay(timeoutMs, undefined, { ref: false })
    return await Promise.race([ask(member, question).catch(() => undefined), late])
  }
}

function encodeRequest(request: ForwardedRequest): Uint8Array {
  return encodeFrame({ ...request, hasCurrentNames: true })
}

function decodeRequest(bytes: Uint8Array): ForwardedRequest {
  const request = decodeFrame(bytes) as ForwardedRequest
  const readsFormerNames = request.hasCurrentNames !== true
  const url = readsFormerNames ? currentUrl(request.url) : request.url
  return { ...request, url, caller: { ...request.caller, readsFormerNames } }
}
