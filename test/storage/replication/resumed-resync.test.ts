import assert from 'node:assert/strict'
import { cp, rename, rm } from 'node:fs/promises'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import type { CrashDisk } from '../../../sim/world/crash-disk.ts'
import { ReplicatedStore } from '../../../src/storage/replication/replicated-store.ts'
import { isReplicated } from '../../../src/storage/replication/replicated-keys.ts'
import { openLevelStore, temporaryDir } from '../harnesses.ts'
import { ReplicationLab, sealed } from './replication-lab.ts'

describe('The resync of a replica after its owner restarts', () => {
  describe('sends only the changed rows', () => {
    it('if the replica is already identical, in which case no row is sent, even after the replica host restarts', async () => {
      const lab = await filledLab()
      await lab.restartOwner()
      assert.deepEqual(await resync(lab), [])
      lab.cut()
      await lab.restartOwner({ whileDown: () => lab.closeFollower() })
      await lab.restartFollower(false)
      assert.deepEqual(await resync(lab), [])
    })

    it('if the replica missed writes made by several runs of the owner', async () => {
      const lab = await filledLab()
      lab.closeFollower()
      lab.put('session/new/0', 'x')
      await lab.advance(50)
      await lab.restartOwner()
      lab.delete('session/1/0')
      await lab.advance(50)
      await lab.restartOwner()
      await lab.restartFollower(false)
      assert.deepEqual(await resync(lab), ['session/1/0', 'session/new/0'])
    })

    it('after more writes of retained messages than the change log has entries', async () => {
      const lab = await filledLab()
      for (let i = 0; i < 150; i++) {
        lab.put(`retained/${i}`, 'x')
        await lab.advance(20)
      }
      await lab.restartOwner()
      assert.deepEqual(await resync(lab), [])
    })

    it('if the replica has writes that the owner lost in its crash', async () => {
      const lab = await aheadLab()
      await lab.restartOwner()
      assert.deepEqual(await resync(lab), ['session/1/0', 'session/new/0'])
    })
  })

  describe('compares all rows', () => {
    const comparesAfter = (what: string, event: (lab: ReplicationLab) => Promise<void>): void => {
      it(what, async () => {
        const lab = await filledLab()
        await event(lab)
        assert.equal(await resync(lab), 'compared')
      })
    }

    comparesAfter('after a reboot of the owner', lab => lab.restartOwner({ isMachine: true }))

    comparesAfter('after a reboot of the replica host', async lab => {
      lab.syncFollower()
      await lab.restartFollower(true)
      await lab.advance(200)
      await lab.restartOwner()
    })

    comparesAfter('after another program has changed the store', lab =>
      lab.restartOwner({ whileDown: () => changeOutside(lab.ownerDisk) }),
    )

    comparesAfter('after another program has changed the replica', async lab => {
      changeOutside(lab.followerDisk)
      await lab.restartFollower(false)
      lab.put('session/2/0', 'later')
      await lab.advance(200)
      await lab.restartOwner()
    })

    comparesAfter('after the owner was rolled back to a snapshot from an earlier run', async lab => {
      const { ownerDisk: disk } = lab
      const { entries, lastOpening } = { entries: new Map(disk.entries), lastOpening: disk.lastOpening }
      await lab.restartOwner()
      lab.put('session/1/0', 'later')
      await lab.advance(200)
      const whileDown = (): void => {
        disk.entries.clear()
        for (const [key, value] of entries) disk.entries.set(key, value)
        disk.lastOpening = lastOpening
      }
      await lab.restartOwner({ whileDown })
    })

    comparesAfter('if the replica lacks more writes than the change log of the owner holds', async lab => {
      lab.cut()
      for (let i = 0; i < 200; i++) lab.put(`session/${i}/0`, 'later')
      await lab.advance(50)
      await lab.restartOwner()
    })

    for (const damage of ['corrupt', 'missing'])
      comparesAfter(`if an entry of the change log is ${damage}`, async lab => {
        lab.cut()
        for (const client of [1, 2, 3]) lab.put(`session/${client}/0`, 'later')
        await lab.advance(50)
        const { entries } = lab.ownerDisk
        const key = [...entries.keys()].filter(other => other.startsWith('sequence/')).at(-2) as string
        if (damage === 'missing') entries.delete(key)
        else entries.set(key, (entries.get(key) as Uint8Array).subarray(1))
        await lab.restartOwner()
      })

    comparesAfter('with a replica host whose release cannot resync from a change log', async lab => {
      lab.isHostOld = true
      await lab.restartOwner()
    })

    it('if the replica has writes that the owner lost, and its host has restarted since', async () => {
      const lab = await aheadLab()
      await lab.restartOwner({ whileDown: () => lab.closeFollower() })
      await lab.restartFollower(false)
      assert.equal(await resync(lab), 'compared')
    })
  })
})

describe('The change log in LevelDB', () => {
  const put = (key: string) => ({ type: 'put', key, value: sealed(key, 'x'), isNew: true }) as const

  /** Makes several writes, closes the store, runs `between`, and returns the keys logged as changed after the first write. */
  async function changedAfter(between: (dir: string) => Promise<void>): Promise<unknown> {
    const parent = await temporaryDir()
    const dir = `${parent}/store`
    const open = async (): Promise<ReplicatedStore> => {
      const store = new ReplicatedStore(await openLevelStore(dir))
      await store.openChangeLog({ machineRun: '', entriesMax: 10 })
      return store
    }
    try {
      const first = await open()
      const position = first.append([put('session/a/0')])
      await first.flush()
      // The put and the delete cancel out before reaching the disk. They must still be logged, because a replica can receive such a put.
      first.append([put('session/brief/0')])
      first.append([{ type: 'del', key: 'session/brief/0' }])
      await first.flush()
      first.append([put('session/b/0'), put('retained/t')])
      await first.close()
      await between(dir)
      const second = await open()
      await second.close()
      return second.changeLog?.since(first.changeLog?.run ?? '', position)?.keys
    } finally {
      await rm(parent, { recursive: true })
    }
  }

  it('lists the replicated keys that an earlier run of the process changed', async () => {
    const keys = await changedAfter(() => Promise.resolve())
    assert.deepEqual(keys, ['session/brief/0', 'session/brief/0', 'session/b/0'])
  })

  it('is discarded after the store was opened without a change log, as by an earlier release', async () => {
    assert.equal(await changedAfter(async dir => (await openLevelStore(dir)).close()), undefined)
  })

  it('is discarded after the directory was restored from a copy', async () => {
    const restore = async (dir: string): Promise<void> => {
      await cp(dir, `${dir}.copy`, { recursive: true, preserveTimestamps: true })
      await rm(dir, { recursive: true })
      await rename(`${dir}.copy`, dir)
    }
    assert.equal(await changedAfter(restore), undefined)
  })
})

async function filledLab(): Promise<ReplicationLab> {
  const lab = await ReplicationLab.begin(new SeededRandom(7))
  for (let i = 0; i < 20; i++) lab.put(`session/${i}/0`, 'first')
  await lab.link()
  await lab.advance(200)
  return lab
}

/** Returns a lab whose replica has two writes that the owner's disk has lost. */
async function aheadLab(): Promise<ReplicationLab> {
  const lab = await filledLab()
  const { ownerDisk: disk } = lab
  const before = new Map(disk.entries)
  lab.put('session/new/0', 'x')
  lab.delete('session/1/0')
  await lab.advance(50)
  disk.entries.clear()
  for (const [key, value] of before) disk.entries.set(key, value)
  return lab
}

function changeOutside(disk: CrashDisk): void {
  disk.entries.set('session/1/0', sealed('session/1/0', 'changed outside'))
  disk.lastOpening = 'another program'
}

/** Asserts that the replica becomes equal to the store. Returns the keys of the rows sent, unless all rows were compared. */
async function resync(lab: ReplicationLab): Promise<'compared' | readonly string[]> {
  await lab.advance(500)
  const rows = ({ entries }: CrashDisk) =>
    new Map([...entries].filter(([key]) => isReplicated(key)).map(([key, value]) => [key, [...value]]))
  assert.deepEqual(rows(lab.followerDisk), rows(lab.ownerDisk))
  assert.ok(lab.isInSync)
  if (lab.sent.some(({ type }) => type === 'compare')) return 'compared'
  assert.ok(lab.sent.some(({ type }) => type === 'level'))
  return lab.sent
    .flatMap(frame => (frame.type === 'rows' ? frame.operations.map(({ key }) => key) : []))
    .sort()
}
