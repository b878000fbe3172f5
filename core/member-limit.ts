import { limits } from './limits.ts'

/** Returns a warning if the cluster is larger than supported. Promoted replicas, which have `promotedReplica`, do not count. */
export function memberLimitWarning(
  members: readonly { readonly promotedReplica?: string | undefined }[],
): string | undefined {
  const count = members.filter(({ promotedReplica }) => promotedReplica === undefined).length
  if (count <= limits.membersMax) return undefined
  return (
    `the cluster has ${count} members, but at most ${limits.membersMax} are supported, so QoS 2 deduplication may fail after restarts; ` +
    'every worker is a member: run fewer workers or nodes'
  )
}
