import assert from 'node:assert/strict'
import { encodeRecord } from '../../../coordination/records/json-record.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { decodeReplicaRecord } from '../../../coordination/records/replica-record.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import type { MemberReplica } from '../../../core/ports/membership.ts'
import type { HostedReplica } from '../../../core/ports/replication/store-replication.ts'
import { startReplicaCleanup } from '../../../src/node/replication/replica-cleanup.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { LEASE_TTL_MS, SimCluster, SimDisk, type SimNode } from '../../coordination/support/sim-cluster.ts'
import { silentLogger } from '../../support/silent-logger.ts'

/** Longer than the grace period for an unneeded replica. */
const LONG_MS = 900_000
const COPY = { nodeId: 'b', name: 'copy-1' }

/** `b` hosts the replica of `a`. */
describe('A hosted replica', () => {
  let cluster: SimCluster
  let a: SimNode
  let b: SimNode
  let kept: HostedReplica[]
  let unneeded: ReturnType<typeof startReplicaCleanup>

  beforeEach(async () => {
    cluster = new SimCluster()
    a = cluster.create('a', new SimDisk('disk of a'))
    b = cluster.create('b', new SimDisk('disk of b'))
    await cluster.settled(Promise.all([a.join(), b.join()]))
    for (const { coordinator } of [a, b]) await cluster.settled(coordinator.ownership.verifyStored([]))
    kept = [{ nodeId: 'a', name: 'copy-1', disk: 'disk of the copy' }]
    const released = new Set<HostedReplica>()
    unneeded = startReplicaCleanup({
      nodeId: 'b',
      clock: cluster.clock,
      random: new SeededRandom(1),
      logger: silentLogger,
      store: b.store,
      keys: coordinationKeys('test'),
      coordinator: b.coordinator,
      replication: {
        held: () => kept.filter(replica => !released.has(replica)),
        release: replica => {
          released.add(replica)
          return new MemoryStore(cluster)
        },
      },
      promotedReplicas: {},
      places: {
        list: () => Promise.resolve(kept.map(({ nodeId }) => nodeId)),
        empty: async (_nodeId, store, mayGo) => {
          await store.close()
          const isGoing = await mayGo()
          if (isGoing) kept = []
          return isGoing
        },
      },
    })
  })

  afterEach(() => unneeded.stop())

  /** Sets the replica record of `a` and the replica status that `a` announces. */
  async function record(replica: typeof COPY | undefined, told: MemberReplica): Promise<void> {
    const replicaRecord = await cluster.settled(a.coordinator.openReplicaRecord())
    replicaRecord?.want(replica === undefined ? [] : [replica])
    a.coordinator.presence.describe({ replica: told })
    await cluster.advance(200)
  }

  const recorded = (): readonly string[] => {
    const entry = cluster.service.state.get('/grapevine/test/copies/a')
    return ((entry && decodeReplicaRecord(entry))?.replicas ?? []).map(({ name }) => name)
  }

  it('is kept while its owner replicates to this host, even if it lags', async () => {
    await record(COPY, { at: 'b' })
    await cluster.advance(LONG_MS)
    await record(undefined, { at: 'b', behindSinceMs: 1 })
    await cluster.advance(LONG_MS)
    assert.equal(kept.length, 1)
  })

  it('is deleted after a grace period once its owner replicates elsewhere', async () => {
    await record(COPY, { at: 'b' })
    await record({ nodeId: 'c', name: 'copy-2' }, { at: 'c' })
    await cluster.advance(60_000)
    assert.equal(kept.length, 1)
    await cluster.advance(LONG_MS)
    assert.equal(kept.length, 0)
  })

  it('gets a grace period of its own if an earlier replica of its owner was deleted', async () => {
    await record({ nodeId: 'c', name: 'copy-2' }, { at: 'c' })
    await cluster.advance(LONG_MS)
    assert.equal(kept.length, 0)
    kept = [{ nodeId: 'a', name: 'copy-3', disk: 'disk of the next copy' }]
    await cluster.advance(180_000)
    assert.equal(kept.length, 1)
  })

  it('is deleted from a full host as soon as its owner has an in-sync replica elsewhere', async () => {
    b.coordinator.setHealth('the disk is nearly full')
    await record(undefined, { at: 'c', behindSinceMs: 1 })
    await cluster.advance(10_000)
    assert.equal(kept.length, 1)
    await record({ nodeId: 'c', name: 'copy-2' }, { at: 'c' })
    await cluster.advance(10_000)
    assert.equal(kept.length, 0)
  })

  it('is deleted within two minutes from a host that a shortage has drained, once its owner has abandoned it', async () => {
    b.coordinator.presence.describe({ isHandingOver: true })
    await record(COPY, { at: 'b' })
    await cluster.advance(180_000)
    assert.equal(kept.length, 1)
    await record(undefined, { behindSinceMs: 1 })
    await cluster.advance(125_000)
    assert.equal(kept.length, 0)
  })

  it('is kept while the replica record names it, even if its owner announces another host', async () => {
    await record(COPY, { at: 'c' })
    await cluster.advance(LONG_MS)
    assert.equal(kept.length, 1)
  })

  it('is kept while its owner is offline, even if the record names no replica', async () => {
    await record(undefined, { at: 'b', behindSinceMs: 1 })
    await a.kill()
    await cluster.advance(LONG_MS)
    assert.equal(kept.length, 1)
  })

  it('is removed from the record and deleted once its owner is forgotten', async () => {
    await record(COPY, { at: 'b' })
    await a.kill()
    await cluster.advance(2 * LEASE_TTL_MS)
    assert.equal(await cluster.settled(b.coordinator.knownNodes.retire('a')), 'retired')
    await cluster.advance(LONG_MS)
    assert.deepEqual([recorded(), kept], [[], []])
  })

  it('is deleted without a grace period if its owner is a former member, so that frequent restarts cannot keep it', async () => {
    const key = coordinationKeys('test').formerMember('gone')
    const put = { type: 'put', key, value: encodeRecord({ incarnation: 1 }) } as const
    await cluster.settled(b.store.transact({ compare: [], success: [put], failure: [] }))
    kept = [{ nodeId: 'gone', name: 'copy-1', disk: 'disk of the copy' }]
    await cluster.advance(125_000)
    assert.equal(kept.length, 0)
  })

  it('is removed from its owner’s replica record if its data is lost or may be incomplete, but only once the owner is offline', async () => {
    for (const left of [[], [{ nodeId: 'a', name: 'copy-1 after a power cut', disk: 'disk of the copy' }]]) {
      await record(COPY, { at: 'b' })
      kept = left
      await cluster.advance(LONG_MS)
      assert.deepEqual(recorded(), ['copy-1'])
      await a.kill()
      await cluster.advance(LONG_MS)
      assert.deepEqual([recorded(), kept], [[], left])
      a = cluster.create('a', new SimDisk('disk of a'))
      await cluster.settled(a.join())
    }
  })

  it('is kept while the coordination store is unavailable', async () => {
    await record({ nodeId: 'c', name: 'copy-2' }, { at: 'c' })
    b.store.setContact('cut')
    await cluster.advance(LONG_MS)
    assert.equal(kept.length, 1)
  })
})
