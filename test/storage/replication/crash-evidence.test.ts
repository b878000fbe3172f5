import assert from 'node:assert/strict'
import { readdir, rm, stat, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import type { LevelStore } from '../../../src/storage/level-store.ts'
import { localReplicaStores } from '../../../src/storage/replication/local-replica-stores.ts'
import { ReplicatedStore, type ChangeGroup } from '../../../src/storage/replication/replicated-store.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { openLevelStore, temporaryDir } from '../harnesses.ts'
import { sealed } from './replication-lab.ts'

const put = (key: string) => ({ type: 'put', key, value: sealed(key, 'x'), isNew: true }) as const

describe('Replication on LevelDB', () => {
  const clock = new SystemClock()
  let dir: string

  beforeEach(async () => (dir = await temporaryDir()))
  afterEach(() => rm(dir, { recursive: true }))

  it('remembers a replica’s torn log across restarts of its host, until that is cleared', async () => {
    const restarted = () => localReplicaStores(dir, { clock, sync: 'never', syncIntervalMs: 100 })
    const replica = await restarted().open('a')
    replica.append([put('session/a/0')])
    await replica.close()
    const log = join(dir, 'a', (await readdir(join(dir, 'a'))).find(file => file.endsWith('.log')) ?? '')
    await truncate(log, (await stat(log)).size - 1)
    for (let start = 0; start < 2; start++) {
      assert.equal(await restarted().hasTornLog('a'), true)
      await (await restarted().open('a')).close()
    }
    await restarted().clearTornLog('a')
    assert.equal(await restarted().hasTornLog('a'), false)
  })

  describe('keeps a replica from getting ahead of the disk:', () => {
    let disk: LevelStore
    let store: ReplicatedStore
    let target: { confirmed: number; takesGroup: boolean; take(group: ChangeGroup): void }
    /** The number and keys of each group. */
    let groups: (number | string)[][]

    async function open(): Promise<void> {
      disk = await openLevelStore(dir)
      store = new ReplicatedStore(disk)
      await store.openChangeLog({ machineRun: '', entriesMax: 10, keepsPosition: true })
    }

    beforeEach(async () => {
      await open()
      groups = []
      target = {
        confirmed: Infinity,
        takesGroup: true,
        take: ({ number, operations }) => groups.push([number, ...operations.map(({ key }) => key)]),
      }
      store.position?.begin(1)
      store.replicateTo(target)
      await store.flush()
    })
    afterEach(() => disk.close())

    it('no change is sent while its local write is in progress', async () => {
      const committedAtSend: number[] = []
      target.take = () => committedAtSend.push(disk.committed)
      const sequence = store.append([put('session/a/0')])
      await store.flush()
      assert.deepEqual(committedAtSend, [sequence])
    })

    it('a change waits for its local write, and earlier changes do not wait for it', async () => {
      target.takesGroup = false
      const written = store.append([put('session/a/0')])
      await disk.flush()
      const pause = await disk.snapshot()
      const waiting = store.append([put('session/b/0')])
      target.takesGroup = true
      store.settle()
      await setImmediate()
      assert.deepEqual(groups.splice(0), [[written, 'session/a/0']])
      assert.equal(store.committed, written)
      await pause.close()
      await store.flush()
      assert.deepEqual(groups, [[waiting, 'session/b/0']])
    })

    it('the disk’s position includes a write of retained messages that a group covers', async () => {
      target.takesGroup = false
      for (const key of ['session/a/0', 'retained/t']) {
        store.append([put(key)])
        await disk.flush()
      }
      target.takesGroup = true
      store.settle()
      await disk.close()
      await open()
      assert.deepEqual(groups, [[store.position?.atStart.number, 'session/a/0']])
    })

    it('the disk’s position includes a write of retained messages that precedes the end of a resync', async () => {
      store.append([put('retained/t')])
      await store.flush()
      store.pass()
      const syncedAt = store.appended
      await disk.close()
      await open()
      assert.equal(store.position?.atStart.number, syncedAt)
    })

    it('the disk’s position includes changes that cancel each other out', async () => {
      store.append([put('session/a/0')])
      const last = store.append([{ type: 'del', key: 'session/a/0' }])
      await store.flush()
      assert.deepEqual(groups, [[last, 'session/a/0']])
      await disk.close()
      await open()
      assert.equal(store.position?.atStart.number, last)
    })
  })
})
