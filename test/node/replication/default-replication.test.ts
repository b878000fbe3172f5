import assert from 'node:assert/strict'
import { payloadOf } from '../../../sim/clients/history.ts'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import type { WorldOptions } from '../../../sim/world/environment.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { FIRST_REPLICA_WAIT_MS } from '../../../src/node/replication/replica-requirement.ts'
import { until as advanceUntil } from '../../contract/harness.ts'
import { ClusterWorld } from '../support/cluster-world.ts'

/** The simulated `sessions.replicaLagMsMax`, plus the time to update the replica record. */
const LAG_MS = 1100

describe('A node with a replication factor of 3 and no sessions.inSyncReplicasMin', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let home: SimNode
  let subscriber: SimClient
  let publisher: SimClient

  /** Starts a cluster in which `home` holds an offline session. */
  async function start(options: Partial<WorldOptions>, replicationFactor = 3): Promise<void> {
    world = await ClusterWorld.start(replicationFactor, options, ({ nodes }) => {
      for (const node of nodes) node.shouldRestart = false
    })
    home = world.node('node-0')
    subscriber = await world.subscribe('subscriber', home.nodeId, 't')
    subscriber.disconnect()
    publisher = await world.connect('publisher', home.nodeId, { cleanStart: true, expirySeconds: 0 })
    await publish()
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  const until = (isDone: () => boolean, withinMs: number) =>
    advanceUntil(world.clock, String(isDone), isDone, withinMs, 10)

  async function publish(withinMs = 100, isLarge = false): Promise<void> {
    publisher.publish('t', 1, { isLarge })
    await until(() => publisher.outstanding === 0, withinMs)
  }

  /** Adds about 300,000 bytes to the session. */
  async function fill(): Promise<void> {
    for (let i = 0; i < 100; i++) await publish(2 * LAG_MS, true)
  }

  function inSyncHosts(): string[] {
    const replica = home.broker!.replica!
    return (replica.replicas ?? [replica])
      .flatMap(({ at, behindSinceMs }) => (behindSinceMs === undefined ? at! : []))
      .sort()
  }

  const hasLogged = (event: string): boolean =>
    world.trace.lines.some(line => line.includes(home.nodeId) && line.includes(`"event":"${event}"`))

  function cutOff(nodeId: string, change: 'block' | 'unblock' = 'block'): void {
    world.conditions[change](home.nodeId, nodeId)
    world.conditions[change](nodeId, home.nodeId)
  }

  async function stop(nodeId: string): Promise<void> {
    world.node(nodeId).restart('keep')
    await until(() => !world.node(nodeId).isRunning, 30_000)
  }

  async function assertFailoverKeepsEverything(survivor: string): Promise<void> {
    home.loseMachine()
    await world.clock.advance(30_000)
    subscriber.connect(survivor)
    await world.clock.advance(10_000)
    const acknowledged = world.history.publishes.filter(({ acknowledgedMs }) => acknowledgedMs !== undefined)
    assert.deepEqual(
      world.receivedBy('subscriber').slice(0, acknowledged.length),
      acknowledged.map(({ sequence }) => payloadOf('publisher', sequence)),
    )
  }

  it('waits for its last replica while that one lags, so that its loss loses nothing', async () => {
    await start({ nodes: 3 })
    await stop('node-1')
    await publish(LAG_MS)
    cutOff('node-2')
    publisher.publish('t', 1)
    await world.clock.advance(5000)
    assert.equal(publisher.outstanding, 1)
    assert.equal(home.broker!.replica!.isAwaited, true)
    await assertFailoverKeepsEverything('node-2')
  })

  it('moves to a further machine at once if both replica hosts go down', async () => {
    await start({ nodes: 4 })
    const hosts = inSyncHosts()
    for (const host of hosts) await stop(host)
    await publish(2 * LAG_MS)
    const [third] = inSyncHosts()
    assert.ok(third !== undefined && !hosts.includes(third))
    await assertFailoverKeepsEverything(third)
  })

  it('gets the messages that a machine without sessions had stored for it, although that machine was lost while it was stopped', async () => {
    await start({ nodes: 3 })
    publisher.disconnect()
    publisher = await world.connect('remote', 'node-1', { cleanStart: true, expirySeconds: 0 })
    await stop(home.nodeId)
    await publish(2 * LAG_MS)
    publisher.disconnect()
    await world.clock.advance(500)
    world.node('node-1').loseMachine()
    await world.clock.advance(20_000)
    home.boot()
    await world.clock.advance(10_000)
    subscriber.connect()
    await world.clock.advance(10_000)
    assert.deepEqual(world.receivedBy('subscriber'), [payloadOf('publisher', 1), payloadOf('remote', 1)])
    assert.ok(home.broker!.coordinator.knownNodes.isRetired('node-1'), 'the failover has completed')
  })

  it('fails over to a restarted machine, after the only other one was lost while it ran a promoted replica', async () => {
    await start({ nodes: 3 })
    home.loseMachine()
    const promotedOn = (): string | undefined =>
      world.node('node-1').broker!.coordinator.members.find(({ nodeId }) => nodeId === home.nodeId)
        ?.promotedReplica
    await until(() => promotedOn() !== undefined, 10_000)
    const host = promotedOn()!
    const restarted = host === 'node-1' ? 'node-2' : 'node-1'
    await stop(restarted)
    await world.clock.advance(200)
    world.node(host).loseMachine()
    world.node(restarted).boot()
    await world.clock.advance(40_000)
    subscriber.connect(restarted)
    await world.clock.advance(10_000)
    assert.deepEqual(world.receivedBy('subscriber'), [payloadOf('publisher', 1)])
  })

  it('acknowledges at once as the only machine, without a warning', async () => {
    await start({ nodes: 1 })
    assert.equal(home.broker!.replica!.isAwaited, undefined)
    assert.equal(hasLogged('replica.not-awaited'), false)
  })

  it('reports no missing replica in a cluster of two machines', async () => {
    await start({ nodes: 2 })
    assert.deepEqual(home.broker!.replica, { at: 'node-1' })
  })

  it('continues alone and says so while the other machine restarts, and waits for the replica again afterwards', async () => {
    await start({ nodes: 2 })
    await stop('node-1')
    await publish(LAG_MS)
    assert.deepEqual([inSyncHosts(), hasLogged('replica.not-awaited')], [[], true])
    world.node('node-1').boot()
    await until(() => inSyncHosts().length === 1, 10_000)
    cutOff('node-1')
    publisher.publish('t', 1)
    await world.clock.advance(5000)
    assert.equal(publisher.outstanding, 1)
  })

  it('continues alone as the last survivor of three', async () => {
    await start({ nodes: 3 })
    for (const nodeId of ['node-1', 'node-2']) world.node(nodeId).loseMachine()
    await publish(15_000)
    await publish()
  })

  it('continues alone once the replica has stalled on every machine', async () => {
    await start({ nodes: 2 })
    world.node('node-1').disk.volume.hang()
    await publish(25_000)
    await publish()
  })

  it('pauses only briefly for a first replica that takes long to fill', async () => {
    await start({ nodes: 1 })
    await fill()
    const [added] = world.addMachine()
    world.conditions.clog(home.nodeId, added!.nodeId, 20)
    added!.boot()
    await until(() => home.broker!.replica!.at !== undefined, 10_000)
    await publish(FIRST_REPLICA_WAIT_MS + 100)
    assert.deepEqual(inSyncHosts(), [])
  })

  describe('on small disks', () => {
    const setFreeBytes = (nodeId: string, bytes: number): void => {
      world.capacityOf(nodeId).usableDiskBytes = bytes
    }
    const hostedBytes = (nodeId: string): number =>
      world.node(nodeId).replicaDisks.of(home.nodeId)?.usedBytes ?? 0
    const backlogFloors = { sessionBytes: 400_000, queueBytes: 400_000, outboxBytes: 400_000 }

    it('adds its second replica only when the host has space for it', async () => {
      await start({ nodes: 2, backlogFloors })
      for (const nodeId of ['node-0', 'node-1']) setFreeBytes(nodeId, 10_000_000)
      await fill()
      const [added] = world.addMachine()
      setFreeBytes(added!.nodeId, 250_000)
      added!.boot()
      await world.clock.advance(30_000)
      assert.deepEqual([inSyncHosts(), hostedBytes(added!.nodeId)], [['node-1'], 0])

      setFreeBytes(added!.nodeId, 10_000_000)
      await until(() => inSyncHosts().length === 2, 10_000)
    })

    it('continues an interrupted resync, although the part that has arrived has reduced the free space', async () => {
      await start({ nodes: 2, backlogFloors: { ...backlogFloors, sessionBytes: 10_000_000 } })
      for (const nodeId of ['node-0', 'node-1']) setFreeBytes(nodeId, 100_000_000)
      for (let i = 0; i < 10; i++) await fill()
      const { nodeId } = world.addMachine()[0]!
      setFreeBytes(nodeId, 7_000_000)
      world.conditions.clog(home.nodeId, nodeId, 200)
      world.node(nodeId).boot()
      await until(() => hostedBytes(nodeId) > 2_000_000, 60_000)
      setFreeBytes(nodeId, 7_000_000 - hostedBytes(nodeId))
      await world.clock.advance(2000)
      world.node(nodeId).restart('keep')
      await until(() => !world.node(nodeId).isRunning, 30_000)
      world.node(nodeId).boot()
      await until(() => inSyncHosts().length === 2, 60_000)
    })

    it('returns its replica to a disk as soon as that has recovered, even for the second time', async () => {
      await start({ nodes: 3 })
      const { coordinator } = world.node('node-1').broker!
      for (let round = 0; round < 2; round++) {
        coordinator.presence.describe({ health: 'the disk is nearly full', isDiskDepleted: true })
        await until(() => inSyncHosts().length === 1, 5000)
        coordinator.presence.describe({ health: undefined, isDiskDepleted: false })
        await until(() => inSyncHosts().length === 2, 10_000)
      }
    })

    for (const replicationFactor of [2, 3])
      it(`does not resync what its host has no space for, with a replication factor of ${replicationFactor}`, async () => {
        await start({ nodes: 3, backlogFloors }, replicationFactor)
        for (const { nodeId } of world.nodes) setFreeBytes(nodeId, nodeId === 'node-1' ? 200_000 : 10_000_000)
        await world.clock.advance(6000)
        assert.ok(inSyncHosts().includes('node-1'))
        cutOff('node-1')
        await fill()
        await world.clock.advance(6000)
        cutOff('node-1', 'unblock')
        await world.clock.advance(30_000)
        assert.deepEqual(inSyncHosts(), ['node-2'])
        assert.ok(hostedBytes('node-1') < 200_000, String(hostedBytes('node-1')))
      })
  })
})
