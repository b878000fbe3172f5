import assert from 'node:assert/strict'
import { requestFailover } from '../../coordination/replication/failover-request.ts'
import { decodeReplicaRecord } from '../../coordination/records/replica-record.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { limits } from '../../core/limits.ts'
import type { InSyncRecord } from '../../core/ports/replication/in-sync-record.ts'
import type { HostedReplica } from '../../core/ports/replication/store-replication.ts'
import { LEASE_TTL_MS, SimCluster, SimDisk, type SimNode } from './support/sim-cluster.ts'

const COPY = { nodeId: 'b', name: 'copy-1' }
const HELD: HostedReplica = { nodeId: 'a', name: 'copy-1', disk: 'disk of the copy' }
/** Time for a dead node's lease to expire and its replica host to notice. */
const FAILURE_DETECTED_MS = 2 * LEASE_TTL_MS

describe('replica records and failover', () => {
  let cluster: SimCluster
  let a: SimNode
  let b: SimNode
  let diskOfA: SimDisk
  let replicaRecord: InSyncRecord
  /** Replicas hosted at `b`. */
  let held: readonly HostedReplica[]
  /** Nodes whose replicas `b` has promoted. */
  let promotedNodes: string[]

  beforeEach(async () => {
    cluster = new SimCluster(1, 'wait', true)
    diskOfA = new SimDisk('disk of a')
    a = cluster.create('a', diskOfA)
    b = cluster.create('b', new SimDisk('disk of b'))
    await cluster.settled(Promise.all([a.join(), b.join()]))
    await cluster.settled(b.coordinator.ownership.verifyStored([]))
    await cluster.settled(a.coordinator.ownership.verifyStored([]))
    const opened = await cluster.settled(a.coordinator.openReplicaRecord())
    assert.ok(opened !== undefined)
    replicaRecord = opened
    promotedNodes = []
    held = [HELD]
    b.coordinator.startFailover(
      () => held,
      ({ nodeId }) => {
        held = []
        promotedNodes.push(nodeId)
      },
    )
    replicaRecord.want([COPY])
    await cluster.advance(200)
  })

  const recorded = (): readonly string[] => {
    const entry = cluster.service.state.get('/grapevine/test/copies/a')
    return ((entry && decodeReplicaRecord(entry))?.replicas ?? []).map(({ name }) => name)
  }

  it('treats a replica as possibly eligible for failover until the store confirms its removal from the replica record', async () => {
    assert.deepEqual([recorded(), replicaRecord.possible], [['copy-1'], [COPY]])
    a.store.setContact('cut')
    replicaRecord.want([])
    await cluster.advance(1000)
    assert.deepEqual([recorded(), replicaRecord.possible], [['copy-1'], [COPY]])
    a.store.setContact('open')
    await cluster.advance(5000)
    assert.deepEqual([recorded(), replicaRecord.possible], [[], []])
  })

  it('treats the old and the new replica as possibly eligible for failover while the response to the record update is lost', async () => {
    const other = { nodeId: 'c', name: 'copy-2' }
    a.store.setContact('deaf')
    replicaRecord.want([other])
    await cluster.advance(1000)
    assert.deepEqual([recorded(), replicaRecord.possible], [['copy-2'], [COPY, other]])
    a.store.setContact('open')
    await cluster.advance(5000)
    assert.deepEqual([recorded(), replicaRecord.possible], [['copy-2'], [other]])
  })

  it('keeps treating a replica as possibly eligible for failover if it was promoted while its removal was pending', async () => {
    a.store.setContact('cut')
    a.setMesh(false)
    replicaRecord.want([])
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual([promotedNodes, recorded()], [['a'], []])
    a.store.setContact('open')
    await cluster.advance(10_000)
    assert.deepEqual(replicaRecord.possible, [COPY])
  })

  it('promotes the replica once when the node dies, and refuses a restart on the old disk', async () => {
    await a.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual(promotedNodes, ['a'])
    const again = cluster.create('a', diskOfA)
    assert.equal(await cluster.settled(again.coordinator.replication.isDiskStale()), true)
    await assert.rejects(cluster.settled(again.join()), { code: 'NODE_ID_TAKEN' })
  })

  it('leaves the other replica listed, and does not wait for it if the response to the promotion was lost', async () => {
    replicaRecord.want([COPY, { nodeId: 'c', name: 'copy-2' }])
    await cluster.advance(200)
    await a.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual([promotedNodes, recorded()], [['a'], ['copy-2']])
    // After a lost response, the host still holds the replica.
    held = [{ ...HELD, heardMs: cluster.clock.now() }]
    await cluster.advance(1000)
    assert.deepEqual(promotedNodes, ['a', 'a'])
  })

  it('fails over within 4 s although the configured lease TTL is 10 s', async () => {
    held = [{ ...HELD, heardMs: cluster.clock.now() }]
    await a.kill()
    await cluster.advance(4000)
    assert.deepEqual(promotedNodes, ['a'])
  })

  it('does not fail over a node that has lost its lease while its replica host still hears from it', async () => {
    const heard = cluster.clock.repeat(500, () => (held = [{ ...HELD, heardMs: cluster.clock.now() }]))
    a.store.setContact('cut')
    await cluster.settled(cluster.revokeLeaseOf(a))
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual(promotedNodes, [])
    heard.cancel()
    await a.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual(promotedNodes, ['a'])
  })

  it('postpones failover after a node has migrated all its sessions, but only until a replacement node joins', async () => {
    held = [{ ...HELD, heardMs: cluster.clock.now() }]
    await cluster.settled(a.coordinator.leave(false, true))
    await cluster.advance(3 * FAILURE_DETECTED_MS)
    assert.deepEqual(promotedNodes, [])
    const replacement = cluster.create('a.2', new SimDisk('new disk of a'))
    await cluster.settled(replacement.coordinator.join({ ...replacement.description, machine: 'a' }))
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual(promotedNodes, ['a'])
  })

  it('does not fail over a cleanly stopped node that restarts within the lease TTL', async () => {
    held = [{ ...HELD, heardMs: cluster.clock.now() }]
    await cluster.settled(a.coordinator.leave())
    await cluster.advance(LEASE_TTL_MS - 1000)
    assert.deepEqual(promotedNodes, [])
    const again = cluster.create('a', diskOfA)
    await cluster.settled(again.join())
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual(promotedNodes, [])
  })

  describe('when a node restarts after a power loss', () => {
    /** Restarts the node and requests failover. Resolves with the new process. */
    async function restartAndRequestFailover(): Promise<SimNode> {
      await a.kill()
      const again = cluster.create('a', diskOfA)
      const { store, clock, logger } = again
      const context = {
        store,
        clock,
        logger,
        random: new SeededRandom(1),
        keys: coordinationKeys('test'),
      }
      await cluster.settled(
        requestFailover(context, { nodeId: 'a', disk: 'disk of a', waitMaxMs: FAILURE_DETECTED_MS }),
      )
      return again
    }

    it('promotes the replica at the request of the node, even though the replica host has just heard from it', async () => {
      held = [{ ...HELD, heardMs: Infinity }]
      const again = await restartAndRequestFailover()
      assert.deepEqual(promotedNodes, ['a'])
      assert.equal(await cluster.settled(again.coordinator.replication.isDiskStale()), true)
    })

    it('does not wait for failover if the node had drained completely', async () => {
      await cluster.settled(a.coordinator.leave(true))
      const again = await restartAndRequestFailover()
      assert.deepEqual([recorded(), promotedNodes, again.logger.lines], [['copy-1'], [], []])
    })

    it('treats the disk of the node as current if the replica host lost power too, and ignores the failover request later', async () => {
      held = [{ ...HELD, name: 'copy-1 after a power cut' }]
      const again = await restartAndRequestFailover()
      assert.match(again.logger.lines.join('\n'), /may lack the latest writes/)
      assert.equal(await cluster.settled(again.coordinator.replication.isDiskStale()), false)
      await cluster.settled(again.join())
      held = [{ ...HELD, heardMs: Infinity }]
      await again.kill()
      await cluster.advance(FAILURE_DETECTED_MS)
      assert.deepEqual(promotedNodes, [])
    })
  })

  it('fences an incarnation that was paused during the failover', async () => {
    a.clock.pause()
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual(promotedNodes, ['a'])
    a.clock.resume()
    await cluster.advance(1000)
    assert.equal(a.coordinator.mayAcknowledge(), false)
    assert.ok(a.events.includes('failed NODE_ID_TAKEN'), a.events.join())
    assert.match(
      a.logger.lines.join('\n'),
      /a failed over to its replica on b .* restart it: no acknowledged data is lost/,
    )
  })

  it('postpones failover for a node that left after migrating all its sessions, so that it can restart', async () => {
    await cluster.settled(a.coordinator.leave(false, true))
    await cluster.advance(60_000)
    assert.deepEqual(promotedNodes, [])
    const again = cluster.create('a', diskOfA)
    assert.equal(await cluster.settled(again.coordinator.replication.isDiskStale()), false)
    await cluster.settled(again.join())
    await again.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual(promotedNodes, ['a'], 'the next life is like any other')
  })

  it('postpones failover for a node that is restarting, and fails over if the restart stalls', async () => {
    await cluster.settled(a.coordinator.leave(false, true))
    await cluster.advance(60_000)
    const begunAt = (): number | undefined =>
      cluster.service.state.get('/grapevine/test/incarnations/a')?.modRevision
    const before = begunAt()
    const again = cluster.create('a', diskOfA)
    again.join().catch(() => undefined)
    while (begunAt() === before) await cluster.advance(1)
    again.store.setContact('cut')
    await cluster.advance(1000)
    assert.deepEqual(promotedNodes, [])
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual(promotedNodes, ['a'])
  })

  it('does not promote a replica that was removed from the record', async () => {
    replicaRecord.want([])
    await cluster.advance(200)
    await a.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual(promotedNodes, [])
  })

  it('does not fail over a node that last ran a release without replication, and delists its replicas at its next start', async () => {
    const key = '/grapevine/test/incarnations/a'
    const entry = cluster.service.state.get(key)
    assert.ok(entry !== undefined)
    const { mindsCopies, ...older } = JSON.parse(new TextDecoder().decode(entry.value)) as Record<
      string,
      unknown
    >
    assert.equal(mindsCopies, true)
    await a.kill()
    const value = new TextEncoder().encode(
      JSON.stringify({ ...older, incarnation: a.coordinator.incarnation }),
    )
    const success = [{ type: 'put', key, value }] as const
    await cluster.settled(b.store.transact({ compare: [], success, failure: [] }))
    await cluster.advance(2 * FAILURE_DETECTED_MS)
    assert.deepEqual([promotedNodes, recorded()], [[], ['copy-1']])
    const again = cluster.create('a', diskOfA)
    await cluster.settled(again.join())
    assert.deepEqual(recorded(), [])
  })

  it('treats the old disk as stale after a failover, even if an earlier backup of the store is restored', async () => {
    const { incarnation: first } = a.coordinator
    held = []
    await a.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    const backup = cluster.backUp()
    held = [HELD]
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.deepEqual(promotedNodes, ['a'])
    const promotedReplica = cluster.create('a', new SimDisk(HELD.disk))
    await cluster.settled(promotedReplica.join())
    const { incarnation: last } = promotedReplica.coordinator
    await promotedReplica.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.equal(await cluster.settled(b.coordinator.knownNodes.retire('a', last)), 'retired')
    await cluster.advance(200)
    cluster.replaceStore(backup)
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.ok(b.coordinator.knownNodes.isOver('a', first))
    const again = cluster.create('a', diskOfA)
    assert.equal(await cluster.settled(again.coordinator.replication.isDiskStale()), true)
  })

  it('treats the replacement of a lost disk as current, even if an earlier backup of the store is restored', async () => {
    held = []
    await a.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    const backup = cluster.backUp()
    held = [HELD]
    await cluster.advance(FAILURE_DETECTED_MS)
    const promotedReplica = cluster.create('a', new SimDisk(HELD.disk))
    await cluster.settled(promotedReplica.join())
    const { incarnation: last } = promotedReplica.coordinator
    await promotedReplica.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.equal(await cluster.settled(b.coordinator.knownNodes.retire('a', last)), 'retired')
    const newDisk = new SimDisk('new disk')
    const replaced = cluster.create('a', newDisk)
    assert.equal(await cluster.settled(replaced.coordinator.replication.isDiskStale()), true)
    await cluster.settled(replaced.join())
    await replaced.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    cluster.replaceStore(backup)
    await cluster.advance(FAILURE_DETECTED_MS)
    const again = cluster.create('a', newDisk)
    assert.equal(await cluster.settled(again.coordinator.replication.isDiskStale()), false)
    await cluster.settled(again.join())
    const entry = cluster.service.state.get('/grapevine/test/copies/a')
    assert.deepEqual((entry && decodeReplicaRecord(entry))?.disks, ['new disk'])
    // If the lost disk turns up again, its data is stale.
    const onLostDisk = cluster.create('a', diskOfA)
    assert.equal(await cluster.settled(onLostDisk.coordinator.replication.isDiskStale()), true)
  })

  it('does not promote a replica listed in a restored store, because the replica may have fallen out of sync', async () => {
    const backup = cluster.backUp()
    replicaRecord.want([])
    await cluster.advance(200)
    await a.kill()
    cluster.replaceStore(backup)
    await cluster.advance(2 * FAILURE_DETECTED_MS)
    assert.deepEqual(recorded(), ['copy-1'])
    assert.deepEqual(promotedNodes, [])
  })
})

describe('a session whose node is down', () => {
  const kept = { expiryIntervalSeconds: 3600 }
  let cluster: SimCluster
  let diskOfA: SimDisk
  let a: SimNode
  let b: SimNode

  async function begin(onOwnerLost: 'wait' | 'fresh'): Promise<void> {
    cluster = new SimCluster(1, onOwnerLost, true)
    diskOfA = new SimDisk('disk of a')
    a = cluster.create('a', diskOfA)
    b = cluster.create('b', new SimDisk('disk of b'))
    await cluster.settled(Promise.all([a.join(), b.join()]))
    await cluster.settled(a.coordinator.ownership.verifyStored([]))
    await cluster.settled(a.claim('c', kept))
  }

  it('cannot be claimed without Clean Start while a member hosts the node’s replica, even if sessions.onOwnerLost is fresh', async () => {
    await begin('fresh')
    const replicaRecord = await cluster.settled(a.coordinator.openReplicaRecord())
    replicaRecord?.want([COPY])
    await cluster.advance(200)
    await a.kill()
    await cluster.advance(2 * FAILURE_DETECTED_MS)
    const answer = await cluster.settled(b.claim('c', kept))
    assert.deepEqual(answer, { status: 'refused', reason: 'owner-lost' })
  })

  it('can be claimed after a wait if the node has a replica and restarts', async () => {
    await begin('wait')
    const replicaRecord = await cluster.settled(a.coordinator.openReplicaRecord())
    replicaRecord?.want([COPY])
    await cluster.advance(200)
    await a.kill()
    await cluster.advance(FAILURE_DETECTED_MS / 2)
    let answer: string | undefined
    void b.claim('c', kept).then(({ status }) => (answer = status))
    await cluster.advance(FAILURE_DETECTED_MS / 2)
    assert.equal(answer, undefined)
    const again = cluster.create('a', diskOfA)
    await cluster.settled(again.join())
    await cluster.advance(1000)
    assert.equal(answer, 'claimed')
  })

  it('does not block claims for other sessions, even if more than claimsInFlightMax clients wait for the failover', async () => {
    await begin('wait')
    const replicaRecord = await cluster.settled(a.coordinator.openReplicaRecord())
    replicaRecord?.want([COPY])
    const names = Array.from({ length: limits.claimsInFlightMax + 1 }, (_, i) => `waits-${i}`)
    await cluster.settled(Promise.all(names.map(name => a.claim(name, kept))))
    await a.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    let answered = 0
    for (const name of names) void b.claim(name, kept).then(() => answered++)
    await cluster.advance(1000)
    const { status } = await cluster.settled(b.claim('comes anew', kept), 100)
    assert.deepEqual([status, answered], ['claimed', 0])
  })

  it('is claimed as soon as the promoted replica is reachable', async () => {
    await begin('wait')
    const replicaRecord = await cluster.settled(a.coordinator.openReplicaRecord())
    replicaRecord?.want([COPY])
    await cluster.advance(200)
    await a.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    let answer: string | undefined
    void b.claim('c', kept).then(({ status }) => (answer = status))
    const again = cluster.create('a', diskOfA)
    again.sessions.held.expiryOf = () => 3600
    const incarnation = await cluster.settled(
      again.coordinator.join({ ...again.description, state: 'draining', promotedReplica: 'b' }),
    )
    await cluster.advance(1500)
    const questions = b.coordinator.ownership.handoff.stats.asked
    assert.deepEqual([answer, questions], [undefined, 0])
    again.transport.start('a', incarnation)
    again.transport.setMembers(again.coordinator.members.filter(({ nodeId }) => nodeId !== 'a'))
    await cluster.advance(100)
    assert.equal(answer, 'claimed')
  })

  it('keeps its node listed as absent if a request to retire the node names an earlier incarnation', async () => {
    await begin('wait')
    const { incarnation } = a.coordinator
    await a.kill()
    const again = cluster.create('a', diskOfA)
    await cluster.settled(again.join())
    await again.kill()
    await cluster.advance(FAILURE_DETECTED_MS)
    assert.equal(await cluster.settled(b.coordinator.knownNodes.retire('a', incarnation)), 'over')
    assert.deepEqual(b.coordinator.absentNodes, ['a'])
  })

  it('can be claimed once the node is retired', async () => {
    await begin('wait')
    await a.kill()
    await cluster.advance(FAILURE_DETECTED_MS / 2 + 3000)
    assert.equal(await cluster.settled(b.coordinator.knownNodes.retire('a')), 'retired')
    await cluster.advance(100)
    assert.equal((await cluster.settled(b.claim('c', kept))).status, 'claimed')
  })
})
