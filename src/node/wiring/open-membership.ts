import { waitForRestores } from '../../../coordination/members/pending-restores.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { checkDisk } from '../../../coordination/replication/disk-check.ts'
import { RestartNotice } from '../../../coordination/replication/restart-notice.ts'
import { systemErrorCode } from '../../../core/errors.ts'
import { isMeshAnswering } from '../../mesh/is-listening.ts'
import {
  dataDirId,
  discardsReplica,
  lastJoinedName,
  lockId,
  saveOpenBootId,
  wasLeftOpen,
} from '../data-dir.ts'
import { PROCESS_ID } from './early-restart-notice.ts'
import { joiningName } from './joining-name.ts'
import { openNodeCoordination } from './node-coordination.ts'
import { guardCoordination, type OpenedCoordination } from './open-coordination.ts'
import type { NodeStorage } from './open-storage.ts'
import type { Startup } from './startup.ts'
import { startsAsTrial } from './trial.ts'

export type NodeMembership = Readonly<Awaited<ReturnType<typeof openMembership>>>

/**
 * Opens an embedded store if needed, postpones failover while the node starts, checks the disk, and determines the member id to join under.
 * `crashes` is `CrashHistory.loopLength`.
 */
export async function openMembership(
  { config, components, ports, closers }: Startup,
  { disk, integrity, replicated, journals, boot }: NodeStorage,
  etcd: OpenedCoordination | undefined,
  crashes = 0,
) {
  const { id, cluster, dataDir } = config.node
  let { coordinationStore } = etcd ?? components
  // No other node can join a standalone one, so it needs neither a mesh nor replication.
  const isStandalone = coordinationStore === undefined && config.coordination.store === 'embedded'
  if (coordinationStore === undefined) {
    const own = await openNodeCoordination(dataDir, journals.store, ports, config.storage)
    coordinationStore = own.coordinationStore
    closers.add(() => own.close())
  }
  const coordination = guardCoordination(coordinationStore, cluster, ports, closers)
  const context = { ...ports, store: coordination.coordinationStore, keys: coordinationKeys(cluster) }
  const isTrial = await startsAsTrial(context, dataDir)
  if (!isTrial) await waitForRestores(context)

  const ownDirId = await dataDirId(dataDir)
  const lastName = await lastJoinedName(dataDir, id)
  const restartNotice = replicated && new RestartNotice(context, config.sessions.restartGraceMs, PROCESS_ID)
  closers.add(() => restartNotice?.stopRenewing())
  await restartNotice?.announceStart(lastName, ownDirId, () => disk.rowsRead, crashes)
  const isDamaged = await integrity.needsFailover()
  const diskMark = (await journals.epochMemory.load())?.title
  const past = { disk: ownDirId.split('.')[0] ?? '', lastName, diskMark }
  const { store: storeKind, leaseTtlMs } = config.coordination
  const held = { dataDirId: ownDirId, lockId: storeKind === 'etcd' ? await lockId(dataDir, boot) : undefined }
  if (storeKind === 'etcd') {
    const start = {
      ...past,
      position: replicated?.position?.atStart,
      mayLackWrites: isDamaged || (await wasLeftOpen(dataDir, boot)),
      discardsReplica: await discardsReplica(dataDir),
      leaseTtlMs,
      waitMaxMs: 2 * leaseTtlMs,
    }
    try {
      const outcome = await checkDisk({ ...context, ...held, nodeId: id, isMeshAnswering }, start)
      if (outcome === 'unconfirmed') replicated?.position?.addGap(isDamaged)
    } catch (error) {
      // A refused clone must not postpone the failover of the running node.
      if (systemErrorCode(error) === 'NODE_ID_TAKEN') await restartNotice?.withdraw()
      throw error
    }
  }
  const { nodeId, configuredId } = isStandalone ? { nodeId: id } : await joiningName(context, config, past)
  const mayLoseWrites = replicated !== undefined && config.storage.sync !== 'always'
  await saveOpenBootId(dataDir, mayLoseWrites ? boot : undefined)
  // The fields of `BrokerOptions` that identify the member.
  const identity = { nodeId, configuredId, ...held, isRenamed: nodeId !== lastName }
  return { isStandalone, isTrial, coordination, leaseStandby: etcd?.leaseStandby, restartNotice, identity }
}
