/** Keeps trials (src/node/wiring/trial.ts) and real clusters apart when a data directory is imported. */
import { resultOf } from '../../coordination/store/store-calls.ts'
import { clusterConflict, type GrapevineError } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import { isTrialCluster, markAsTrial } from '../node/wiring/trial.ts'
import type { ClusterContext } from './session-records.ts'

/**
 * Throws CLUSTER_CONFLICT if a trial would be imported into a real cluster, or the reverse. A real import may replace a trial that has no
 * members but `members`.
 */
export async function checkTrial(
  cluster: ClusterContext,
  isTrial: boolean,
  members: readonly NodeId[],
): Promise<void> {
  const { store, keys } = cluster
  // Read first, because a concurrent trial restore writes the epoch after its mark.
  const isInUse = (await store.get(keys.epoch)).entry !== undefined
  if (isTrial === (await isTrialCluster(cluster))) return
  if (isTrial) {
    if (isInUse) throw realCluster()
    return
  }
  const { entries } = await store.range(keys.incarnations)
  const others = entries
    .flatMap(({ key }) => keys.parseIncarnation(key) ?? [])
    .filter(id => !members.includes(id))
  if (others.length > 0)
    throw clusterConflict(
      `the configured etcd holds a trial of this cluster (${others.join(', ')}); restore this node with --trial too, or use another etcd`,
    )
}

/** Records whether the cluster is a trial. Call it after `checkTrial`, and before the store gets an epoch. */
export async function recordTrial(cluster: ClusterContext, isTrial: boolean): Promise<void> {
  const { store, keys } = cluster
  if (!isTrial)
    resultOf(
      await store.transact({ compare: [], success: [{ type: 'delete', key: keys.trial }], failure: [] }),
    )
  else if (!(await markAsTrial(cluster))) throw realCluster()
}

function realCluster(): GrapevineError {
  return clusterConflict(
    'the configured etcd already holds this cluster, which a trial must not touch; set coordination.etcd.endpoints to an empty scratch etcd',
  )
}
