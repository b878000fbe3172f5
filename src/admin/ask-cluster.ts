import { z } from 'zod'
import type { ClusterStatus } from '../../core/ports/operator/node-status.ts'
import type { Caller } from './callers.ts'
import type { AdminApi } from './admin-api.ts'

/** The response fields that name the nodes or workers whose data is missing from a cluster-wide response. */
export const coverageShape = {
  silent: z.array(z.string()).describe('Nodes or workers that did not respond, whose data is missing.'),
  outdated: z.array(z.string()).describe('Nodes whose version lacks this route, whose data is missing.'),
}

export type Coverage = z.output<z.ZodObject<typeof coverageShape>>

interface ClusterResponses<View> extends Coverage {
  readonly views: View[]
}

/** Returns the ids of the nodes that serve the admin API, this node first. Promoted replicas are excluded. */
export function adminNodes({ nodeId, members }: ClusterStatus): string[] {
  const others = members.filter(({ standIn }) => standIn === undefined).map(member => member.nodeId)
  return [...new Set([nodeId, ...others])]
}

/**
 * Sends a GET to each node. Returns the 200 responses, and lists the other nodes as `outdated` (404) or `silent`. `silent` also includes
 * the workers that a 200 response names as silent.
 */
export async function askCluster<View extends { readonly silent?: readonly string[] | undefined }>(
  api: AdminApi,
  url: string,
  caller: Caller | undefined,
  nodes = adminNodes(api.clusterStatus()),
): Promise<ClusterResponses<View>> {
  const answers = await Promise.all(
    nodes.map(async node => caller && (await api.askMember(node, { url, caller }))),
  )
  const found = { views: [] as View[], silent: [] as string[], outdated: [] as string[] }
  for (const [index, node] of nodes.entries()) {
    const answer = answers[index]
    if (answer?.status === 200) found.views.push(JSON.parse(answer.body) as View)
    else found[answer?.status === 404 ? 'outdated' : 'silent'].push(node)
  }
  found.silent.push(...found.views.flatMap(({ silent = [] }) => silent))
  return found
}
