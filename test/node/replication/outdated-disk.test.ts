import assert from 'node:assert/strict'
import { payloadOf } from '../../../sim/clients/history.ts'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import type { DiskSnapshot, SimNode } from '../../../sim/world/sim-node.ts'
import { ClusterWorld } from '../support/cluster-world.ts'
import { until as advanceUntil } from '../../contract/harness.ts'

const BEFORE = payloadOf('publisher', 1)
const AFTER = payloadOf('publisher', 2)

describe('A replicated node that restarts', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let owner: SimNode
  let host: SimNode
  let subscriber: SimClient
  let publisher: SimClient
  let snapshot: DiskSnapshot
  let oldReplica: DiskSnapshot['entries']

  /** Gives `owner` an offline session with two messages, of which `snapshot` and `oldReplica` have only the first. */
  async function start(replicationFactor = 2, afterSnapshot?: () => Promise<void>): Promise<void> {
    world = await ClusterWorld.start(replicationFactor)
    owner = world.node('node-0')
    subscriber = await world.subscribe('subscriber', owner.nodeId, 't')
    subscriber.disconnect()
    publisher = await world.connect('publisher', owner.nodeId)
    await publish()
    snapshot = owner.snapshot()
    await afterSnapshot?.()
    host = world.node(owner.broker?.replica?.at ?? '')
    oldReplica = new Map(host.replicaDisks.of(owner.nodeId)?.entries)
    await publish()
    publisher.disconnect()
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  const until = (isDone: () => boolean, withinMs = 40_000) =>
    advanceUntil(world.clock, String(isDone), isDone, withinMs, 20)

  async function publish(): Promise<void> {
    publisher.publish('t', 1)
    await until(() => publisher.outstanding === 0)
  }

  async function received(): Promise<string[]> {
    await until(() => owner.isReady)
    subscriber.connect()
    await world.clock.advance(2000)
    return world.receivedBy('subscriber')
  }

  const isInSync = (): boolean => owner.isReady && owner.broker?.replica?.behindSinceMs === undefined
  const logged = (event: string): boolean =>
    world.trace.lines.some(line => line.includes(`"event":"${event}"`))
  const hasSecondMessage = (rows: ReadonlyMap<string, Uint8Array> | undefined): boolean =>
    [...(rows?.values() ?? [])].some(value => Buffer.from(value).includes(AFTER))

  async function stop(node: SimNode): Promise<void> {
    node.shouldRestart = false
    node.restart('keep')
    await until(() => !node.isRunning)
  }

  async function rollBackWithoutHost(): Promise<void> {
    await stop(owner)
    await stop(host)
    owner.rollBack(snapshot)
    owner.boot()
  }

  for (const replicationFactor of [2, 3])
    it(`recovers its last write from a replica after a crash, with a replication factor of ${replicationFactor}`, async () => {
      await start(replicationFactor)
      owner.rollBack(snapshot)
      assert.deepEqual(await received(), [BEFORE, AFTER])
      assert.ok(logged('failover.requested') && !logged('replica.set-aside'))
    })

  it('recovers from its replica if its disk is that of an earlier, cleanly stopped incarnation', async () => {
    await start(2, async () => {
      await stop(owner)
      snapshot = owner.snapshot()
      owner.boot()
      await until(() => isInSync() && publisher.isConnected)
    })
    await stop(owner)
    owner.rollBack(snapshot)
    owner.boot()
    assert.deepEqual(await received(), [BEFORE, AFTER])
  })

  it('recovers from its replica if its store is empty', async () => {
    await start()
    owner.rollBack({ ...snapshot, entries: new Map() })
    assert.deepEqual(await received(), [BEFORE, AFTER])
  })

  it('recovers from the second replica if the host of the first is down', async () => {
    await start(3)
    await rollBackWithoutHost()
    assert.deepEqual(await received(), [BEFORE, AFTER])
  })

  it('waits for a replica host that starts later', async () => {
    await start()
    await rollBackWithoutHost()
    await world.clock.advance(5000)
    host.boot()
    assert.deepEqual(await received(), [BEFORE, AFTER])
  })

  it('is not failed over after a crash that lost nothing', async () => {
    await start()
    await world.clock.advance(200)
    owner.crash('killed')
    assert.deepEqual(await received(), [BEFORE, AFTER])
    assert.ok(!logged('failover.started') && !logged('replica.unconfirmed'))
  })

  it('raises no alarm if it returns while its failover is in progress', async () => {
    await start()
    owner.shouldRestart = false
    owner.crash('killed')
    await until(() => logged('failover.started'))
    host.disk.volume.hang()
    owner.boot()
    await world.clock.advance(500)
    host.disk.volume.resume()
    assert.deepEqual(await received(), [BEFORE, AFTER])
    assert.ok(!logged('replica.unconfirmed') && !logged('replica.set-aside'))
  })

  it('raises no alarm if its replica is promoted while it asks for the position', async () => {
    await start()
    owner.shouldRestart = false
    owner.crash('killed')
    await until(() => host.broker?.coordinator.members.length === 2)
    assert.ok(!logged('failover.started'))
    host.setWatching(false)
    owner.boot()
    await until(() => logged('failover.started'))
    host.setWatching(true)
    assert.deepEqual(await received(), [BEFORE, AFTER])
    assert.ok(!logged('replica.unconfirmed') && !logged('replica.set-aside'))
  })

  it('does not wait for its replica host after a clean stop, or after all nodes have crashed', async () => {
    await start()
    await stop(owner)
    await stop(host)
    owner.boot()
    await until(() => owner.isRunning, 1000)
    host.boot()
    await until(isInSync)
    for (const node of world.nodes) node.crash('killed')
    for (const node of world.nodes) node.boot()
    assert.deepEqual(await received(), [BEFORE, AFTER])
    assert.ok(!logged('replica.awaited'))
    assert.ok(!world.trace.lines.some(line => /warn: .*"replica.unconfirmed"/.test(line)))
  })

  it('rolls its replica back if the operator asks for that', async () => {
    await start()
    owner.rollBack(snapshot)
    owner.nextStart = { discardsReplica: true }
    assert.deepEqual(await received(), [BEFORE])
    assert.ok(isInSync() && !logged('replica.set-aside'))
  })

  it('keeps its own data if its replica host has meanwhile started from an old disk', async () => {
    await start()
    const replica = host.replicaDisks.of(owner.nodeId)
    await stop(owner)
    await stop(host)
    replica?.rollBack(oldReplica)
    host.boot()
    await world.clock.advance(30_000)
    owner.boot()
    assert.deepEqual(await received(), [BEFORE, AFTER])
    assert.ok(logged('replica.outdated'))
  })

  it('keeps its own data after a crash if the log of its replica was truncated', async () => {
    await start()
    owner.shouldRestart = false
    for (const node of [owner, host]) node.crash('killed')
    host.replicaDisks.of(owner.nodeId)?.rollBack(oldReplica)
    host.replicaDisks.tornLogs.add(owner.nodeId)
    await world.clock.advance(30_000)
    owner.boot()
    assert.deepEqual(await received(), [BEFORE, AFTER])
    assert.ok(logged('replica.outdated'))

    await until(isInSync)
    owner.shouldRestart = false
    owner.crash('killed')
    await until(() => logged('failover.started'), 15_000)
  })

  it('keeps its own data if it crashes while it resyncs a replica whose log was truncated', async () => {
    await start()
    await world.clock.advance(200)
    owner.shouldRestart = false
    host.crash('killed')
    host.replicaDisks.of(owner.nodeId)?.rollBack(oldReplica)
    host.replicaDisks.tornLogs.add(owner.nodeId)
    owner.disk.volume.hang('reads and writes')
    await until(() => host.isReady)
    await world.clock.advance(200)
    owner.crash('killed')
    owner.disk.volume.resume()
    await world.clock.advance(15_000)
    owner.boot()
    assert.deepEqual(await received(), [BEFORE, AFTER])
    assert.ok(logged('replica.outdated'))
  })

  describe('from an old disk while its replica host stays down', () => {
    beforeEach(async () => {
      await start()
      await rollBackWithoutHost()
      await until(() => owner.isReady)
    })

    it('serves, and has the replica set aside when the host returns, even after another restart', async () => {
      assert.deepEqual(await received(), [BEFORE])
      owner.crash('killed')
      owner.boot()
      await until(() => owner.isReady)
      host.boot()
      await until(() => logged('replica.set-aside'))
      assert.deepEqual([...host.replicaDisks.setAside.values()].map(hasSecondMessage), [true])
    })

    it('does not resync the replica until it has been set aside', async () => {
      const { archive } = host.replicaDisks
      const add = archive.add.bind(archive)
      archive.add = () => Promise.reject(new Error('no space left'))
      host.boot()
      await until(() => host.isReady && logged('replica.set-aside-failed'))
      await world.clock.advance(3000)
      archive.add = add
      await until(() => !hasSecondMessage(host.replicaDisks.of(owner.nodeId)?.entries))
      assert.deepEqual([...host.replicaDisks.setAside.values()].map(hasSecondMessage), [true])
    })
  })
})
