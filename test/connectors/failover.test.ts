import assert from 'node:assert/strict'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { SINK_LIMITS } from '../../sim/world/sim-destination.ts'
import { connectorQueue } from '../../core/queues/connector-queue.ts'
import { defaults } from '../sim/support/queue-stage.ts'
import { ConnectorStage, out, upTo } from './connector-stage.ts'

describe('A connector in a simulated cluster', function () {
  this.timeout(60_000)
  let stage: ConnectorStage

  afterEach(() => assert.deepEqual(stage.world.uncaughtErrors, []))

  it('resends unacknowledged messages with the same ids after its owner node is permanently lost', async () => {
    stage = await new ConnectorStage(3).start({ timeoutMs: 60_000 })
    const owner = stage.ownerOf('out')
    const publisher = await stage.publisher(stage.otherThan(owner))
    stage.destination.respond = () => 'silent'
    publisher.publish('t/a', 0)
    await stage.send(19)
    const before = stage.destination.stored.splice(0)
    owner.shouldRestart = false
    owner.loseMachine()
    stage.destination.respond = () => 'accepted'
    await stage.pass(12)
    assert.deepEqual(stage.received, upTo(20))
    const identity = ({ id, enqueuedUs, qos }: (typeof before)[number]): unknown => [id, enqueuedUs, qos]
    assert.notEqual(before.length, 0)
    assert.deepEqual(stage.destination.stored.slice(0, before.length).map(identity), before.map(identity))
  })

  it('neither connects nor writes from a paused owner that resumes after a failover', async () => {
    stage = await new ConnectorStage(3).start()
    const owner = stage.ownerOf('out')
    stage.destination.roundTripMs = 500
    await stage.send(20, { at: stage.otherThan(owner) })
    owner.stop()
    await stage.pass(25)
    assert.deepEqual([...new Set(stage.received)], upTo(20))
    const { opens, stored } = stage.destination
    const [openCount, storedCount] = [opens.length, stored.length]
    owner.continue(false)
    await stage.pass(10)
    assert.deepEqual([opens.length, stored.length], [openCount, storedCount])
  })

  it('resumes sending after it migrates while a third node is down, once that node’s lease has expired', async () => {
    stage = await new ConnectorStage(3, SINK_LIMITS, 1).start()
    const owner = stage.ownerOf('out')
    const [next, third] = stage.world.nodes.filter(node => node !== owner) as [SimNode, SimNode]
    await stage.send(2, { at: next })
    third.shouldRestart = false
    third.crash('test')
    owner.drain()
    await stage.pass(1)
    await stage.send(2)
    await stage.pass(12)
    assert.deepEqual([stage.status.queue.nodeId, stage.received], [next.nodeId, upTo(4)])
    assert.equal(next.broker?.mqtt.stats.tailsLate, 0)
  })

  it('keeps the topic, id and order of queued messages when its partition count changes', async () => {
    stage = await new ConnectorStage(2).start()
    stage.destination.respond = () => 'silent'
    await stage.send(5)
    assert.equal(await stage.apply({ partitions: 3 }), 'updated')
    await stage.pass(3)
    await stage.send(5)
    assert.match(JSON.stringify(await stage.apply({ partitions: 2 })), /busy/)
    const [first] = stage.destination.stored.splice(0)
    stage.destination.respond = () => 'accepted'
    await stage.pass(20)
    assert.deepEqual(stage.received, upTo(10))
    assert.deepEqual(
      [stage.destination.stored[0]?.id, stage.destination.stored[0]?.topic],
      [first?.id, 't/a'],
    )
    assert.equal(
      stage.world.nodes.flatMap(({ broker }) => broker?.features.connectors.here() ?? []).length,
      3,
    )
  })

  it('keeps its stored definition when a node restarts with an older definition in the configuration', async () => {
    stage = await new ConnectorStage(1).start()
    await stage.apply({ filters: ['u/#'] })
    Object.assign(stage.world, { queues: [connectorQueue(out)] })
    stage.ownerOf('out').crash('test')
    await stage.pass(15)
    await stage.send(1)
    await stage.send(1, { topic: 'u/a' })
    assert.deepEqual(stage.received, [2])
  })

  it('logs an error, and leaves the queue alone, when a queue has the name of a configured connector', async () => {
    stage = await new ConnectorStage(1).start()
    await stage.run(({ features }) => features.queues.declare({ ...defaults, name: 'jobs' }))
    Object.assign(stage.world, { queues: [out, { ...out, name: 'jobs' }].map(connectorQueue) })
    stage.ownerOf('out').crash('test')
    await stage.pass(15)
    const errors = stage.world.trace.lines.filter(line => line.includes('was not created'))
    assert.equal(errors.length, 1)
    assert.match(errors.join(), /a queue has its name.*jobs/)
    assert.equal(stage.ownerOf('jobs').broker?.features.queues.records.get('jobs')?.connector, undefined)
  })
})
