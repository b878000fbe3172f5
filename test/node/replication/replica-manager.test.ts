import assert from 'node:assert/strict'
import type { NodeId } from '../../../core/ids.ts'
import type { InSyncRecord } from '../../../core/ports/replication/in-sync-record.ts'
import { type Member } from '../../../core/ports/membership.ts'
import type { StoreReplication } from '../../../core/ports/replication/store-replication.ts'
import { ReplicaManager } from '../../../src/node/replication/replica-manager.ts'
import { SimCluster, SimDisk, type SimNode } from '../../coordination/support/sim-cluster.ts'
import { silentLogger as logger } from '../../support/silent-logger.ts'

const MINUTE_MS = 60_000

/** Fake replication for node `b`; the test controls the state of the replica. */
class FakeReplication implements StoreReplication {
  readonly checkpoint = undefined
  readonly isDamaged = (): Promise<boolean> => Promise.resolve(false)
  readonly gaps = []
  readonly isReplicated = true
  readonly inSyncPolicy = 'never'
  readonly replicaCount = 1
  inSyncHosts: NodeId[] = []
  rows = 0
  replicaHost: NodeId | undefined
  replicaRecord: InSyncRecord | undefined

  begin(_life: number, replicaRecord: InSyncRecord): void {
    this.replicaRecord = replicaRecord
  }

  replicateTo([nodeId]: readonly (NodeId | undefined)[]): void {
    this.replicaHost = nodeId
  }

  setInSync(inSync: boolean): void {
    const { replicaHost: nodeId = '' } = this
    this.inSyncHosts = inSync ? [nodeId] : []
    this.replicaRecord?.want(inSync ? [{ nodeId, name: `copy at ${nodeId}` }] : [])
  }

  storeBytes = (): number => 0
  rowsCompared = (): number => this.rows
  requireReplica = (): void => undefined
  probeReplicas = (): boolean => false
  restore = (): Promise<void> => Promise.resolve()
  setMembers(): void {}
  isLinked = (): boolean => true
  held = (): [] => []
  release = (): undefined => undefined
  stop = (): void => undefined
}

describe('The replica of a node', () => {
  let cluster: SimCluster
  let a: SimNode
  let b: SimNode
  let replication: FakeReplication
  let copies: ReplicaManager

  beforeEach(async () => {
    cluster = new SimCluster()
    ;[a, b] = ['a', 'b'].map(nodeId => cluster.create(nodeId, new SimDisk(`disk of ${nodeId}`))) as [
      SimNode,
      SimNode,
    ]
    await cluster.settled(Promise.all([a.join(), b.join()]))
    for (const { coordinator } of [a, b]) await cluster.settled(coordinator.ownership.verifyStored([]))
    replication = new FakeReplication()
    const { clock } = cluster
    const ports = {
      clock,
      logger,
      room: { usableDiskBytes: Infinity },
      timeline: clock,
      replication,
      promotedReplicas: undefined,
      coordinator: b.coordinator,
    }
    copies = new ReplicaManager(ports, { nodeId: 'b', zone: 'east' })
    await cluster.settled(copies.begin(b.coordinator.incarnation))
  })

  afterEach(() => copies.stop())

  const member = (nodeId: NodeId, more: Partial<Member> = {}): Member => ({
    ...a.description,
    nodeId,
    incarnation: 1,
    zone: 'east',
    ...more,
  })
  const meet = (...members: Member[]): void => copies.setMembers([member('b'), ...members])

  it('is announced to the other members with its host and the start of any lag', async () => {
    meet(member('c'))
    const told = (): unknown => a.coordinator.members.find(({ nodeId }) => nodeId === 'b')?.replica
    replication.setInSync(true)
    await cluster.advance(10_000)
    assert.deepEqual([copies.status, told()], [{ at: 'c' }, { at: 'c' }])
    const behindSinceMs = cluster.clock.wallNow()
    replication.setInSync(false)
    await cluster.advance(10_000)
    assert.deepEqual(
      [copies.status, told()],
      [
        { at: 'c', behindSinceMs },
        { at: 'c', behindSinceMs },
      ],
    )
  })

  it('is not in sync until the replica record names it', async () => {
    meet(member('c'))
    b.store.setContact('cut')
    replication.setInSync(true)
    assert.equal(copies.status?.at, 'c')
    assert.notEqual(copies.status.behindSinceMs, undefined)
    b.store.setContact('open')
    await cluster.advance(5000)
    assert.deepEqual(copies.status, { at: 'c' })
  })

  it('stays assigned to a host that is briefly offline, and moves after the host has been offline for a minute', async () => {
    meet(member('a'), member('c'))
    assert.equal(replication.replicaHost, 'c')
    meet(member('a'))
    await cluster.advance(MINUTE_MS / 2)
    assert.equal(replication.replicaHost, 'c')
    await cluster.advance(MINUTE_MS)
    assert.equal(replication.replicaHost, 'a')
  })

  it('moves soon after its host is failed over, since a promoted replica hosts no replicas', async () => {
    meet(member('a'), member('c'))
    meet(member('a'), member('c', { promotedReplica: 'a' }))
    await cluster.advance(2500)
    assert.equal(replication.replicaHost, 'a')
  })

  it('moves to a new member once that member has been the preferred host for ten minutes', async () => {
    meet(member('a'))
    assert.equal(replication.replicaHost, 'a')
    replication.setInSync(true)
    meet(member('a'), member('c'))
    await cluster.advance(5 * MINUTE_MS)
    assert.equal(replication.replicaHost, 'a')
    await cluster.advance(5.5 * MINUTE_MS)
    assert.equal(replication.replicaHost, 'c')
  })

  it('that is itself a promoted replica is placed on another machine', async () => {
    const { clock } = cluster
    replication = new FakeReplication()
    const ports = {
      clock,
      logger,
      room: { usableDiskBytes: Infinity },
      timeline: clock,
      replication,
      promotedReplicas: undefined,
      coordinator: b.coordinator,
    }
    copies.stop()
    copies = new ReplicaManager(ports, { nodeId: 'b' }, { nodeId: 'c.w1', machine: 'c' })
    await cluster.settled(copies.begin(b.coordinator.incarnation))
    const host = ['c', 'c.w1'].map(nodeId => member(nodeId, { machine: 'c' }))
    copies.setMembers(host)
    assert.equal(replication.replicaHost, undefined)
    copies.setMembers([...host, member('d')])
    assert.equal(replication.replicaHost, 'd')
  })

  it('moves to a machine chosen per worker, instead of per node', async () => {
    const { clock } = cluster
    replication = new FakeReplication()
    const ports = {
      clock,
      logger,
      room: { usableDiskBytes: Infinity },
      timeline: clock,
      replication,
      promotedReplicas: undefined,
      coordinator: b.coordinator,
    }
    copies.stop()
    copies = new ReplicaManager(ports, { nodeId: 'b.w1', machine: 'b', zone: 'east' })
    await cluster.settled(copies.begin(b.coordinator.incarnation))
    copies.setMembers([member('c')])
    assert.equal(replication.replicaHost, 'c')
    replication.setInSync(true)
    copies.setMembers([member('c'), member('d')])
    await cluster.advance(10.5 * MINUTE_MS)
    assert.equal(replication.replicaHost, 'd')
  })

  it('moves out of the node’s own zone as soon as a member in another zone is available', () => {
    meet(member('c'))
    meet(member('a', { zone: 'west' }), member('c'))
    assert.equal(replication.replicaHost, 'a')
  })

  it('moves to the worker with the same number on its host machine as soon as that worker starts', () => {
    const second = member('c.w1', { machine: 'c' })
    meet(second)
    assert.equal(replication.replicaHost, 'c.w1')
    meet(member('c', { machine: 'c' }), second)
    assert.equal(replication.replicaHost, 'c')
  })

  it('leaves a host where it makes no progress, even the only host in another zone, and retries that host later', async () => {
    meet(member('a'), member('c', { zone: 'west' }))
    await cluster.advance(MINUTE_MS / 2)
    assert.equal(replication.replicaHost, 'c')
    await cluster.advance(MINUTE_MS)
    assert.equal(replication.replicaHost, 'a')
    replication.setInSync(true)
    await cluster.advance(9 * MINUTE_MS)
    assert.equal(replication.replicaHost, 'a')
    await cluster.advance(MINUTE_MS)
    assert.deepEqual([replication.replicaHost, copies.status], ['c', { at: 'a' }])
    await cluster.advance(MINUTE_MS)
    assert.equal(replication.replicaHost, 'a')
  })

  it('stays on its host while its resynchronization advances, and moves if the resynchronization starts over and does not catch up', async () => {
    meet(member('a'), member('c'))
    for (const rows of [1000, 2000, 3000, 4000, 5000, 1000]) {
      replication.rows = rows
      await cluster.advance(MINUTE_MS / 2)
      assert.equal(replication.replicaHost, 'c')
    }
    replication.rows = 2000
    await cluster.advance(MINUTE_MS / 2)
    assert.equal(replication.replicaHost, 'a')
  })

  it('tries each member in turn while it makes no progress on any', async () => {
    meet(member('a'), member('c'))
    await cluster.advance(MINUTE_MS / 2)
    for (const replicaHost of ['c', 'a', 'c', 'a']) {
      assert.equal(replication.replicaHost, replicaHost)
      await cluster.advance(MINUTE_MS)
    }
  })
})
