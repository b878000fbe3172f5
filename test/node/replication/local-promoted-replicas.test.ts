import assert from 'node:assert/strict'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { ReplicaDisks } from '../../../sim/world/replica-disks.ts'
import { GrapevineError } from '../../../core/errors.ts'
import { LocalPromotedReplicas } from '../../../src/node/wiring/promotion/local-promoted-replicas.ts'
import { GuardedReplicaStores } from '../../../src/storage/replication/guarded-replica-stores.ts'
import { silentLogger as logger } from '../../support/silent-logger.ts'

describe('The supervisor of promoted replicas', () => {
  let clock: VirtualClock
  let places: GuardedReplicaStores
  let supervisor: LocalPromotedReplicas
  let attempts: PromiseWithResolvers<number>[]
  let retired: number[]
  let isGivenUp: boolean
  let isSuperseded: boolean

  beforeEach(async () => {
    clock = new VirtualClock()
    const random = new SeededRandom(1)
    places = new GuardedReplicaStores(new ReplicaDisks(random).places(clock))
    attempts = []
    retired = []
    isGivenUp = isSuperseded = false
    supervisor = new LocalPromotedReplicas({
      clock,
      random,
      logger,
      places,
      addresses: () => [],
      onSuperseded: () => (isSuperseded = true),
      promote: () => {
        const attempt = Promise.withResolvers<number>()
        attempts.push(attempt)
        return { sessionCount: 3, ended: attempt.promise, stop: () => attempt.reject(new Error('stopped')) }
      },
    })
    const retire = (last: number): Promise<void> => Promise.resolve(void retired.push(last))
    supervisor.start({ nodeId: 'a', name: 'n', disk: 'd' }, await places.open('a'), retire, () => isGivenUp)
    await clock.advance(100)
  })

  async function fail(error: Error, thenMs: number): Promise<void> {
    attempts.at(-1)?.reject(error)
    await clock.advance(thenMs)
  }

  it('retries after a crash and, once the failover completes, retires the failed node and deletes its store', async () => {
    await fail(new Error('killed'), 1000)
    assert.deepEqual([attempts.length, supervisor.nodes, supervisor.sessionCount], [2, ['a'], 3])
    attempts[1]?.resolve(7)
    await clock.advance(100)
    assert.deepEqual([retired, supervisor.nodes, await places.list()], [[7], [], []])
  })

  it('keeps the store from being opened as a replica between attempts', async () => {
    let isOpen = false
    void places.open('a').then(() => (isOpen = true))
    await fail(new Error('killed'), 5000)
    assert.equal(isOpen, false)
  })

  it('waits a minute before retrying after HEAP_TOO_SMALL', async () => {
    await fail(new GrapevineError('HEAP_TOO_SMALL', ''), 59_000)
    assert.equal(attempts.length, 1)
    await clock.advance(2000)
    assert.equal(attempts.length, 2)
  })

  it('stops retrying and deletes the store if the failed node was forgotten during an attempt', async () => {
    isGivenUp = true
    await fail(new Error('killed'), 1000)
    assert.deepEqual([attempts.length, retired, await places.list()], [1, [], []])
  })

  it('keeps the store and does not retire the failed node if the failover continued elsewhere', async () => {
    await fail(new GrapevineError('REPLICA_SUPERSEDED', ''), 60_000)
    assert.deepEqual([attempts.length, retired, supervisor.nodes, isSuperseded], [1, [], [], true])
    assert.deepEqual(await places.list(), ['a'])
  })

  it('keeps the store when the host stops', async () => {
    await supervisor.close()
    await clock.advance(60_000)
    assert.deepEqual([attempts.length, retired, await places.list()], [1, [], ['a']])
  })
})
