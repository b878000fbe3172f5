/**
 * A trial is a cluster made by `grapevine restore --trial`. It runs no connectors or webhooks, so that it cannot disturb production.
 *
 * It is recorded twice. The key in the coordination store covers nodes and workers that join later. The flag in the marker file of each
 * restored data directory keeps that directory out of any other cluster.
 */
import { resolve } from 'node:path'
import type { CoordinationContext } from '../../../coordination/coordination-context.ts'
import { entryOf, isAbsent, resultOf } from '../../../coordination/store/store-calls.ts'
import { foreignDataDir } from '../../../core/errors.ts'
import { readMarker } from '../data-dir.ts'

type Cluster = Pick<CoordinationContext, 'store' | 'keys'>

export async function isTrialDirectory(dataDir: string): Promise<boolean> {
  return (await readMarker(dataDir))?.['trial'] === true
}

export async function isTrialCluster({ store, keys }: Cluster): Promise<boolean> {
  return (await store.get(keys.trial)).entry !== undefined
}

/** Marks an unused store as a trial. Returns false, and writes nothing, if the store holds a cluster that is not a trial. */
export async function markAsTrial({ store, keys }: Cluster): Promise<boolean> {
  const { succeeded, results } = resultOf(
    await store.transact({
      compare: [isAbsent(keys.epoch)],
      success: [{ type: 'put', key: keys.trial, value: new Uint8Array() }],
      failure: [{ type: 'get', key: keys.trial }],
    }),
  )
  return succeeded || entryOf(results[0]) !== undefined
}

/** Resolves to true if a starting node is part of a trial. Throws DATA_DIR_FOREIGN if only its data directory is. */
export async function startsAsTrial(cluster: Cluster, dataDir: string): Promise<boolean> {
  if (!(await isTrialDirectory(dataDir))) return isTrialCluster(cluster)
  if (await markAsTrial(cluster)) return true
  throw foreignDataDir(
    `${resolve(dataDir)} was restored with --trial, but the configured etcd holds a cluster that is not a trial; ` +
      'set coordination.etcd.endpoints to the scratch etcd, or restore the backup again without --trial',
  )
}
