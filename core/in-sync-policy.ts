/** When a write that must be replicated waits for an in-sync replica (PROTOCOL 16.4). `if-possible`: while another machine can hold one. */
export type InSyncPolicy = 'never' | 'if-possible' | 'always'

/** Interprets `sessions.replicationFactor` and `sessions.inSyncReplicasMin`. */
export function inSyncPolicyOf(
  replicationFactor: number,
  inSyncReplicasMin: number | undefined,
): InSyncPolicy {
  if (inSyncReplicasMin !== undefined) return inSyncReplicasMin > 1 ? 'always' : 'never'
  // With a sole replica, every restart of its host would pause the node.
  return replicationFactor > 2 ? 'if-possible' : 'never'
}
