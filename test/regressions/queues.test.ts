import assert from 'node:assert/strict'
import { NEVER_EXPIRES } from '../../core/limits.ts'
import { queueClientId } from '../../core/queues/queue-names.ts'
import { RECEIVE_MAX } from '../../sim/clients/connect-packet.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { defaults } from '../sim/support/queue-stage.ts'
import { advanceUntil, brokerOf, resultOf } from './support.ts'

/** Offers the partitions to a node until no other node holds one. */
function migratePartitions(world: ClusterWorld, to: string): Promise<void> {
  const { tails } = brokerOf(world.node(to)).mqtt.sessions
  const offerAll = (node: SimNode): Promise<boolean>[] =>
    [...brokerOf(node).mqtt.sessions.held.values()]
      .filter(({ isClient }) => !isClient)
      .map(({ clientId, expiryIntervalSeconds }) => tails.adopt(clientId, expiryIntervalSeconds, node.nodeId))
  const others = world.nodes.filter(({ nodeId }) => nodeId !== to)
  return advanceUntil(world, () => others.flatMap(offerAll).length === 0, 200)
}

describe('A durable queue', () => {
  it('keeps a dead letter whose redrive fails', async () => {
    const world = await ClusterWorld.start(1, { nodes: 1 })
    const { queues } = brokerOf(world.node('node-0')).features
    await resultOf(world, queues.declare({ ...defaults, name: 'dead' }))
    await resultOf(world, queues.declare({ ...defaults, name: 'jobs', deadLetters: 'dead', attemptsMax: 1 }))
    const deadLetters = () => queues.here().find(({ name }) => name === 'dead')?.messages
    const answer = () => ({ reasonCode: 0x80, delayMs: 0 })
    const consumer = await world.subscribe('consumer', 'node-0', '$queue/jobs', { answer })
    consumer.publish('$queue/jobs/1', 1)
    await advanceUntil(world, () => deadLetters() === 1)

    const { redriven } = await resultOf(world, queues.redrive('dead', 1, new Set()))
    await world.clock.advance(1000)
    assert.deepEqual([redriven, deadLetters()], [0, 1])
  })

  it('stores a QoS 2 retransmission that a resize routes to a partition whose previous owner saw the original', async () => {
    const world = await ClusterWorld.start(1)
    const ingress = world.node('node-0')
    const { queues } = brokerOf(world.node('node-1')).features
    await resultOf(world, queues.declare({ ...defaults, name: 'jobs', filters: ['jobs/#'], partitions: 2 }))
    await world.clock.advance(1000)
    await migratePartitions(world, 'node-2')
    await world.subscribe('bystander', 'node-1', 'jobs/#')
    const publisher = await world.connect('p', 'node-0')

    // The originals reach node-1, but not the queue on node-2. There are enough of them to hash to every partition.
    world.conditions.block('node-0', 'node-2')
    const sent = Array.from({ length: RECEIVE_MAX }, (_, index) => `p-${String(index + 1)}`)
    for (const payload of sent) publisher.publish(`jobs/${payload}`, 2)
    await world.clock.advance(100)
    ingress.crash('killed by the test')
    publisher.dropConnection(false)
    world.conditions.unblock('node-0', 'node-2')
    await advanceUntil(world, () => ingress.isReady)
    assert.deepEqual(world.receivedBy('bystander'), sent)

    // Each node creates one new partition. That of node-1 takes the node's watermarks to node-2.
    await resultOf(world, queues.resize('jobs', 3))
    await advanceUntil(world, () => brokerOf(ingress).parts.router.resizeNumber > 0)
    await migratePartitions(world, 'node-2')
    await world.subscribe('consumer', 'node-2', '$queue/jobs')
    assert.deepEqual(world.receivedBy('consumer'), [])
    publisher.connect()
    await world.clock.advance(2000)

    assert.equal(publisher.outstanding, 0)
    assert.deepEqual(world.receivedBy('consumer').sort(), sent.sort())
  })

  it('stores an acknowledged message that it had refused, if its node receives a later one and then crashes', async () => {
    const world = await ClusterWorld.start(1, { nodes: 2 })
    const owner = world.node('node-1')
    const { queues } = brokerOf(owner).features
    await resultOf(world, queues.declare({ ...defaults, name: 'jobs' }))
    await world.clock.advance(1000)
    await migratePartitions(world, 'node-1')
    await world.subscribe('bystander', 'node-1', 'other')
    const publisher = await world.connect('p', 'node-0')

    // The refusal is lost, so node-0 acknowledges from its outbox. The owner stores the id of the later QoS 2 message.
    brokerOf(owner).mqtt.sessions.held.get(queueClientId('jobs'))!.hasRoomFor = () => false
    world.conditions.block('node-1', 'node-0')
    publisher.publish('$queue/jobs/key', 1)
    publisher.publish('other', 2)
    await advanceUntil(world, () => publisher.outstanding === 0)
    assert.equal(brokerOf(owner).parts.forwarder.receiver.stats.refused, 1)
    owner.crash('killed by the test')
    world.conditions.unblock('node-1', 'node-0')
    await advanceUntil(world, () => owner.isReady)
    await world.subscribe('consumer', 'node-0', '$queue/jobs')
    await world.clock.advance(2000)

    assert.deepEqual(world.receivedBy('consumer'), ['p-1'])
  })

  for (const { what, refusers, restarts = false, isLate = false } of [
    { what: 'both owners have refused', refusers: ['node-1', 'node-2'] },
    { what: 'the new owner has refused', refusers: ['node-2'] },
    { what: 'both owners have refused before a restart', refusers: ['node-1', 'node-2'], restarts: true },
    { what: 'the old owner has refused, and the new one receives late', refusers: ['node-1'], isLate: true },
  ])
    it(`stores an acknowledged message once that, during a migration, ${what}`, async () => {
      const world = await ClusterWorld.start(1, { nodes: 4 })
      const partitionOn = (nodeId: string) =>
        brokerOf(world.node(nodeId)).mqtt.sessions.held.get(queueClientId('jobs'))
      await resultOf(
        world,
        brokerOf(world.node('node-1')).features.queues.declare({ ...defaults, name: 'jobs' }),
      )
      await world.clock.advance(1000)
      await migratePartitions(world, 'node-1')
      await world.subscribe('bystander', 'node-1', 'other')
      const publisher = await world.connect('p', 'node-0')

      // The old owner keeps its routes until node-3 has responded too.
      world.conditions.block('node-3', 'node-1')
      void brokerOf(world.node('node-2')).mqtt.sessions.tails.adopt(
        queueClientId('jobs'),
        NEVER_EXPIRES,
        'node-1',
      )
      await world.clock.advance(500)
      // The refusals are delayed, so node-0 acknowledges from its outbox. The later message raises the old owner's watermark.
      for (const nodeId of refusers) {
        partitionOn(nodeId)!.hasRoomFor = () => false
        world.conditions.block(nodeId, 'node-0')
      }
      if (isLate) world.conditions.block('node-0', 'node-2')
      publisher.publish('$queue/jobs/key', 1)
      publisher.publish('other', 1)
      await advanceUntil(world, () => publisher.outstanding === 0)
      for (const nodeId of refusers)
        assert.equal(brokerOf(world.node(nodeId)).parts.forwarder.receiver.stats.refused, 1)
      world.conditions.unblock('node-3', 'node-1')
      await advanceUntil(world, () => partitionOn('node-1') === undefined)
      if (restarts) {
        await world.clock.advance(200)
        world.node('node-2').crash('killed')
      }
      for (const nodeId of refusers) world.conditions.unblock(nodeId, 'node-0')
      world.conditions.unblock('node-0', 'node-2')
      await world.subscribe('consumer', 'node-3', '$queue/jobs')
      await world.clock.advance(10_000)

      assert.deepEqual(world.receivedBy('consumer'), ['p-1'])
    })

  it('keeps its order if an admin request completes on its owner while that node is stopping', async () => {
    const world = await ClusterWorld.start(1)
    const { queues } = brokerOf(world.node('node-0')).features
    await resultOf(world, queues.declare({ ...defaults, name: 'jobs', ordered: true }))
    await world.clock.advance(1000)
    await migratePartitions(world, 'node-0')
    const answer = () => ({ reasonCode: 0, delayMs: 60_000 })
    await world.subscribe('consumer', 'node-1', '$queue/jobs', { answer })
    const publisher = await world.connect('p', 'node-1')
    publisher.publish('$queue/jobs/key', 1)
    await advanceUntil(world, () => world.receivedBy('consumer').length === 1)

    // A node stops its queues first, and remains a member while it waits for its wills and for the coordination store.
    const request = queues.declare({ ...defaults, name: 'other' })
    queues.stop()
    await resultOf(world, request)
    await world.subscribe('late', 'node-2', '$queue/jobs')
    publisher.publish('$queue/jobs/key', 1)
    await world.clock.advance(3000)

    assert.deepEqual(world.receivedBy('late'), [])
    assert.deepEqual(queues.here(), [])
  })

  it('starts no deliveries to a consumer that subscribes after its stopping owner has closed it', async () => {
    const world = await ClusterWorld.start(1)
    const { queues } = brokerOf(world.node('node-0')).features
    await resultOf(world, queues.declare({ ...defaults, name: 'jobs' }))
    await world.clock.advance(1000)
    await migratePartitions(world, 'node-0')
    const publisher = await world.connect('p', 'node-1')
    publisher.publish('$queue/jobs/key', 1)
    await advanceUntil(world, () => queues.here()[0]?.messages === 1)

    queues.stop()
    await world.subscribe('late', 'node-2', '$queue/jobs')
    await world.clock.advance(1000)

    assert.deepEqual(world.receivedBy('late'), [])
  })
})
