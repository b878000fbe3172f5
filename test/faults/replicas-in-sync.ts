import type { ClusterLab } from './cluster-lab.ts'

/** Resolves when no failover is in progress and every broker has an in-sync replica. */
export async function replicasInSync(
  lab: ClusterLab,
  nodeIds: readonly string[],
  withinMs = 180_000,
): Promise<void> {
  const read = async (name: string): Promise<readonly (number | undefined)[]> => {
    const byNode = await Promise.all(nodeIds.map(nodeId => lab.series(nodeId, name)))
    return byNode.flatMap(values => (values.length === 0 ? undefined : values))
  }
  let seen = ''
  const count = async (): Promise<boolean> => {
    const inSync = await read('grapevine_replica_in_sync')
    const promotedReplicas = await read('grapevine_promoted_replicas')
    seen = `in sync: ${inSync.join()}; promoted replicas: ${promotedReplicas.join()}`
    return inSync.every(value => value === 1) && promotedReplicas.every(value => value === 0)
  }
  await lab.until('every broker has an in-sync replica', count, withinMs).catch((error: unknown) => {
    throw new Error(seen, { cause: error })
  })
}
