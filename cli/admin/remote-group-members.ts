import { routingOps, type ExplanationView } from '../../src/schemas/admin/routing.ts'
import type { AdminClient } from './admin-client.ts'
import { clientOf } from './member-clients.ts'
import type { InputOf } from '../../src/schemas/admin/operation.ts'

/**
 * Completes the result of `grapevine explain`. For each shared subscription that would be routed to another node, asks that node which
 * member would receive the message. `chosenClient` stays null if that node does not respond.
 */
export async function withRemoteGroupMembers(
  client: AdminClient,
  question: InputOf<typeof routingOps.explain>,
  explanation: ExplanationView,
): Promise<ExplanationView> {
  const { nodeId, groups } = explanation
  const chosen = new Set(groups.list.flatMap(({ chosenNode }) => chosenNode ?? []))
  chosen.delete(nodeId)
  const names = [...chosen]
  const answers = await Promise.all(
    names.map(async name => {
      try {
        // `clientOf` throws for an id that `grapevine nodes` does not list, such as a worker's, so fall back to the proxy.
        const member = await clientOf(client, name).catch(() => client.viaProxy(name))
        return await member.call(routingOps.explain, question)
      } catch {
        return undefined // the node is down, or rejects this token
      }
    }),
  )
  const list = groups.list.map(group => {
    if (group.chosenClient !== null) return group
    const there = answers[names.indexOf(group.chosenNode ?? '')]
    const same = there?.groups.list.find(
      other => other.group === group.group && other.filter === group.filter,
    )
    return { ...group, chosenClient: same?.clientHere ?? null }
  })
  return { ...explanation, groups: { ...groups, list } }
}
