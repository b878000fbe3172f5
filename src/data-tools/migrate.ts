/**
 * Converts the data directory of a stopped node from the embedded coordination store to etcd.
 *
 * During the import the directory's marker file says `migrating`, so no node starts on it. The embedded store's records
 * are deleted only once the marker says `etcd`, so an interrupted migration can be repeated.
 */
import { rm } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { coordinationKeys, type CoordinationKeys } from '../../coordination/records/keys.ts'
import { decodeMode } from '../../coordination/records/mode-record.ts'
import type { NodeConfig } from '../config/schema.ts'
import {
  clusterConflict,
  configError,
  foreignDataDir,
  GrapevineError,
  systemErrorCode,
} from '../../core/errors.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { Store, StorePage } from '../../core/ports/storage/store.ts'
import { assertMarkerMatches, dataDirId, readMarker, writeMarker } from '../node/data-dir.ts'
import { openCoordination } from '../node/wiring/open-coordination.ts'
import { openNodeCoordination } from '../node/wiring/node-coordination.ts'
import { openSharedCoordination } from '../node/wiring/shared-coordination.ts'
import { isTrialDirectory } from '../node/wiring/trial.ts'
import { systemPorts } from '../system/system-ports.ts'
import { workerIndices } from '../config/worker-plan.ts'
import { importIntoCluster, planImport, type ImportReport, type Progress } from './cluster-import.ts'
import { readSettings } from '../backup/cluster-settings.ts'
import type { MemberState } from './member-records.ts'
import { rewriteRows } from './stored-sessions.ts'
import { openWorkerStore, type WorkerStore } from './worker-stores.ts'

export interface MigrateOptions {
  /** If true, a session or queue that also exists in the cluster is discarded here instead of failing the migration. */
  readonly discardConflicts: boolean
  readonly isDryRun: boolean
  readonly logger: Logger
  readonly progress: Progress
}

/** Migrates the node to etcd. Returns undefined if it already uses etcd. Rejects with a `GrapevineError`. */
export async function migrate(
  config: NodeConfig,
  options: MigrateOptions,
): Promise<ImportReport | undefined> {
  const { cluster, id, dataDir } = config.node
  if (config.coordination.store !== 'etcd')
    throw configError(
      'coordination.store: migrate needs the configuration that the node will use afterwards; set it to etcd, and set coordination.etcd.endpoints',
    )
  const marker = await readMarker(dataDir)
  if (marker?.['node'] === undefined)
    throw foreignDataDir(
      `${resolve(dataDir)} is not the data directory of a node, so there is nothing to migrate; check node.dataDir`,
    )
  const isPending = marker['coordination'] === 'embedded' || marker['coordination'] === 'migrating'
  const identity = { cluster, node: id, coordination: 'etcd' } as const
  assertMarkerMatches(dataDir, isPending ? { ...marker, coordination: 'etcd' } : marker, identity)
  const ports = systemPorts(options.logger)
  const first = await openWorkerStore(config, 0, ports.clock).catch((error: unknown) => {
    if (systemErrorCode(error) !== 'DATA_DIR_LOCKED') throw error
    throw new GrapevineError(
      'DATA_DIR_LOCKED',
      `${resolve(dataDir)} is in use; stop the node before you migrate it`,
    )
  })
  const workers = [first]
  try {
    for (const index of await workerIndices(dataDir))
      workers.push(await openWorkerStore(config, index, ports.clock))
    const report = isPending
      ? await convert(config, workers, first.store, { ...options, ...ports })
      : undefined
    if (options.isDryRun) return report
    await rewriteRows(first.store, 'coordination/', key =>
      key === 'coordination/epoch' ? undefined : { type: 'del', key },
    )
    await rm(join(dataDir, 'coordination'), { recursive: true, force: true })
    return report
  } finally {
    for (const { store } of workers) await store.close()
  }
}

async function convert(
  config: NodeConfig,
  workers: readonly WorkerStore[],
  firstStore: Store,
  options: MigrateOptions & BasePorts,
): Promise<ImportReport> {
  const { cluster, dataDir } = config.node
  const keys = coordinationKeys(cluster)
  const settings = await readEmbeddedSettings(dataDir, firstStore, keys, options)
  const disks = new Map<string, string | undefined>()
  for (const { dir } of workers) disks.set(dir, (await dataDirId(dir)).split('.')[0])
  const checkMember = ({ member, isRunning, last }: MemberState, { dir }: WorkerStore): void => {
    // The id is also free if an interrupted migration has already registered this directory under it.
    const isFree = last === undefined || last.isRetired || last.dataDirId?.split('.')[0] === disks.get(dir)
    if (isFree && !isRunning) return
    throw clusterConflict(
      `the cluster already has a node named ${member}; drain and stop it, or run "grapevine nodes forget ${member}" if it is permanently lost; then repeat this command`,
    )
  }
  const setCoordination = async (dir: string, node: string, coordination: string): Promise<void> =>
    writeMarker(dir, { ...(await readMarker(dir)), cluster, node, coordination })
  const etcd = await openCoordination(config, firstStore, options)
  try {
    const context = {
      ...options,
      store: etcd.coordinationStore,
      keys,
      workers,
      settings,
      checkMember,
      isStandalone: true,
      isTrial: await isTrialDirectory(dataDir),
    }
    const plan = await planImport(context)
    if (!options.discardConflicts) assertNoConflicts(plan)
    if (options.isDryRun) return plan
    await setCoordination(dataDir, config.node.id, 'migrating')
    const report = await importIntoCluster(context, plan)
    // The marker file of the top directory, which is worker 0's, comes last, because it declares the migration complete.
    for (const { dir, nodeId } of workers.toReversed()) await setCoordination(dir, nodeId, 'etcd')
    return report
  } finally {
    await etcd.close()
  }
}

async function readEmbeddedSettings(
  dataDir: string,
  store: Store,
  keys: CoordinationKeys,
  ports: Parameters<typeof openNodeCoordination>[2],
): Promise<StorePage> {
  // The nodes of `grapevine dev` share a store beside their directories.
  const parent = dirname(resolve(dataDir))
  const { kind, coordination } = (await readMarker(parent).catch(() => undefined)) ?? {}
  const embedded =
    kind === 'dev' && coordination === 'embedded'
      ? await openSharedCoordination(join(parent, 'coordination'))
      : await openNodeCoordination(dataDir, store, ports)
  const settings = await readSettings(embedded.coordinationStore, keys).finally(() => embedded.close())
  // Unless an operator has switched the mode, `routing.mode` of the new configuration decides it.
  return settings.filter(([key, value]) => key !== keys.mode || decodeMode(value)?.last !== undefined)
}

function assertNoConflicts(plan: ImportReport): void {
  const { conflictingSessions, examples, conflictingQueues: queues } = plan
  const sessions = [...examples]
  if (conflictingSessions > sessions.length) sessions.push(`${conflictingSessions - sessions.length} more`)
  const conflicts: string[] = []
  if (sessions.length > 0) conflicts.push(`sessions with the same client ids (${sessions.join(', ')})`)
  if (queues.length > 0) conflicts.push(`queues with the same names (${queues.join(', ')})`)
  if (plan.hasConflictingDirectory)
    conflicts.push('its own users and roles (move these with grapevine users export and import)')
  if (conflicts.length === 0) return
  throw clusterConflict(
    `the cluster already has ${conflicts.join(' and ')}; nothing was changed; remove them from the cluster, or pass --discard-conflicts to keep them and discard this node's`,
  )
}
