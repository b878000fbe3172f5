import { join } from 'node:path'
import { limits } from '../../../core/limits.ts'
import { hasTornLog } from '../../storage/level-log-check.ts'
import { LevelStore } from '../../storage/level-store.ts'
import { LingeringStore } from '../../storage/lingering-store.ts'
import { PacedStore } from '../../storage/paced-store.ts'
import { ReplicatedStore } from '../../storage/replication/replicated-store.ts'
import { storeJournals } from '../../storage/store-journals.ts'
import { writeBufferBytesFor } from '../../storage/write-buffer.ts'
import { bootId, machineRun } from '../../system/boot-id.ts'
import { heapShare } from '../../config/heap-share.ts'
import { SystemResources } from '../../system/system-resources.ts'
import { markIncomplete, saveOpenBootId, wasLeftOpen } from '../data-dir.ts'
import { ResourceMonitor } from '../resource-monitor.ts'
import type { Startup } from './startup.ts'
import { DamageReport } from '../../../core/damage-report.ts'
import { OwnerIntegrity } from '../../storage/integrity/owner-integrity.ts'
import { sparesSettings } from '../../storage/integrity/row-kinds.ts'

export type NodeStorage = Readonly<Awaited<ReturnType<typeof openStorage>>>

/** Starts monitoring heap and disk, and opens the local store in the claimed data directory. */
export async function openStorage({ config, components, ports, closers }: Startup) {
  const { clock, logger } = ports
  const { id: node, dataDir } = config.node
  const room = new ResourceMonitor(
    { resources: new SystemResources(dataDir, heapShare(config)), clock, logger },
    config.storage.freeBytesMin,
  )
  await room.start()
  closers.add(() => room.stop())
  const isReplicated = config.coordination.store === 'etcd' && config.sessions.replicationFactor > 1
  const isTorn = isReplicated && (await hasTornLog(join(dataDir, 'store')))
  const isStandalone = components.coordinationStore === undefined && config.coordination.store === 'embedded'
  const mayLose = isStandalone ? sparesSettings : () => true
  const workers = components.worker?.workers ?? [node]
  const worker = { index: Math.max(0, workers.indexOf(node)), count: workers.length }
  const reclaim = { logger, worker, freeBytesMin: config.storage.freeBytesMin }
  const disk = await LevelStore.open({
    dir: join(dataDir, 'store'),
    ...config.storage,
    clock,
    mayLose,
    reclaim,
    writeBufferBytes: writeBufferBytesFor(config.retained.messagesMax ?? 0),
  })
  const integrity = new OwnerIntegrity(disk, {
    ...config.storage,
    ...ports,
    isStandalone,
    report: new DamageReport(),
  })
  const replicated = isReplicated ? new ReplicatedStore(integrity.store) : undefined
  const boot = await bootId()
  closers.add(async () => {
    await (replicated ?? integrity.store).close()
    // Keep an earlier boot's unclean-shutdown marker for the next start, if this start failed before `openMembership` handled it.
    if (!(await wasLeftOpen(dataDir, boot))) await saveOpenBootId(dataDir, undefined)
  })
  if (isTorn) await markIncomplete(dataDir)
  await replicated?.openChangeLog({
    machineRun: await machineRun(config.storage.sync),
    bootId: boot,
    entriesMax: limits.changeLogEntriesMax,
    keepsPosition: true,
  })
  const store = new PacedStore(new LingeringStore(replicated ?? integrity.store, clock, isReplicated))
  closers.add(() => store.close())
  const journals = storeJournals(store, logger, { disk, integrity, secret: ports.random.uint32() })
  return { room, disk, reclaim, integrity, replicated, journals, boot }
}
