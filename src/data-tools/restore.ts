/**
 * Restores a backup into an empty data directory, and registers that directory in the configured coordination store.
 *
 * During the restore the directory's marker file says `restoring`: no node starts on it, and a repeated restore may
 * clear it. The coordination store is not written before the whole file has been verified.
 */
import { randomUUID } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import {
  addPendingRestores,
  readPendingRestores,
  removePendingRestore,
  type PendingRestore,
} from '../../coordination/members/pending-restores.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import type { ConnectorDefinition } from '../../core/ports/queues.ts'
import type { NodeConfig } from '../config/schema.ts'
import { backupInvalid, clusterConflict, foreignDataDir, systemErrorCode } from '../../core/errors.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import { contentsOf, readMarker, removeMarker, saveJoinedName, writeMarker } from '../node/data-dir.ts'
import { openCoordination } from '../node/wiring/open-coordination.ts'
import type { SharedCoordination } from '../node/wiring/shared-coordination.ts'
import { queueSetting } from '../queues/queue-setting.ts'
import { systemPorts } from '../system/system-ports.ts'
import { WORKERS_DIR } from '../config/worker-plan.ts'
import { openBackup, type BackupHeader, type BackupReader } from '../backup/backup-file.ts'
import { importIntoCluster, planImport, type ImportReport, type Progress } from './cluster-import.ts'
import { queuesIn, readSettings } from '../backup/cluster-settings.ts'
import { readMember, type MemberState } from './member-records.ts'
import { retrying, type ClusterContext } from './session-records.ts'
import { checkTrial } from './trial-import.ts'
import { restoredDirectory, type RestoredDirectory } from './restored-directory.ts'
import { openWorkerStore, type WorkerStore } from './worker-stores.ts'

export interface RestoreOptions {
  /** If true, restores even if another node holds a replica of this one, and discards that replica. */
  readonly discardReplica: boolean
  /** If true, the restored node runs no connectors or webhooks, and only an empty coordination store or another trial is accepted. */
  readonly isTrial?: boolean
  /** False if `node.id` was left at its default, in which case the node id from the backup is used. */
  readonly isNodeIdConfigured: boolean
  readonly logger: Logger
  readonly progress: Progress
  /** All nodes of the cluster backup that the file belongs to. */
  readonly clusterNodes?: readonly PendingRestore[]
}

export interface RestoreReport extends ImportReport {
  readonly header: BackupHeader
  /** Undefined if the backup has no directory, or the cluster keeps a directory that differs from it. */
  readonly directory: RestoredDirectory | undefined
  /** The connectors of the cluster, and those that the node's configuration will create. */
  readonly connectors: readonly ConnectorDefinition[]
  /** The nodes that are still to restore. Undefined unless this restore is part of that of a whole cluster. */
  readonly remaining: readonly string[] | undefined
}

/** Restores the backup in `file`. On failure, deletes the restored files and rejects. */
export async function restore(
  file: string,
  config: NodeConfig,
  options: RestoreOptions,
): Promise<RestoreReport> {
  const backup = await openBackup(file)
  try {
    const { header } = backup
    const id = options.isNodeIdConfigured ? config.node.id : header.node
    const own = { ...config, node: { ...config.node, id } }
    assertSameNode(file, header, own)
    return { ...(await restoreFrom(backup, own, options)), header }
  } finally {
    backup.close()
  }
}

async function restoreFrom(
  backup: BackupReader,
  config: NodeConfig,
  options: RestoreOptions,
): Promise<Omit<RestoreReport, 'header'>> {
  const { isTrial = false, clusterNodes = [], progress } = options
  const trial = isTrial && { trial: true }
  const { id, cluster, dataDir } = config.node
  const { members, coordination } = backup.header
  const ports = systemPorts(options.logger)
  await prepareTarget(config, ports.clock)
  const first = await openWorkerStore(config, 0, ports.clock)
  const workers: WorkerStore[] = [{ ...first, member: members[0] ?? first.member }]
  let opened: SharedCoordination | undefined
  const close = async (): Promise<void> => {
    await opened?.close()
    for (const { store } of workers) await store.close()
  }
  try {
    opened = await openCoordination(config, first.store, ports)
    const context = { ...ports, store: opened.coordinationStore, keys: coordinationKeys(cluster) }
    const checkMember = (state: MemberState): void => assertReplaceable(state, options)
    // Checked again later; this saves unpacking a backup that would be refused.
    await checkTrial(context, isTrial, members)
    for (const member of members) checkMember(await readMember(context, member))

    for (const member of members.slice(1))
      workers.push({ ...(await openWorkerStore(config, workers.length, ports.clock)), member })
    const settings = await unpack(backup, workers, progress)
    for (const { dir, nodeId, member } of workers) {
      if (dir !== dataDir)
        await writeMarker(dir, { cluster, node: nodeId, coordination, id: randomUUID(), ...trial })
      await saveJoinedName(dir, nodeId, member)
    }
    const isStandalone = coordination === 'embedded'
    const importing = { ...context, workers, settings, checkMember, isStandalone, isTrial, progress }
    const plan = await planImport(importing)
    const isPending = await retrying(context, () => joinClusterRestore(context, id, clusterNodes))
    const report = await importIntoCluster({ ...importing, isClusterRestore: isPending }, plan)
    const merged = await retrying(context, () => readSettings(context.store, context.keys, [queueSetting]))
    const queues = new Map(queuesIn(context.keys, merged).map(({ name, connector }) => [name, connector]))
    const connectors = [...queues.values(), ...config.connectors.filter(({ name }) => !queues.has(name))]
    const directory = await retrying(context, () => restoredDirectory(context, settings))
    const remaining = isPending ? await retrying(context, () => removePendingRestore(context, id)) : undefined
    await writeMarker(dataDir, { ...(await readMarker(dataDir)), coordination, ...trial })
    await close()
    return {
      ...report,
      directory,
      remaining,
      connectors: connectors.filter(connector => connector !== undefined),
    }
  } catch (error) {
    await close()
    await clear(config.node)
    throw error
  }
}

/** Begins the restore of a cluster if the store is unused. Returns true if the cluster waits for node `id`. */
async function joinClusterRestore(
  context: ClusterContext,
  id: string,
  nodes: readonly PendingRestore[],
): Promise<boolean> {
  await addPendingRestores(context, nodes)
  const expected = (await readPendingRestores(context)).find(({ nodeId }) => nodeId === id)
  if (expected === undefined) return false
  if (nodes.some(({ nodeId, takenAtMs }) => nodeId === id && takenAtMs !== expected.takenAtMs))
    throw backupInvalid(
      `the cluster is being restored from another backup, of ${new Date(expected.takenAtMs).toISOString()}; use that directory, or name this node's file to mix the two`,
    )
  return true
}

/** Marks the data directory as being restored. It must be missing, empty, or left by an interrupted restore. */
async function prepareTarget(config: NodeConfig, clock: Clock): Promise<void> {
  const { cluster, id, dataDir } = config.node
  if ((await readMarker(dataDir))?.['coordination'] === 'restoring') {
    // Only the store's lock tells an interrupted restore from a running one.
    await openWorkerStore(config, 0, clock).then(
      ({ store }) => store.close(),
      (error: unknown) => {
        if (systemErrorCode(error) === 'DATA_DIR_LOCKED') throw error
      },
    )
    await clear(config.node)
  }
  if ((await readMarker(dataDir)) !== undefined || (await contentsOf(dataDir)).length > 0)
    throw foreignDataDir(
      `${resolve(dataDir)} is not empty, and a restore overwrites nothing; move it away, or choose another directory with --node.dataDir`,
    )
  await writeMarker(dataDir, { cluster, node: id, coordination: 'restoring', id: randomUUID() })
}

/** Deletes the restored files. The marker file goes last, so that after an interruption it still says `restoring`. */
async function clear({ dataDir, id: nodeId }: NodeConfig['node']): Promise<void> {
  for (const name of ['store', WORKERS_DIR]) await rm(join(dataDir, name), { recursive: true, force: true })
  await saveJoinedName(dataDir, nodeId, nodeId)
  await removeMarker(dataDir)
}

/** Writes the workers' rows to their stores, and returns the cluster's settings. */
async function unpack(
  backup: BackupReader,
  workers: readonly WorkerStore[],
  progress: Progress,
): Promise<StorePage> {
  const settings: StorePage[] = []
  for await (const page of backup.section()) settings.push(page)
  for (const { store } of workers) {
    for await (const page of backup.section()) {
      // Flush before the append, not after it, so that the next page is decompressed while this one is written.
      await store.flush()
      store.append(page.map(([key, value]) => ({ type: 'put', key, value })))
      progress('unpacking', backup.share)
    }
    await store.flush()
  }
  await backup.verify()
  return settings.flat()
}

function assertSameNode(file: string, header: BackupHeader, { node, coordination }: NodeConfig): void {
  for (const [key, saved, configured] of [
    ['node.cluster', header.cluster, node.cluster],
    ['node.id', header.node, node.id],
    ['coordination.store', header.coordination, coordination.store],
  ]) {
    if (saved === configured) continue
    const hint =
      saved === 'embedded' && configured === 'etcd'
        ? '; afterwards, grapevine migrate converts it for etcd'
        : ''
    throw backupInvalid(
      `${file} is the backup of a node with ${key} "${saved}", but the configuration has "${configured}"; use that node's configuration${hint}`,
    )
  }
}

function assertReplaceable(
  { member, isRunning, replicaHost }: MemberState,
  { discardReplica }: RestoreOptions,
): void {
  if (isRunning)
    throw clusterConflict(
      `${member} is a member of the cluster: it is running, is failing over, or crashed moments ago; stop it or wait, then repeat this command`,
    )
  if (replicaHost !== undefined && !discardReplica)
    throw clusterConflict(
      `${replicaHost} holds a replica of ${member}, which is newer than any backup; start ${replicaHost} and let ${member} fail over, ` +
        'or pass --discard-replica if that replica is lost or unwanted',
    )
}
