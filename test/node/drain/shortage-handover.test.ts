import assert from 'node:assert/strict'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import type { WorldOptions } from '../../../sim/world/environment.ts'
import type { SimCapacity } from '../../../sim/world/sim-capacity.ts'
import { brokerMessage } from '../../../src/mqtt/own-publications.ts'
import { sources } from '../../../src/mqtt/publish-origin.ts'
import type { BrokerNode } from '../../../src/node/broker-node.ts'
import { ClusterWorld } from '../support/cluster-world.ts'

const QUEUE = {
  name: 'jobs',
  filters: ['a'],
  maxBytes: 2 ** 30,
  inflightMax: 10,
  ackTimeoutMs: 4000,
  attemptsMax: 3,
}
const SETTLE_MS = 8000

describe('a node in a critical shortage', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let publisher: SimClient

  async function start(options: Partial<WorldOptions> = {}, replicationFactor = 1): Promise<void> {
    world = await ClusterWorld.start(replicationFactor, options)
    publisher = await world.connect('p', 'node-0')
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  const settle = (): Promise<void> => world.clock.advance(SETTLE_MS)
  const broker = (nodeId: string): BrokerNode => world.node(nodeId).broker!
  const queuedOn = (nodeId: string): number => broker(nodeId).mqtt.stats.queued.messages
  const unready = (): string[] =>
    world.nodes.filter(node => node.broker!.readiness().some(({ ok }) => !ok)).map(({ nodeId }) => nodeId)
  const received = (clientId = 'device'): number[] =>
    world.receivedBy(clientId).map(payload => Number(/\d+$/.exec(payload)?.[0]))
  const upTo = (count: number): number[] => Array.from({ length: count }, (_, index) => index + 1)

  async function setLevel(level: SimCapacity['level'], ...nodeIds: string[]): Promise<void> {
    for (const nodeId of nodeIds) world.capacityOf(nodeId).level = level
    await settle()
  }

  async function offline(filter = 'a'): Promise<SimClient> {
    const client = await world.subscribe('device', 'node-1', filter)
    client.disconnect()
    await world.clock.advance(500)
    return client
  }

  async function publish(count: number, topic = 'a'): Promise<void> {
    for (let i = 0; i < count; i++) while (!publisher.publish(topic, 1)) await world.clock.advance(20)
    await world.clock.advance(200)
  }

  for (const filter of ['a', '$share/group/a'])
    it(`hands over a subscriber of ${filter} with its deferred messages, and takes clients again once it has space`, async () => {
      await start({}, 2)
      const device = await offline(filter)
      await world.subscribe('live', 'node-1', 'b')
      await publish(2)
      world.capacityOf('node-1').level = 'depleted'
      await publish(2)
      await settle()
      assert.deepEqual([unready(), broker('node-1').mqtt.sessions.sessionCount], [['node-1'], 0])
      assert(broker('node-0').forwarder.areQueuesEmpty)
      await setLevel('low', 'node-1')
      assert.deepEqual(unready(), ['node-1'])
      await setLevel('ample', 'node-1')
      device.connect('node-1')
      await settle()
      assert.deepEqual([unready(), filter === 'a' ? received() : received().sort()], [[], upTo(4)])
    })

  it('hands over its queue partitions, and gets them back only with headroom', async () => {
    await start({ queues: [{ ...QUEUE, partitions: 3 }] })
    await world.clock.advance(20_000)
    await publish(15)
    assert(queuedOn('node-1') > 0)
    world.capacityOf('node-1').level = 'depleted'
    await publish(15)
    await settle()
    await setLevel('tight', 'node-1')
    await world.clock.advance(20_000)
    assert.equal(queuedOn('node-0') + queuedOn('node-2'), 30)
    await setLevel('ample', 'node-1')
    assert(queuedOn('node-1') > 0)
    await world.subscribe('worker', 'node-0', '$queue/jobs/#')
    await settle()
    assert.deepEqual(
      received('worker').sort((a, b) => a - b),
      upTo(30),
    )
  })

  it('hands over to the only node with headroom, not to its own workers', async () => {
    await start({ workers: 2 })
    await offline()
    await setLevel('tight', 'node-0')
    await setLevel('critical', 'node-1')
    assert.match(world.holdersOf('device').join(), /^node-2[^,]*$/)
  })

  it('keeps the rest of a long queue when the peer runs out of headroom, and the client still gets it in order', async () => {
    const topic = 'a'.repeat(1000)
    await start({ nodes: 2 })
    const device = await offline(topic)
    await publish(800, topic)
    world.capacityOf('node-1').level = 'critical'
    for (let ms = 0; ms < SETTLE_MS && queuedOn('node-0') === 0; ms++) await world.clock.advance(1)
    await setLevel('tight', 'node-0')
    await publish(5, topic)
    await world.clock.advance(40_000)
    assert(queuedOn('node-0') > 5 && queuedOn('node-0') < 500, `${queuedOn('node-0')} messages`)
    device.connect('node-0')
    await settle()
    assert.deepEqual([received(), queuedOn('node-1')], [upTo(805), 0])
  })

  it('accepts the deferred messages of a session whose long queue has to stay', async () => {
    const topic = 'a'.repeat(1000)
    await start()
    await offline(topic)
    await publish(800, topic)
    await setLevel('tight', 'node-0')
    world.capacityOf('node-1').level = 'depleted'
    await publish(5, topic)
    for (let ms = 0; ms < SETTLE_MS && queuedOn('node-2') === 0; ms++) await world.clock.advance(1)
    await setLevel('tight', 'node-2')
    await publish(5, topic)
    assert(queuedOn('node-1') > 300)
    assert(broker('node-0').forwarder.areQueuesEmpty)
  })

  it('accepts more than 4 MiB of deferred messages for a paused migration, unless its reserve is spent', async () => {
    const topic = 'a'.repeat(50_000)
    await start()
    const device = await offline(topic)
    await publish(20, topic)
    await setLevel('tight', 'node-0')
    world.capacityOf('node-1').level = 'spent'
    await publish(120, topic)
    for (let ms = 0; ms < SETTLE_MS && queuedOn('node-2') === 0; ms++) await world.clock.advance(1)
    world.capacityOf('node-2').level = 'tight'
    await setLevel('ample', 'node-0')
    assert(!broker('node-0').forwarder.areQueuesEmpty)
    await setLevel('depleted', 'node-1')
    assert(broker('node-0').forwarder.areQueuesEmpty)
    device.connect('node-2')
    await settle()
    assert.deepEqual(received(), upTo(140))
  })

  it('loses none of a partition’s backlog if new messages fill the partition on the peer first', async () => {
    const topic = `$queue/jobs/${'a'.repeat(1000)}`
    await start({ nodes: 2, queues: [{ ...QUEUE, maxBytes: 900_000 }] })
    await publish(800, topic)
    const [owner, peer] = queuedOn('node-0') > 0 ? ['node-0', 'node-1'] : ['node-1', 'node-0']
    world.capacityOf(owner).level = 'critical'
    for (let ms = 0; ms < SETTLE_MS && queuedOn(peer) === 0; ms++) await world.clock.advance(1)
    await setLevel('tight', peer)
    publisher = await world.connect('second', peer)
    await publish(300, topic)
    await setLevel('ample', peer)
    assert.equal(queuedOn(peer), 1100)
  })

  it('keeps serving its consumers if all nodes are full', async () => {
    await start()
    const device = await offline()
    await world.subscribe('live', 'node-1', 'b')
    await setLevel('critical', 'node-0', 'node-1', 'node-2')
    await publish(1)
    await publish(1, 'b')
    assert.deepEqual([unready(), received('live')], [[], [2]])
    device.connect()
    await settle()
    assert.deepEqual(received(), [1])
  })

  it('takes clients again when its last peer fills up, and pauses before the next handover', async () => {
    await start({ nodes: 2 })
    await setLevel('critical', 'node-1')
    await setLevel('critical', 'node-0')
    assert.deepEqual(unready(), [])
    await setLevel('ample', 'node-0')
    assert.deepEqual(unready(), [])
    await world.clock.advance(30_000)
    assert.deepEqual(unready(), ['node-1'])
  })

  it('keeps its clients while the coordination store is down', async () => {
    await start()
    await world.subscribe('live', 'node-1', 'a')
    world.availability.isDown = true
    await world.clock.advance(20_000)
    await setLevel('critical', 'node-1')
    await publish(1)
    assert.deepEqual(received('live'), [1])
  })

  it('ignores brief shortages', async () => {
    await start()
    for (const level of ['critical', 'low', 'critical', 'low', 'critical'] as const) {
      world.capacityOf('node-1').level = level
      await world.clock.advance(3000)
    }
    assert.deepEqual(unready(), [])
  })

  for (const when of ['before', 'during'])
    it(`does not cancel a drain that an operator starts ${when} the shortage`, async () => {
      await start()
      if (when === 'during') await setLevel('critical', 'node-1')
      world.node('node-1').drain()
      await setLevel('critical', 'node-1')
      await setLevel('ample', 'node-1')
      assert.equal(broker('node-1').control.drainStatus().state, 'drained')
    })

  it('keeps serving an in-process publisher', async () => {
    await start()
    await world.subscribe('live', 'node-0', 'a')
    await setLevel('critical', 'node-1')
    const embedded = broker('node-1').mqtt.publications.open(sources.embedded)
    const refusal = embedded.publish(brokerMessage('a', '1', 1, false))
    await settle()
    assert.deepEqual([unready(), await refusal, received('live')], [['node-1'], undefined, [1]])
  })
})
