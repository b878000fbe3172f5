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

  describe('tells a replica only of positions that the disk has recorded:', () => {
    let disk: LevelStore
    let store: ReplicatedStore
    let target: {
      confirmed: number
      takesGroup: boolean
      take(group: ChangeGroup): void
      onWritten(number: number): void
    }
    /** The number and keys of each group. */
    let groups: (number | string)[][]
    let written: number[]

    async function open(): Promise<void> {
      disk = await openLevelStore(dir)
      store = new ReplicatedStore(disk)
      await store.openChangeLog({ machineRun: '', entriesMax: 10, keepsPosition: true })
    }

    beforeEach(async () => {
      await open()
      groups = []
      written = []
      target = {
        confirmed: Infinity,
        takesGroup: true,
        take: ({ number, operations }) => groups.push([number, ...operations.map(({ key }) => key)]),
        onWritten: number => written.push(number),
      }
      store.position?.begin(1)
      store.replicateTo(target, clock)
      await store.flush()
    })
    afterEach(() => disk.close())

    it('a change is sent before its local commit, and reported as written after it', async () => {
      const pause = await disk.snapshot()
      const sequence = store.append([put('session/a/0')])
      await setImmediate()
      assert.deepEqual([groups, written], [[[sequence, 'session/a/0']], []])
      assert.ok(store.committed < sequence)
      await pause.close()
      await store.flush()
      assert.deepEqual(written, [sequence])
    })

    it('a change that is on the disk does not wait for the local write of a later one in its group', async () => {
      target.takesGroup = false
      const first = store.append([put('session/a/0')])
      await disk.flush()
      const pause = await disk.snapshot()
      const second = store.append([put('session/b/0')])
      target.takesGroup = true
      store.settle()
      assert.deepEqual([groups, written], [[[second, 'session/a/0', 'session/b/0']], []])
      assert.equal(store.committed, first)
      await pause.close()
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
