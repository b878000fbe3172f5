import type { ClusterStatus, NodeStatusSource } from '../schemas/admin/node-status.ts'
import { requestOf, type InputOf, type Operation, type ViewOf } from '../schemas/admin/operation.ts'
import { AdminError } from './admin-error.ts'
import type { Caller } from './callers.ts'
import type { ForwardedResponse, SendToMember } from './member-proxy.ts'

interface MemberResponses<View> {
  /** The outcome for each member, in order. `view` is set after a success, and `response` unless the member did not respond. */
  readonly each: { nodeId: string; response: ForwardedResponse | undefined; view: View | undefined }[]
  readonly views: View[]
  /** The members that failed or did not respond, and the workers that a response names as silent. */
  readonly unresponsive: string[]
  /** The members that responded with 404, as a version without the operation does. */
  readonly outdated: string[]
}

/** Returns undefined to count the member as silent without asking it. */
type InputByMember<Input> = (member: string, index: number) => Input | undefined

/** Sends an operation to several members at once; by default to all nodes. `as` overrides fields of the caller. */
export type AskMembers = <Op extends Operation>(
  operation: Op,
  input: InputOf<Op> | InputByMember<InputOf<Op>>,
  members?: Iterable<string>,
  as?: Partial<Caller>,
) => Promise<MemberResponses<ViewOf<Op>>>

/** Returns the ids of the nodes that serve the admin API, this node first. Promoted replicas and pending members are excluded. */
export function adminNodes({ nodeId, members }: ClusterStatus): string[] {
  const others = members
    .filter(({ promotedReplica, isPending }) => promotedReplica === undefined && isPending !== true)
    .map(member => member.nodeId)
  return [...new Set([nodeId, ...others])]
}

export function askMembersAs(
  caller: Caller | undefined,
  send: SendToMember,
  source: NodeStatusSource,
): AskMembers {
  return async (operation, input, members = adminNodes(source.clusterStatus()), as = {}) => {
    const inputFor = (typeof input === 'function' ? input : () => input) as InputByMember<object>
    const askOne = async (nodeId: string, index: number) => {
      const own = inputFor(nodeId, index)
      const response = caller && own && (await send(nodeId, requestOf(operation, own), { ...caller, ...as }))
      if (response === undefined || response.status >= 300) return { nodeId, response, view: undefined }
      const view: unknown = operation.response === undefined ? response.body : JSON.parse(response.body)
      return { nodeId, response, view: view as { unresponsive?: string[] } }
    }
    const each = await Promise.all(Array.from(new Set(members), askOne))
    const views = each.flatMap(({ view }) => view ?? [])
    const failed = { unresponsive: [] as string[], outdated: [] as string[] }
    for (const { nodeId, response, view } of each)
      if (view === undefined) failed[response?.status === 404 ? 'outdated' : 'unresponsive'].push(nodeId)
    failed.unresponsive.push(...views.flatMap(({ unresponsive = [] }) => unresponsive))
    return { each, views, ...failed }
  }
}

/** Throws the error with which a member has responded. */
export function relayError({ status, body }: ForwardedResponse): never {
  const { code, message } = (JSON.parse(body) as { error: AdminError }).error
  throw new AdminError(code, message, status)
}
