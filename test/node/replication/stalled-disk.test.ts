import assert from 'node:assert/strict'
import { payloadOf } from '../../../sim/clients/history.ts'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import type { WorldOptions } from '../../../sim/world/environment.ts'
import { STORE } from '../../../sim/world/network-conditions.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { until as advanceUntil } from '../../contract/harness.ts'
import { ClusterWorld } from '../support/cluster-world.ts'

describe('A node whose disk stalls', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let owner: SimNode
  let publisher: SimClient

  /** Gives `owner` an offline session with one message. The publisher is on the last node. */
  async function start(
    replicationFactor: number,
    options: Partial<WorldOptions> = { nodes: 2 },
  ): Promise<void> {
    world = await ClusterWorld.start(replicationFactor, options)
    owner = world.node('node-0')
    const subscriber = await world.subscribe('subscriber', owner.nodeId, 't')
    subscriber.disconnect()
    publisher = await world.connect('publisher', world.nodes.at(-1)!.nodeId)
    await publish()
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  const until = (isDone: () => boolean, withinMs: number) =>
    advanceUntil(world.clock, String(isDone), isDone, withinMs, 100)
  const logged = (event: string): boolean =>
    world.trace.lines.some(line => line.includes(`"event":"${event}"`))
  const exits = (): string[] => world.trace.lines.filter(line => line.includes('process ends'))

  async function publish(): Promise<void> {
    publisher.publish('t', 2)
    await until(() => publisher.outstanding === 0, 10_000)
  }

  async function assertReceived(count: number, nodeId = 'node-1'): Promise<void> {
    await world.connect('subscriber', nodeId)
    await world.clock.advance(2000)
    const expected = Array.from({ length: count }, (_, index) => payloadOf('publisher', index + 1))
    assert.deepEqual(world.receivedBy('subscriber'), expected)
  }

  for (const [name, replicationFactor, options] of [
    ['one replica', 2, { nodes: 2 }],
    ['two replicas, of which one is required', 3, { nodes: 3, inSyncReplicasMin: 2 }],
    ['workers', 2, { nodes: 2, workers: 2 }],
  ] as const)
    it(`fails over within a minute and returns without an alarm, with ${name}`, async () => {
      await start(replicationFactor, options)
      const workers = owner.workerIds.map(id => world.node(id))
      for (const { disk } of workers) disk.volume.hang('reads and writes')
      await publish()
      await until(() => logged('failover.started') && !workers.some(node => node.isRunning), 50_000)
      await assertReceived(2)
      for (const { disk } of workers) disk.volume.resume()
      await until(() => world.nodes.every(node => node.isReady), 60_000)
      assert.ok(!logged('replica.set-aside'))
    })

  it('withdraws its stall from the member record if its free space changes at the same time', async () => {
    await start(1)
    const isReported = (): boolean =>
      world.node('node-1').broker!.coordinator.members.some(({ isDiskStalled }) => isDiskStalled === true)
    world.capacityOf(owner.nodeId).level = 'low'
    owner.disk.volume.hang()
    await until(isReported, 30_000)
    world.capacityOf(owner.nodeId).level = 'ample'
    owner.disk.volume.resume()
    await until(() => !isReported(), 30_000)
  })

  it('hands over the leadership if it cannot fail over, and is a candidate again once the disk responds', async () => {
    await start(1)
    const leads = (node: SimNode): boolean => node.broker?.coordinator.leadership.isLeading === true
    const first = world.nodes.find(leads)!
    const second = world.nodes.find(node => node !== first)!
    first.disk.volume.hang()
    await until(() => leads(second), 20_000)
    first.disk.volume.resume()
    second.disk.volume.hang()
    await until(() => leads(first), 20_000)
  })

  it('fails over while it is idle', async () => {
    await start(2)
    await world.clock.advance(1000)
    owner.disk.volume.hang()
    await until(() => logged('failover.started'), 45_000)
    await assertReceived(1)
  })

  it('only fails readiness if it is the only node, until the disk responds', async () => {
    await start(1, { nodes: 1 })
    owner.disk.volume.hang()
    await until(() => logged('storage.stalled'), 20_000)
    await world.clock.advance(90_000)
    assert.deepEqual(
      owner.broker?.readiness().flatMap(({ name, ok }) => (ok ? [] : name)),
      ['storage'],
    )
    owner.disk.volume.resume()
    await until(() => owner.isReady && logged('storage.stall-ended'), 2000)
    assert.deepEqual(exits(), [])
  })

  it('keeps running if a write completes every 25 seconds', async () => {
    await start(2)
    for (let round = 0; round < 3; round++) {
      owner.disk.volume.hang()
      publisher.publish('t', 2)
      await world.clock.advance(25_000)
      owner.disk.volume.resume()
      await world.clock.advance(1)
    }
    assert.deepEqual(exits(), [])
    await assertReceived(4)
  })

  it('keeps running if all disks stall and recover at different times', async () => {
    await start(2)
    for (const { disk } of world.nodes) {
      disk.volume.hang()
      publisher.publish('t', 2)
      await world.clock.advance(22_000)
    }
    for (const { disk } of world.nodes.toReversed()) {
      await world.clock.advance(15_000)
      disk.volume.resume()
    }
    await until(() => world.nodes.every(node => node.isReady), 2000)
    assert.deepEqual(exits(), [])
    await assertReceived(3)
  })

  it('fails over if only the other disks recover from a long stall', async () => {
    await start(2, { nodes: 3 })
    for (const { disk } of world.nodes) disk.volume.hang()
    publisher.publish('t', 2)
    await world.clock.advance(80_000)
    for (const { disk } of world.nodes.slice(1)) disk.volume.resume()
    await until(() => logged('failover.started'), 30_000)
    await assertReceived(2)
  })

  it('keeps running until the coordination store can record its failover', async () => {
    await start(2)
    world.conditions.block(owner.nodeId, STORE)
    owner.disk.volume.hang()
    await world.clock.advance(50_000)
    assert.deepEqual(exits(), [])
    world.conditions.unblock(owner.nodeId, STORE)
    await until(() => logged('failover.started'), 30_000)
    await assertReceived(1)
  })

  it('promotes no replica until its disk responds', async () => {
    await start(3, { nodes: 3, inSyncReplicasMin: 2 })
    await world.clock.advance(1000)
    for (const { disk } of world.nodes.slice(1)) disk.volume.hang()
    await until(() => !world.nodes.slice(1).some(node => node.isReady), 20_000)
    owner.shouldRestart = false
    owner.crash('killed')
    await world.clock.advance(10_000)
    assert.ok(!logged('failover.started'))
    world.node('node-1').disk.volume.resume()
    await until(() => logged('failover.started'), 5000)
  })

  it('is no drain target, but keeps the replica that it hosts through a brief stall', async () => {
    await start(2, { nodes: 3 })
    const host = world.node(owner.broker?.replica?.at ?? '')
    const isTarget = (): boolean => owner.broker!.control.drainStatus().targets.includes(host.nodeId)
    host.disk.volume.hang()
    await until(() => !isTarget(), 25_000)
    host.disk.volume.resume()
    await until(isTarget, 10_000)
    assert.equal(owner.broker?.replica?.at, host.nodeId)
  })

  it('does not count a pause of its process as a stall', async () => {
    await start(1, { nodes: 1 })
    owner.disk.volume.hang()
    publisher.publish('t', 2)
    await world.clock.advance(2000)
    owner.stop()
    await world.clock.advance(60_000)
    owner.continue(false)
    await world.clock.advance(2000)
    assert.ok(!logged('storage.stalled'))
  })
})
