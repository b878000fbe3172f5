import assert from 'node:assert/strict'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { crossFieldFaults } from '../../../src/config/cross-field-rules.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { connectorSchema } from '../../../src/connectors/types/connector-types.ts'
import { brokerMessage } from '../../../src/mqtt/own-publications.ts'
import { encodeUserProperty } from '../../../src/mqtt/wire/properties.ts'
import { Regions, type Region } from '../../mqtt/bridges/regions.ts'

const PERSISTENT = { clientId: 'kept', sessionExpirySeconds: 3600 }
const RETAIN = { retain: true }

describe('links between simulated clusters', () => {
  let regions: Regions
  let eu: Region
  let us: Region

  async function start(usNodes = 1): Promise<void> {
    regions = new Regions()
    eu = await regions.add('eu')
    us = await regions.add('us', usNodes)
  }

  /** Publishes in `eu`, and returns true if the message leaves the cluster. */
  async function crosses(topic: string): Promise<boolean> {
    const publisher = await eu.client()
    regions.traffic = ''
    publisher.publish(topic, '')
    await regions.pass(0.5)
    publisher.mqtt.close()
    return regions.traffic.includes(topic)
  }

  it("do not pass on the erasure of a deleted tenant's retained message", async () => {
    await start()
    const retainedOf = ({ world }: Region) => world.nodes[0]!.broker!.mqtt.retained
    for (const region of [us, eu]) {
      const publisher = await region.client()
      publisher.publish('fleet/kept', 1, RETAIN)
      await regions.pass(1)
    }
    retainedOf(eu).erase('fleet/kept')
    await regions.link({})
    await regions.pass(5)
    assert.deepEqual(
      [eu, us].map(region => retainedOf(region).match('fleet/#').length),
      [0, 1],
    )
  })

  it('keep QoS and properties, and echo nothing back from a cluster of three nodes', async () => {
    await start(3)
    await regions.link({ partitions: 2 })
    const [here, there] = [await eu.client('fleet/#'), await us.client('fleet/#')]
    await regions.pass(2)
    const properties = encodeUserProperty('grapevine-link', '0 1 1 1')
    for (const topic of ['fleet/a', 'fleet/b', 'fleet/c']) here.publish(topic, 1, { properties })
    here.publish('fleet/d', 0, { qos: 0 })
    await regions.pass(2)
    assert.deepEqual(there.received.sort(), ['fleet/a=1', 'fleet/b=1', 'fleet/c=1', 'fleet/d=0'])
    assert.deepEqual(here.received.sort(), there.received.sort())
    for (const { payload, qos, properties: got = new Uint8Array(0) } of there.messages) {
      assert.equal(qos, Number(Buffer.from(payload).toString()))
      assert.equal(Buffer.from(got).includes(Buffer.from(properties)), qos === 1)
    }
  })

  it('carry a reply that has the properties of an imported request', async () => {
    await start()
    await regions.link({ interest: false })
    const [responder, requester] = [await us.client('fleet/request'), await eu.client('fleet/reply')]
    requester.publish('fleet/request', 'ping')
    await regions.until(() => responder.messages.length > 0)
    responder.publish('fleet/reply', 'pong', { properties: responder.messages[0]?.properties })
    await regions.until(() => requester.messages.length > 0)
  })

  it('pass imported messages on to a bridge only if the bridge has includeRemote', async () => {
    await start()
    await regions.link()
    const cloud = await regions.add('cloud')
    const bridge = { name: 'up', type: 'mqtt', urls: cloud.urls, topics: [{ filter: 'fleet/+' }] }
    await us.apply(bridge)
    const [publisher, subscriber] = [await eu.client(), await cloud.client('fleet/#')]
    await regions.pass(2)
    assert.equal(await crosses('fleet/unwanted'), false)
    publisher.publish('fleet/a', 1, RETAIN)
    await regions.pass(1)
    await us.apply({ ...bridge, keepAlive: 20 }) // reconnects, which sends the retained messages
    await regions.pass(3)
    assert.equal(subscriber.received.length, 0)
    await us.apply({ ...bridge, includeRemote: true })
    await regions.pass(3)
    publisher.publish('fleet/a', 2)
    await regions.pass(1)
    assert.deepEqual(subscriber.received, ['fleet/a=1', 'fleet/a=2'])
  })

  it('record the waiting messages that a changed bridge no longer exports as discarded', async () => {
    await start()
    await regions.link({ interest: false })
    const bridge = { name: 'up', type: 'mqtt', topics: [{ filter: 'fleet/+' }] }
    await us.apply({ ...bridge, urls: ['mqtt://nowhere:1883'], includeRemote: true })
    const publisher = await eu.client()
    await regions.pass(2)
    publisher.publish('fleet/a', 1)
    await regions.pass(2)
    await us.apply({ ...bridge, urls: (await regions.add('cloud')).urls })
    await regions.pass(3)
    const records = us.brokers.flatMap(({ features }) => features.losses.ledger.find(() => true, Infinity))
    assert.deepEqual(
      records.map(({ reason, count }) => [reason, count]),
      [['excluded', 1]],
    )
  })

  describe('are refused', () => {
    const refusal = async (link: object, pattern: RegExp): Promise<void> => {
      await eu.apply({ name: 'us', type: 'link', urls: us.urls, filters: ['#'], username: 'eu', ...link })
      await regions.until(() => eu.statuses.some(({ lastError }) => pattern.test(lastError?.text ?? '')), 15)
    }
    const reverse = (): object => ({ name: 'eu', type: 'link', urls: eu.urls, filters: ['#'] })
    beforeEach(() => start())

    it("if the URL leads to the link's own cluster", () =>
      refusal({ urls: eu.urls }, /leads to its own cluster/))

    it('if the link is named after its own cluster', async () => {
      const link = connectorSchema.parse(reverse())
      assert.match(
        JSON.stringify(await eu.brokers[0]?.features.connectors.apply(link)),
        /another node.cluster/,
      )
      const config = configSchema.parse({ node: { cluster: 'eu' }, connectors: [link] })
      assert.match(JSON.stringify(crossFieldFaults(config)), /another node.cluster/)
    })

    it("if the link's name differs from the name of the remote cluster", () =>
      refusal({ name: 'asia' }, /this cluster is us/))

    it("if the link's user is not the remote acceptUser, even after the link has connected", async () => {
      await us.apply({ ...reverse(), acceptUser: 'eu' })
      await refusal({ username: 'intruder' }, /refused the connection.*acceptUser/)
      await eu.apply({ name: 'us', type: 'link', urls: us.urls, filters: ['#'], username: 'eu' })
      await regions.until(() => eu.statuses[0]?.state === 'connected')
      await us.apply(reverse())
      await regions.until(() => eu.statuses[0]?.state === 'failing', 1)
    })
  })

  describe('remote interest', () => {
    it("covers the remote cluster's ordinary subscriptions, shared subscriptions and queues, but not an unsubscribed topic", async () => {
      await start(2)
      await us.client('fleet/before/+')
      await regions.link()
      await us.client('$share/g/fleet/shared', us.world.nodes[1])
      const queue = { name: 'q', filters: ['fleet/queued'], maxBytes: 1e6, inflightMax: 1, ackTimeoutMs: 1e4 }
      void us.brokers[0]?.features.queues.declare({ ...queue, attemptsMax: 1, partitions: 2 })
      await regions.pass(2)
      for (const topic of ['fleet/before/1', 'fleet/shared', 'fleet/queued'])
        assert.ok(await crosses(topic), topic)
      assert.equal(await crosses('fleet/other'), false)
    })

    it('covers a subscription with the same filter as the reverse link, and drops that filter one to two minutes after the subscriber leaves', async () => {
      await start()
      await regions.link()
      const subscriber = await us.client('fleet/#')
      await regions.pass(2)
      subscriber.mqtt.close()
      await regions.pass(58)
      assert.ok(await crosses('fleet/a'))
      await regions.pass(64)
      assert.equal(await crosses('fleet/a'), false)
    })

    it('of a node that has left the cluster is kept for about a minute, then deleted', async () => {
      await start(2)
      await regions.link()
      const [remaining, leaving] = us.world.nodes as [SimNode, SimNode]
      const summaries = () => remaining.broker?.mqtt.retained.match('$SYS/links/interest/+').length
      leaving.shouldRestart = false
      leaving.restart()
      await regions.pass(55)
      assert.equal(summaries(), 2)
      await regions.until(() => summaries() === 1, 20)
    })

    it('does not lapse when a subscriber migrates, or while its node is down', async () => {
      await start(2)
      await regions.link()
      const [first, second] = us.world.nodes as [SimNode, SimNode]
      const publisher = await eu.client()
      await us.client('fleet/a', first, PERSISTENT)
      await regions.pass(2)
      const ticks = regions.clock.repeat(500, () => publisher.publish('fleet/a', regions.clock.now()))
      const moved = await us.client(undefined, second, PERSISTENT)
      await regions.pass(0.3)
      second.shouldRestart = false
      second.crash('test')
      await regions.pass(130)
      second.boot()
      await regions.until(() => second.isReady)
      await regions.pass(5)
      ticks.cancel()
      const returned = await us.client(undefined, second, PERSISTENT)
      await regions.pass(15)
      const received = new Set([...moved.received, ...returned.received])
      assert.deepEqual(
        publisher.acknowledged.filter(text => !received.has(text)),
        [],
      )
    })
  })

  describe('retained messages', () => {
    it('converge on the newer value in both clusters after a partition', async () => {
      await start()
      await regions.link({ timeoutMs: 2000 })
      const [here, there] = [await eu.client(), await us.client('fleet/a')]
      here.publish('fleet/deleted', 'x', RETAIN)
      await regions.pass(1)
      const heal = regions.partition(eu, us)
      here.publish('fleet/a', 'old', RETAIN)
      there.publish('fleet/b', 'old', RETAIN)
      await regions.pass(5)
      there.publish('fleet/a', 'new', RETAIN)
      here.publish('fleet/b', 'new', RETAIN)
      there.publish('fleet/deleted', '', RETAIN)
      await regions.until(() => here.acknowledged.length === 3 && there.acknowledged.length === 3)
      heal()
      await regions.pass(15)
      assert.deepEqual(eu.retained(), [['fleet/a=new', 'fleet/b=new']])
      assert.deepEqual(us.retained(), eu.retained())
      const old = there.messages.filter(({ payload }) => Buffer.from(payload).toString() === 'old')
      assert.deepEqual(new Set(old.map(({ retain }) => retain)), new Set([false]))
    })

    it('that predate the link are synchronized, including deletions, and outdated values are not delivered', async () => {
      await start(3)
      const [here, there] = [await eu.client(), await us.client()]
      const large = 'x'.repeat(5000)
      here.publish('fleet/a', 'old', RETAIN)
      there.publish('fleet/deleted', 'x', RETAIN)
      await regions.pass(1)
      there.publish('fleet/a', 'new', RETAIN)
      there.publish('fleet/large', large, RETAIN)
      here.publish('fleet/deleted', '', RETAIN)
      here.publish('outside', 1, RETAIN)
      await regions.pass(1)
      const watcher = await us.client('#')
      await regions.pass(1)
      watcher.messages.length = 0
      await regions.link({ partitions: 2 })
      assert.deepEqual(watcher.received, ['fleet/deleted='])
      const reader = await eu.client('fleet/#')
      await regions.pass(1)
      assert.deepEqual(reader.received.sort(), ['fleet/a=new', `fleet/large=${large}`])
    })

    it('are sent if they reach the owner of a new link only after its first scan', async () => {
      await start()
      const { retained } = (eu.brokers[0] ?? assert.fail()).mqtt
      const stamp = { time: retained.hybridClock.next(), origin: 1 }
      await regions.link()
      retained.applyUnrouted({ ...brokerMessage('fleet/a', 'batched', 1, true), stamp })
      await regions.pass(1)
      assert.deepEqual(us.retained(), [['fleet/a=batched']])
    })

    it("are sent again if the link's full queue dropped them", async () => {
      await start()
      await regions.link({ timeoutMs: 1000, keepAlive: 1, maxBytes: 4096, interest: false })
      const publisher = await eu.client()
      const heal = regions.partition(eu, us)
      await regions.until(() => eu.statuses[0]?.state === 'failing')
      for (let i = 0; i < 100; i++) publisher.publish(`fleet/${i}`, i, RETAIN)
      await regions.pass(3)
      assert.ok((eu.statuses[0]?.queue.dropped ?? 0) > 0)
      heal()
      await regions.until(() => us.retained()[0]?.length === 100)
    })

    for (const aheadMs of [2000, 20_000])
      it(`are held back but not lost while their timestamp is ${aheadMs} ms in the future`, async () => {
        await start()
        await regions.link()
        eu.world.jumpWallClock('node-0', aheadMs)
        await regions.until(() => eu.roles.owner.isReady)
        ;(await eu.client()).publish('fleet/a', 1, RETAIN)
        await regions.pass(1)
        assert.equal(eu.statuses[0]?.queue.messages, 1)
        assert.equal(/synchronize the clocks/.test(eu.statuses[0]?.lastError?.text ?? ''), aheadMs > 5000)
        await regions.until(() => us.retained()[0]?.[0] === 'fleet/a=1')
      })
  })
})
