import assert from 'node:assert/strict'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import type { WorldOptions } from '../../sim/world/environment.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { sources } from '../../src/mqtt/publish-origin.ts'
import { refusals } from '../../src/mqtt/publish-refusals.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'
import { ClusterWorld } from './support/cluster-world.ts'

const QUEUE = { maxBytes: 2 ** 30, inflightMax: 10, ackTimeoutMs: 4000, attemptsMax: 1 }
/** Longer than `routing.acceptTimeoutMs`, and than the interval at which a node reports a shortage. */
const SETTLE_MS = 6000

describe('a cluster with a node that is low on space and cannot hand its sessions over', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let publisher: SimClient

  async function start(options: Partial<WorldOptions> = {}, replicationFactor = 1): Promise<void> {
    world = await ClusterWorld.start(replicationFactor, options)
    for (const { nodeId } of world.nodes) world.capacityOf(nodeId).level = 'tight'
    publisher = await world.connect('p', 'node-0')
  }

  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  const settle = (): Promise<void> => world.clock.advance(SETTLE_MS)
  const broker = (nodeId: string): BrokerNode => world.node(nodeId).broker!
  const queuedOn = (nodeId: string): number => broker(nodeId).mqtt.stats.queued.messages
  const received = (clientId = 'device'): number[] =>
    world.receivedBy(clientId).map(payload => Number(/\d+$/.exec(payload)?.[0]))
  const outcomes = (): string[] =>
    world.history.publishes.map(({ acknowledgedMs, isRefused }) =>
      isRefused === true ? 'refused' : acknowledgedMs === undefined ? 'pending' : 'ok',
    )

  async function offline(nodeId: string, filter = 'a', clientId = 'device'): Promise<SimClient> {
    const client = await world.subscribe(clientId, nodeId, filter)
    client.disconnect()
    await world.clock.advance(500)
    return client
  }

  /** Publishes one message at QoS 1 and one at QoS 2. */
  async function publishTwo(topic = 'a'): Promise<void> {
    for (const qos of [1, 2] as const) publisher.publish(topic, qos)
    await settle()
  }

  it('stores forwards in its reserve, so that connected subscribers are not delayed', async () => {
    await start()
    const device = await offline('node-1')
    await world.subscribe('live', 'node-1', 'a')
    world.capacityOf('node-1').level = 'low'
    await publishTwo()
    assert.deepEqual(received('live'), [1, 2])
    device.connect()
    await settle()
    assert.deepEqual(received(), [1, 2])
  })

  for (const filter of ['a/+', '$share/group/a/+'])
    for (const senderLevel of ['tight', 'depleted'] as const)
      it(`serves connected subscribers while a ${senderLevel} sender refuses messages for an offline subscriber of ${filter}`, async () => {
        await start()
        const device = await offline('node-1', filter)
        await world.subscribe('live', 'node-1', 'b')
        world.capacityOf('node-0').level = senderLevel
        world.capacityOf('node-1').level = 'depleted'
        for (const topic of ['a/1', 'a/2', 'b']) await publishTwo(topic)
        assert.deepEqual(received('live'), [5, 6])
        assert.deepEqual(outcomes(), ['ok', 'ok', 'refused', 'refused', 'ok', 'ok'])
        device.connect()
        await settle()
        await publishTwo('a/2')
        assert.deepEqual(received(), [1, 2, 7, 8])
      })

  for (const nodeId of ['node-0', 'node-2'])
    it(`stops refusing messages for a shared subscription that gains a member on ${nodeId}`, async () => {
      await start()
      await offline('node-1', '$share/group/a')
      world.capacityOf('node-1').level = 'depleted'
      await publishTwo()
      await world.subscribe('live', nodeId, '$share/group/a')
      await publishTwo()
      assert.deepEqual(received('live').slice(-2), [3, 4])
    })

  for (const [when, end] of Object.entries({
    'has space': (): void => void (world.capacityOf('node-1').level = 'tight'),
    'can hand over': (): void => void (world.capacityOf('node-2').level = 'ample'),
    crashes: () => world.node('node-1').crash('killed'),
  }))
    it(`stops refusing messages for a node that ${when}`, async () => {
      await start()
      await offline('node-1')
      world.capacityOf('node-1').level = 'critical'
      await settle()
      await publishTwo()
      await publishTwo()
      end()
      await settle()
      await publishTwo()
      assert.deepEqual(outcomes(), ['ok', 'ok', 'refused', 'refused', 'ok', 'ok'])
    })

  for (const filter of ['a', '$share/group/a']) {
    it(`leaves forwards for ${filter} in the outbox of the sender until there is space`, async () => {
      await start()
      const device = await offline('node-1', filter)
      world.capacityOf('node-1').level = 'spent'
      await publishTwo()
      assert.deepEqual([outcomes(), queuedOn('node-1')], [['ok', 'ok'], 0])
      world.capacityOf('node-1').level = 'tight'
      await settle()
      await publishTwo()
      assert.equal(queuedOn('node-1'), 4)
      device.connect()
      await settle()
      assert.deepEqual(filter === 'a' ? received() : received().sort(), [1, 2, 3, 4])
    })

    it(`refuses a local message for an offline subscriber of ${filter}`, async () => {
      await start()
      await offline('node-0', filter)
      await world.subscribe('live', 'node-1', 'a')
      world.capacityOf('node-0').level = 'low'
      await publishTwo()
      assert.deepEqual([outcomes(), received('live')], [['refused', 'refused'], []])
    })

    it(`refuses a message for ${filter} that it would have to spool for an offline node`, async () => {
      await start()
      await offline('node-1', filter)
      world.node('node-1').shouldRestart = false
      world.node('node-1').crash('killed')
      await world.clock.advance(20_000)
      world.capacityOf('node-0').level = 'low'
      await publishTwo()
      await publishTwo('other')
      assert.deepEqual(outcomes(), ['refused', 'refused', 'ok', 'ok'])
    })
  }

  for (const nodeId of ['node-1', 'node-2'])
    it(`delivers the waiting forwards during the shortage once their subscriber connects to ${nodeId}`, async () => {
      await start()
      const device = await offline('node-1')
      world.capacityOf('node-1').level = 'spent'
      await publishTwo()
      device.connect(nodeId)
      await settle()
      assert.deepEqual(received(), [1, 2])
    })

  for (const nodeId of ['node-0', 'node-1'])
    it(`keeps the waiting forwards when ${nodeId} crashes`, async () => {
      await start()
      const device = await offline('node-1')
      world.capacityOf('node-1').level = 'spent'
      await publishTwo()
      world.node(nodeId).crash('killed')
      world.node(nodeId).boot()
      await settle()
      world.capacityOf('node-1').level = 'tight'
      device.connect()
      await settle()
      assert.deepEqual(received(), [1, 2])
    })

  it('counts the wait towards the expiry of a message', async () => {
    await start()
    const device = await offline('node-1')
    world.capacityOf('node-1').level = 'spent'
    for (const expirySeconds of [3, 60]) publisher.publish('a', 1, { expirySeconds })
    await settle()
    device.connect()
    await settle()
    assert.deepEqual(received(), [2])
  })

  it('passes a shared-subscription message to a member on a node with space', async () => {
    await start()
    await offline('node-0', '$share/group/a')
    await offline('node-1', '$share/group/a', 'other')
    world.capacityOf('node-0').level = 'spent'
    await publishTwo()
    assert.deepEqual([outcomes(), queuedOn('node-1')], [['ok', 'ok'], 2])
  })

  for (const [name, topic] of [
    ['jobs', 'a'],
    ['jobs@one', '$queue/jobs/a'],
  ] as const)
    it(`drains the queue ${name}, refuses local messages for it, and passes deferred forwards to its consumer`, async () => {
      await start({ queues: [{ ...QUEUE, name, filters: ['a'] }] })
      await publishTwo(topic)
      const nodeIds = world.nodes.map(({ nodeId }) => nodeId)
      const owner = nodeIds.find(nodeId => queuedOn(nodeId) === 2)!
      const other = nodeIds.find(nodeId => nodeId !== owner)!
      const local = await world.connect('local', owner)
      const remote = await world.connect('remote', other)
      world.capacityOf(owner).level = 'spent'
      for (const client of [local, remote]) client.publish(topic, 1)
      await world.subscribe('worker', other, `$queue/${name}/#`)
      await settle()
      assert.deepEqual(outcomes(), ['ok', 'ok', 'refused', 'ok'])
      assert.match(world.receivedBy('worker').slice(2).join(), /^remote\D1$/)
    })

  it('leaves the migration tail of an offline session on the previous owner until there is space', async () => {
    await start()
    const device = await offline('node-1')
    await offline('node-1', 'b', 'blocker')
    // The messages for the device wait behind those for the blocker, so they reach node-1 after the session has left.
    world.capacityOf('node-1').level = 'spent'
    await publishTwo('b')
    await publishTwo()
    device.connect('node-2')
    await world.clock.advance(500)
    device.disconnect()
    await world.clock.advance(100)
    world.capacityOf('node-2').level = 'spent'
    world.capacityOf('node-1').level = 'tight'
    await settle()
    assert.equal(queuedOn('node-2'), 0)
    world.capacityOf('node-2').level = 'tight'
    await settle()
    assert.equal(queuedOn('node-2'), 2)
    device.connect('node-2')
    await settle()
    assert.deepEqual(received(), [3, 4])
  })

  it('loses nothing when a replica is promoted on the full node', async () => {
    await start({ nodes: 4 }, 2)
    const device = await offline('node-1')
    const host = broker('node-1').replica!.at!
    assert.notEqual(host, 'node-0')
    world.node('node-1').shouldRestart = false
    world.node('node-1').crash('killed')
    world.capacityOf(host).level = 'spent'
    await publishTwo()
    await world.clock.advance(40_000)
    device.connect('node-0')
    await settle()
    assert.deepEqual(received(), [1, 2])
  })

  it('moves a replica off the full node, unless every other node is full too', async () => {
    await start({}, 2)
    const replica = (): unknown[] => [broker('node-0').replica?.at, broker('node-0').replica?.behindSinceMs]
    assert.deepEqual(replica(), ['node-1', undefined])
    for (const nodeId of ['node-1', 'node-2']) {
      world.capacityOf(nodeId).level = 'low'
      await world.clock.advance(2 * SETTLE_MS)
      assert.deepEqual(replica(), ['node-2', undefined])
    }
  })

  it('stops replicating to the only host while its disk is depleted, unless the node itself is full', async () => {
    await start({ nodes: 2 }, 2)
    const hosts: unknown[] = []
    for (const [own, host] of [
      ['low', 'depleted'],
      ['tight', 'depleted'],
      ['tight', 'low'],
    ] as const) {
      world.capacityOf('node-0').level = own
      await settle()
      world.capacityOf('node-1').level = host
      await settle()
      hosts.push(broker('node-0').replica?.at)
    }
    assert.deepEqual(hosts, ['node-1', undefined, 'node-1'])
  })

  it('acknowledges retained messages without a subscriber on the node, which stores them once it has space', async () => {
    await start()
    await offline('node-1')
    world.capacityOf('node-1').level = 'spent'
    await publishTwo()
    for (const topic of ['r/1', 'r/2', 'r/3']) publisher.publish(topic, 1, { retain: true })
    await settle()
    assert.deepEqual(new Set(outcomes()), new Set(['ok']))
    assert.equal(broker('node-0').forwarder.peers.byId.get('node-1')!.queue.count, 2)
    world.capacityOf('node-1').level = 'tight'
    await world.clock.advance(2 * SETTLE_MS)
    await world.subscribe('reader', 'node-1', 'r/#')
    assert.deepEqual(received('reader').sort(), [3, 4, 5])
  })

  it('refuses a message from the admin API', async () => {
    await start()
    await offline('node-0')
    world.capacityOf('node-0').level = 'low'
    const outcome = broker('node-0').messages.publish({
      topic: 'a',
      payload: Buffer.of(1),
      qos: 1,
      retain: false,
    })
    await settle()
    assert.equal(await outcome, 'no-space')
  })

  it('refuses an embedded publish that it would have to store, and accepts the next one', async () => {
    await start()
    await offline('node-0')
    world.capacityOf('node-0').level = 'low'
    const embedded = broker('node-0').mqtt.publications.open(sources.embedded)
    const results = ['a', 'a', 'b'].map(topic => embedded.publish(brokerMessage(topic, '1', 1, false)))
    await settle()
    assert.deepEqual(await Promise.all(results), [refusals.noSpace, refusals.noSpace, undefined])
    assert.equal(queuedOn('node-0'), 0)
  })

  it('keeps dead letters in their source queue until there is space, and drains the messages behind them', async () => {
    const jobs = { ...QUEUE, name: 'jobs', filters: ['a'], inflightMax: 1, deadLetters: 'failed' }
    await start({ queues: [{ ...QUEUE, name: 'failed', filters: [] }, jobs] })
    await publishTwo()
    await world.subscribe('inspector', 'node-0', '$queue/failed/#')
    for (const { nodeId } of world.nodes) world.capacityOf(nodeId).level = 'low'
    await world.subscribe('worker', 'node-0', '$queue/jobs/#', {
      expirySeconds: 0,
      answer: () => ({ reasonCode: 0x80, delayMs: 0 }),
    })
    await settle()
    assert.deepEqual([received('worker'), received('inspector')], [[1, 2], []])
    for (const { nodeId } of world.nodes) world.capacityOf(nodeId).level = 'tight'
    await settle()
    assert.deepEqual(received('inspector'), [1, 2])
  })
})
