/**
 * Backs up every node of a cluster.
 *
 * All nodes are asked at once, and each pauses its writes for a fixed time after its snapshot. If the last snapshot was taken within that
 * time, the files equal the disks after a crash of the whole cluster. Only durations are compared, so the clocks need not agree.
 */
import { mkdir, rm } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { BACKUP_PAUSE_MS_MAX, SNAPSHOT_AGE_HEADER } from '../../core/backup-pause.ts'
import { backupFailed, errorMessage } from '../../core/errors.ts'
import { isNodeId } from '../../core/ids.ts'
import { statusOps, type ClusterStatusView } from '../../src/schemas/admin/status.ts'
import { nodeFile, writeManifest, type Manifest } from '../../src/backup/manifest.ts'
import type { AdminClient } from '../admin/admin-client.ts'
import { withProgress } from '../waiting.ts'
import { saveBackup } from './save-backup.ts'
import { recoveryOps } from '../../src/schemas/admin/recovery.ts'

const FIRST_PAUSE_MS = 250
/** Lets the nodes release the abandoned snapshots, and catch up on their writes. */
const RETRY_DELAY_MS = 2000

interface Source {
  readonly nodeId: string
  readonly client: AdminClient
}

interface Download {
  readonly nodeId: string
  readonly body: AsyncIterable<Uint8Array>
}

/** Creates `dir`, and deletes it again on failure. `adminUrls` are tried in addition to the addresses that the nodes report. */
export async function backUpCluster(
  client: AdminClient,
  dir: string,
  adminUrls: readonly string[],
  onReceived: (bytes: number) => void,
): Promise<Manifest> {
  const cluster = await fetchStableCluster(client)
  const sources = await withProgress(
    () => 'the admin API of every node',
    Promise.all(cluster.members.map(member => locate(client, member, adminUrls))),
  )
  await mkdir(dir, { mode: 0o700 }).catch((error: unknown) => {
    throw backupFailed(
      `cannot create ${dir} (${errorMessage(error)}); name a new directory in an existing one`,
    )
  })
  const abort = new AbortController()
  try {
    const downloads = await withProgress(
      () => 'all nodes to take their snapshots together',
      takeSnapshots(sources, FIRST_PAUSE_MS, abort.signal),
    )
    if (incarnationsOf(await fetchStableCluster(client)) !== incarnationsOf(cluster))
      throw backupFailed('a node joined, left or restarted as the backup began; retry')
    const saved = await Promise.all(
      downloads.map(({ nodeId, body }) => saveBackup(body, nodeFile(dir, nodeId), onReceived)),
    )
    const nodes = saved.map(({ nodeId, takenAtMs, bytes }) => ({ nodeId, takenAtMs, bytes }))
    const manifest = { cluster: cluster.cluster, isConsistent: true, nodes }
    await writeManifest(dir, manifest)
    return manifest
  } catch (error) {
    abort.abort()
    await rm(dir, { recursive: true, force: true, maxRetries: 3 })
    throw error
  }
}

/** Throws unless all data of the cluster is on ready nodes. Pending members hold none, and are left out. */
async function fetchStableCluster(client: AdminClient): Promise<ClusterStatusView> {
  const status = (await client.call(statusOps.show)).cluster
  const cluster = { ...status, members: status.members.filter(({ isPending }) => isPending !== true) }
  const obstacles = [
    ...cluster.members
      .filter(({ state, promotedReplica }) => state !== 'ready' || promotedReplica !== undefined)
      .map(
        ({ nodeId, state, promotedReplica }) =>
          `${nodeId} is ${promotedReplica === undefined ? state : 'failing over'}`,
      ),
    ...(cluster.offline ?? []).map(({ nodeId }) => `${nodeId} is down`),
  ]
  if (obstacles.length === 0) return cluster
  throw backupFailed(
    `the backup would be incomplete: ${obstacles.join(', ')}; retry when grapevine status shows all nodes ready, or back up single nodes without --all`,
  )
}

function incarnationsOf({ members }: ClusterStatusView): string {
  return members.map(({ nodeId, incarnation }) => `${nodeId} ${incarnation}`).join()
}

/** Finds an admin URL at which this very member responds. A loopback address can lead to a different node. */
async function locate(
  entry: AdminClient,
  { nodeId, startedAtMs, self, adminUrl, adminUrls = [adminUrl] }: ClusterStatusView['members'][number],
  extraUrls: readonly string[],
): Promise<Source> {
  if (!isNodeId(nodeId)) throw backupFailed(`${JSON.stringify(nodeId)} is not a node id; check --admin`)
  if (self) return { nodeId, client: entry }
  if (adminUrl === '')
    throw backupFailed(
      `${nodeId} has no admin port to download its backup from; set its admin.enabled to true`,
    )
  const attempts = [...extraUrls, ...adminUrls].map(async url => {
    const client = entry.at(url)
    const own = (await client.call(statusOps.show)).cluster.members.find(member => member.self)
    if (own?.nodeId !== nodeId || own.startedAtMs !== startedAtMs)
      throw new Error(`${url} is a different node`)
    return { nodeId, client }
  })
  return Promise.any(attempts).catch((error: unknown) => {
    const reasons = (error as AggregateError).errors.map(reason => `\n  ${errorMessage(reason)}`)
    throw backupFailed(
      `cannot reach the admin API of ${nodeId}; set its admin.host to a reachable address, or pass its URL with --admin-urls${reasons.join('')}`,
    )
  })
}

/** Repeats with a longer pause until the snapshots are consistent. Throws BACKUP_FAILED if the longest pause is too short. */
async function takeSnapshots(
  sources: readonly Source[],
  pauseMs: number,
  signal: AbortSignal,
): Promise<readonly Download[]> {
  const attempt = new AbortController()
  signal.addEventListener('abort', () => attempt.abort())
  const sentMs = performance.now()
  const downloads = await Promise.all(
    sources.map(async ({ nodeId, client }) => {
      const { body, headers } = await client.download(recoveryOps.backup, { pauseMs }, attempt.signal)
      // A snapshot whose age is missing counts as late.
      const ageMs = Number(headers.get(SNAPSHOT_AGE_HEADER) ?? -Infinity)
      return { nodeId, body, takenAfterMs: performance.now() - ageMs - sentMs }
    }),
  )
  const late = downloads.filter(({ takenAfterMs }) => takenAfterMs >= pauseMs).map(({ nodeId }) => nodeId)
  if (downloads.length === 1 || late.length === 0) return downloads
  if (pauseMs >= BACKUP_PAUSE_MS_MAX)
    throw backupFailed(
      `the backup would be inconsistent: ${late.join(', ')} took no snapshot within ${pauseMs} ms, so a migrating session could be missing; retry under less load or from a machine closer to the nodes, or back up single nodes without --all`,
    )
  attempt.abort()
  await delay(RETRY_DELAY_MS)
  return takeSnapshots(sources, pauseMs * 2, signal)
}
