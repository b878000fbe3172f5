import assert from 'node:assert/strict'
import { payloadOf } from '../../../sim/clients/history.ts'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { until } from '../../contract/harness.ts'
import { ClusterWorld } from '../support/cluster-world.ts'

const FSYNC_MS = 10

describe('Three nodes whose fsync takes 10 ms, with two replicas each', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let owner: SimNode
  let subscriber: SimClient
  let publisher: SimClient

  beforeEach(async () => {
    world = await ClusterWorld.start(3, { inSyncReplicasMin: 2, hasAtomicWrites: true })
    for (const node of world.nodes)
      for (const disk of [node.disk, ...node.replicaDisks.all]) disk.nextWriteMs = () => FSYNC_MS
    owner = world.node('node-0')
    subscriber = await world.subscribe('subscriber', owner.nodeId, 't')
    subscriber.disconnect()
    publisher = await world.connect('publisher', owner.nodeId, { cleanStart: true, expirySeconds: 0 })
  })

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  const logged = (event: string): boolean =>
    world.trace.lines.some(line => line.includes(`"event":"${event}"`))
  const holds = (rows: ReadonlyMap<string, Uint8Array> | undefined, sequence: number): boolean =>
    [...(rows?.values() ?? [])].some(value => Buffer.from(value).includes(payloadOf('publisher', sequence)))
  const replicasHold = (sequence: number): boolean[] =>
    world.nodes.slice(1).map(({ replicaDisks }) => holds(replicaDisks.of(owner.nodeId)?.entries, sequence))

  /** Returns the time until the PUBACK. */
  async function publish(): Promise<number> {
    const startMs = world.clock.now()
    publisher.publish('t', 1)
    await until(world.clock, 'the PUBACK', () => publisher.outstanding === 0, 5000, 0.25)
    return world.clock.now() - startMs
  }

  function assertOneFsync(ms: number): void {
    assert.ok(ms >= FSYNC_MS && ms < 1.5 * FSYNC_MS, `the response took ${ms} ms`)
  }

  it('send PUBACK after one fsync, when the message is on all three disks', async () => {
    assertOneFsync(await publish())
    assert.deepEqual([holds(owner.disk.entries, 1), ...replicasHold(1)], [true, true, true])
  })

  it('send PUBACK after one fsync to a client that publishes again at once', async () => {
    let totalMs = 0
    for (let count = 0; count < 20; count++) totalMs += await publish()
    assertOneFsync(totalMs / 20)
  })

  it('send CONNACK after one fsync', async () => {
    const startMs = world.clock.now()
    subscriber.connect()
    await until(world.clock, 'the CONNACK', () => subscriber.isConnected, 5000, 0.25)
    assertOneFsync(world.clock.now() - startMs)
  })

  it('keep a replica listed while it is no slower than the disk of its node', async () => {
    for (const { disk } of world.nodes) disk.volume.hang()
    publisher.publish('t', 1)
    await world.clock.advance(3000)
    for (const { disk } of world.nodes) disk.volume.resume()
    await world.clock.advance(2000)
    assert.equal(publisher.outstanding, 0)
    assert.ok(!logged('replica.lagging') && !logged('replica.blocking'))
  })

  describe('when the replicas have a write that the node has not synced', () => {
    beforeEach(async () => {
      await publish()
      const synced = owner.snapshot()
      owner.disk.nextWriteMs = () => 100 * FSYNC_MS
      publisher.publish('t', 1)
      await world.clock.advance(5 * FSYNC_MS)
      assert.deepEqual([publisher.outstanding, ...replicasHold(2)], [1, true, true])
      publisher.dropConnection(false)
      owner.disk.nextWriteMs = () => FSYNC_MS
      owner.cutPower()
      owner.rollBack(synced)
    })

    async function assertCleanRestart(): Promise<void> {
      const isInSync = ({ isReady, broker }: SimNode): boolean =>
        isReady &&
        broker?.replica?.replicas?.every(({ behindSinceMs }) => behindSinceMs === undefined) === true
      await until(world.clock, 'all nodes are in sync', () => world.nodes.every(isInSync), 60_000, 100)
      await world.clock.advance(1000)
      assert.deepEqual([...replicasHold(1), ...replicasHold(2)], [true, true, false, false])
      subscriber.connect()
      await world.clock.advance(2000)
      assert.deepEqual(world.receivedBy('subscriber'), [payloadOf('publisher', 1)])
      assert.ok(!logged('failover.requested') && !logged('replica.set-aside'))
    }

    it('restart that node from its own disk after a power cut, and roll the replicas back', () =>
      assertCleanRestart())

    it('set no replica aside after a power cut of all machines', () => {
      for (const node of world.nodes.slice(1)) node.cutPower()
      return assertCleanRestart()
    })
  })
})
