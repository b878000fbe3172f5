import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { Replica } from '../../../src/storage/replication/replica.ts'
import { ReplicatedStore } from '../../../src/storage/replication/replicated-store.ts'
import { openLevelStore, temporaryDir } from '../harnesses.ts'
import { sealed } from './replication-lab.ts'

const batchMode = (bootId: string) => ({ machineRun: bootId, bootId })
const alwaysMode = (bootId: string) => ({ machineRun: '', bootId })
type Mode = ReturnType<typeof batchMode>

describe('A change of storage.sync from batch to always', () => {
  const random = new SeededRandom(1)
  let dir: string

  beforeEach(async () => (dir = await temporaryDir()))
  afterEach(() => rm(dir, { recursive: true }))

  /** Opens the replica, completes it if it is new, and returns its name. */
  async function replicaName(mode: Mode): Promise<string> {
    const replica = await Replica.open(await openLevelStore(dir), { ...mode, random, changesBytesMax: 1e6 })
    if (replica.name === '') {
      replica.take(1, { type: 'compare' })
      replica.take(1, { type: 'level', number: 1, run: undefined })
    }
    await replica.close()
    return replica.name
  }

  it('keeps a replica eligible for failover, also after a later reboot', async () => {
    const name = await replicaName(batchMode('first boot'))
    assert.equal(await replicaName(alwaysMode('first boot')), name)
    assert.equal(await replicaName(alwaysMode('second boot')), name)
  })

  it('renames a replica if the machine has rebooted at the same time', async () => {
    const name = await replicaName(batchMode('first boot'))
    assert.notEqual(await replicaName(alwaysMode('second boot')), name)
  })

  for (const [bootId, keys] of [
    ['first boot', ['session/a/0']],
    ['second boot', undefined],
  ] as const)
    it(`${keys === undefined ? 'discards' : 'keeps'} the change log in the ${bootId}`, async () => {
      const open = async (mode: Mode): Promise<ReplicatedStore> => {
        const store = new ReplicatedStore(await openLevelStore(dir))
        await store.openChangeLog({ ...mode, entriesMax: 10 })
        await store.flush()
        return store
      }
      const before = await open(batchMode('first boot'))
      const position = before.appended
      before.append([{ type: 'put', key: 'session/a/0', value: sealed('session/a/0', 'x') }])
      await before.close()
      const after = await open(alwaysMode(bootId))
      await after.close()
      assert.deepEqual(after.changeLog?.since(before.changeLog?.run ?? '', position)?.keys, keys)
    })
})
