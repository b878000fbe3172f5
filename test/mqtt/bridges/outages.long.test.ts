import assert from 'node:assert/strict'
import { assertDeliveredInOrder, Regions, type Client } from './regions.ts'

/** Generous, because the real duration depends on the test's share of the CPU. Every wait has its own limit in virtual time. */
const TIMEOUT_MS = 1_500_000

describe('three linked clusters with a round trip of 100 ms', function () {
  this.timeout(TIMEOUT_MS)

  it('lose no message, create no loop, converge on retained messages and forward by subscription, despite network partitions', async () => {
    const regions = new Regions()
    const [eu, us, asia] = [
      await regions.add('eu', 3, 2),
      await regions.add('us', 3, 2),
      await regions.add('asia', 3, 2),
    ]
    await regions.link({ partitions: 2 })
    const subscribers: Client[] = []
    const publishers: Client[] = []
    for (const region of regions.all) {
      subscribers.push(await region.client('fleet/wanted/#', region.world.nodes[1]))
      publishers.push(await region.client(undefined, region.world.nodes[2]))
    }
    await regions.pass(3)
    let number = 0
    const load = regions.clock.repeat(100, () => {
      for (const [index, publisher] of publishers.entries()) {
        publisher.publish(`fleet/wanted/${index}/${number % 5}`, ++number)
        publisher.publish(`fleet/unsubscribed/${index}`, number)
        publisher.publish(`fleet/state/${number % 7}`, number % 11 === 0 ? '' : number, { retain: true })
      }
    })
    await regions.pass(5)
    for (const [isolated, ...rest] of [
      [eu, us, asia],
      [us, asia],
    ] as const) {
      const heal = regions.partition(isolated, ...rest)
      await regions.pass(45)
      if (isolated === us) load.cancel()
      heal()
      await regions.pass(15)
    }
    await regions.until(() =>
      regions.all.every(({ statuses }) => statuses.every(({ queue }) => queue.messages === 0)),
    )
    await regions.pass(1)

    const sent = publishers.flatMap(({ acknowledged }) =>
      acknowledged.filter(text => text.includes('/wanted/')),
    )
    assert.ok(sent.length > 3000)
    for (const [index, { received }] of subscribers.entries()) {
      assertDeliveredInOrder(sent, received)
      const own = received.filter(text => text.startsWith(`fleet/wanted/${index}/`))
      assert.equal(own.length, new Set(own).size, 'a message came back to its own cluster')
    }
    const latecomers: Client[] = []
    for (const region of regions.all)
      for (const node of region.world.nodes) latecomers.push(await region.client('fleet/state/#', node))
    await regions.pass(1)
    const [first = [], ...others] = latecomers.map(({ received }) => received.toSorted())
    assert.ok(first.length > 0)
    assert.deepEqual(others, new Array(8).fill(first))
    assert.equal(regions.traffic.includes('fleet/unsubscribed'), false)
  })
})

describe("under QoS 1 load, with the destination unreachable for a minute and the connector's node permanently lost", function () {
  this.timeout(TIMEOUT_MS)

  for (const type of ['bridge', 'link'])
    it(`a simulated ${type} delivers every acknowledged message, in order per topic`, async () => {
      const regions = new Regions()
      const [source, target] = [await regions.add('source', 3, 2), await regions.add('target')]
      const subscriber = await target.client('fleet/#')
      if (type === 'link') await regions.link()
      else
        await source.apply({ name: 'up', type: 'mqtt', urls: target.urls, topics: [{ filter: 'fleet/#' }] })
      await regions.pass(10)
      const { owner, other } = source.roles
      const publisher = await source.client(undefined, other)
      let number = 0
      const load = regions.clock.repeat(50, () => publisher.publish(`fleet/${number % 8}`, ++number))
      await regions.pass(5)
      const heal = regions.partition(source, target)
      await regions.pass(30)
      owner.loseMachine()
      await regions.pass(30)
      heal()
      await regions.pass(15)
      load.cancel()
      await regions.until(() => new Set(subscriber.received).size === number)
      assert.equal(publisher.acknowledged.length, number)
      assertDeliveredInOrder(publisher.acknowledged, subscriber.received)
    })
})
