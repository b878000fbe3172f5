import assert from 'node:assert/strict'
import { ClusterDirectory } from '../../coordination/directory/cluster-directory.ts'
import { DirectoryCache } from '../../coordination/directory/directory-cache.ts'
import {
  readDirectory,
  recordOperation,
  rewriteDirectory,
} from '../../coordination/directory/stored-directory.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { directoryLimits, type DirectoryEvent, type UserRecord } from '../../core/ports/directory.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { SimCoordinationService } from '../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { silentLogger as logger } from '../support/silent-logger.ts'
import { CutOffStore } from './support/cut-off-store.ts'

describe('ClusterDirectory', () => {
  const keys = coordinationKeys('test')
  const random = new SeededRandom(1)
  let clock: VirtualClock
  let service: SimCoordinationService

  beforeEach(() => {
    clock = new VirtualClock()
    service = new SimCoordinationService(clock)
  })

  const settled = async <T>(work: Promise<T>): Promise<T> =>
    (await Promise.all([work, clock.advance(20_000)]))[0]
  const add = (to: ClusterDirectory, name: string) => to.write(() => [{ kind: 'users', name, record: {} }])
  const remove = (from: ClusterDirectory, name: string) => from.write(() => [{ kind: 'users', name }])

  async function join({ isDeaf = false, awaited = [] as string[] } = {}): Promise<ClusterDirectory> {
    const store = new CutOffStore(service.connect(), clock)
    const epoch = { current: 1, isCurrent: () => Promise.resolve(true), isSettling: () => false, awaited }
    const member = new ClusterDirectory(
      {
        store,
        keys,
        clock,
        random,
        logger,
        epoch,
      },
      new DirectoryCache(),
    )
    await settled(member.follower.start())
    if (isDeaf) store.silenceWatches()
    return member
  }

  it('orders the concurrent writes of several members', async () => {
    const members = [await join(), await join(), await join()]
    await settled(Promise.all(members.flatMap((member, i) => [add(member, `a${i}`), add(member, `b${i}`)])))
    for (const { cache } of [...members, await join()])
      assert.deepEqual([cache.sequence, cache.count('users')], [6, 6])
  })

  it('applies a head from a peer, and after a gap reads everything without reporting deletions', async () => {
    const [writer, deaf] = [await join(), await join({ isDeaf: true })]
    // Virtual time stands still here, so no store request can complete.
    await deaf.receive((await settled(add(writer, 'ann')))!)
    assert.deepEqual(deaf.cache.names('users'), ['ann'])
    const events: DirectoryEvent[] = []
    deaf.cache.watch(async more => void events.push(...more))
    await settled(remove(writer, 'ann'))
    await settled(deaf.receive((await settled(add(writer, 'bob')))!))
    assert.deepEqual(deaf.cache.names('users'), ['bob'])
    assert.deepEqual(
      events,
      ['ann', 'bob'].map(name => ({ kind: 'users', name, isDeleted: false })),
    )
  })

  it('repairs a store that was rolled back, so that a deleted user stays deleted', async () => {
    const members = [await join(), await join()] as const
    const context = { store: service.connect(), keys }
    await settled(add(members[0], 'deleted'))
    const backup = await settled(readDirectory(context))
    await settled(Promise.all([remove(members[0], 'deleted'), add(members[1], 'added')]))
    const { entry } = await settled(context.store.get(keys.directoryHead))
    await settled(rewriteDirectory(context, backup, entry?.modRevision ?? 0))
    for (const { cache } of [...members, await join()]) assert.deepEqual(cache.names('users'), ['added'])
  })

  it('never activates the records of an interrupted restore', async () => {
    const success = [recordOperation(keys, 'users/leftover', '{}')]
    await settled(service.connect().transact({ compare: [], success, failure: [] }))
    await settled(add(await join(), 'ann'))
    assert.deepEqual((await join()).cache.names('users'), ['ann'])
  })

  it('refuses writes while a node that may have a newer cache is awaited', async () => {
    const write = add(await join({ awaited: ['b'] }), 'ann')
    await settled(assert.rejects(write, { code: 'COORDINATION_UNAVAILABLE', message: /nodes forget/ }))
  })

  it('lets users be disabled and deleted when it is full, but not grow', async () => {
    const member = await join()
    const put = (name: string, record: UserRecord) => member.write(() => [{ kind: 'users', name, record }])
    const names = ['ann', 'bob', 'cay']
    for (const name of names) await settled(add(member, name))
    const { cache } = member
    cache.replace(cache.head!, cache.snapshot().set('roles/filler', ' '.repeat(directoryLimits.totalBytes)))
    for (const name of names) await settled(put(name, { disabled: true }))
    await settled(remove(member, 'bob'))
    await settled(assert.rejects(put('ann', { disabled: true, superuser: true }), { reason: 'full' }))
    await settled(assert.rejects(put('dan', { disabled: true }), { reason: 'full' }))
  })
})
