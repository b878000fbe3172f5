import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { NodeBackup } from '../../src/backup/node-backup.ts'
import { restore } from '../../src/data-tools/restore.ts'
import { lastJoinedName } from '../../src/node/data-dir.ts'
import { openSharedCoordination } from '../../src/node/wiring/shared-coordination.ts'
import { LevelStore } from '../../src/storage/level-store.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { inProcessNodes, quiet } from './in-process-nodes.ts'
import { eventually } from '../support/polling.ts'

describe('the backup of workers that joined under new member ids', () => {
  const { path, configOf } = inProcessNodes()

  it('restores the member id under which each worker last joined', async () => {
    const clock = new SystemClock()
    const workers = ['a', 'a.w1']
    const coordination = await openSharedCoordination(path('coordination'))
    const { coordinationStore } = coordination
    const [disks, backups]: [LevelStore[], NodeBackup[]] = [[], []]
    try {
      for (const id of workers) {
        const disk = await LevelStore.open({
          dir: path(`${id}-store`),
          sync: 'always',
          syncIntervalMs: 0,
          clock,
        })
        const backup = new NodeBackup({
          ...quiet,
          config: configOf('a'),
          member: `${id}.2`,
          disk,
          scrubber: { verified: pages => pages },
          coordinationStore,
          clock,
        })
        disks.push(disk)
        backups.push(backup)
        await backup.joinWorkers(workers, id, path('sockets'))
      }
      // Retry, because a backup fails if a busy machine makes a worker's snapshot time out.
      await eventually(async () => writeFile(path('backup'), (await backups[0]!.take(0)).bytes))
    } finally {
      for (const open of [...backups, ...disks, coordination]) await open.close()
    }

    const options = { ...quiet, discardReplica: false, isNodeIdConfigured: true }
    await restore(path('backup'), configOf('a', { dir: 'restored' }), options)
    assert.equal(await lastJoinedName(path('restored'), 'a'), 'a.2')
    assert.equal(await lastJoinedName(path('restored/workers/w1'), 'a.w1'), 'a.w1.2')
  })
})
