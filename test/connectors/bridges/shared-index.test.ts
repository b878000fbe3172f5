import assert from 'node:assert/strict'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { Regions, type Region } from '../../mqtt/bridges/regions.ts'
import { withOwnIndexes } from '../../support/own-indexes.ts'

const RETAIN = { retain: true }

describe('bridges and links of a cluster with a shared retained index', () => {
  let regions: Regions
  let eu: Region
  let us: Region
  let readers: SimNode[]

  const isShared = (): boolean =>
    readers.every(({ broker }) => broker?.retainedReplication.sharedIndex.role === 'reader')
  const partitionsOnReaders = (): number =>
    readers.flatMap(({ broker }) => broker?.features.connectors.here() ?? []).length

  beforeEach(async () => {
    regions = new Regions()
    us = await regions.add('us')
    eu = await regions.add('eu', 3, 1, 2)
    readers = eu.world.nodes.filter(({ nodeId }) => nodeId.endsWith('.w1'))
    await regions.until(isShared)
  })

  /** The link from `us` ends on a reader. */
  async function link(outbound = 'fleet/#'): Promise<void> {
    await eu.apply({
      name: 'us',
      type: 'link',
      urls: us.urls,
      filters: [outbound],
      username: 'eu',
      acceptUser: 'us',
      partitions: 6,
    })
    await us.apply({
      name: 'eu',
      type: 'link',
      urls: eu.urls.slice(-1),
      filters: ['fleet/#'],
      username: 'us',
      acceptUser: 'eu',
    })
    await regions.pass(4)
    assert(isShared())
  }

  it('send every earlier message from the first workers', async () => {
    const publisher = await eu.client(undefined, readers[0])
    for (let number = 0; number < 40; number++) publisher.publish(`fleet/${number}`, 1, RETAIN)
    await link()
    await regions.until(() => us.retained()[0]?.length === 40, 10)
    assert.equal(partitionsOnReaders(), 0)
  })

  it('deliver only the newer messages of a resync that a reader receives', async () => {
    const [here, there] = [await eu.client(), await us.client()]
    there.publish('fleet/kept', 'old', RETAIN)
    there.publish('fleet/deleted', 'old', RETAIN)
    here.publish('fleet/replaced', 'old', RETAIN)
    await regions.pass(1)
    here.publish('fleet/kept', 'new', RETAIN)
    here.publish('fleet/deleted', '', RETAIN)
    there.publish('fleet/replaced', 'new', RETAIN)
    await regions.pass(3)
    const subscriber = await eu.client('fleet/#', readers[0])
    await regions.pass(0.1)
    subscriber.messages.length = 0
    await link('other/#')
    await regions.until(() => readers[2]?.broker?.mqtt.retained.entryOf('fleet/replaced') === undefined)
    us.brokers[0]?.features.connectors.resync('eu')
    await regions.pass(2)
    assert.deepEqual(subscriber.received, ['fleet/replaced=new'])
    const later = await eu.client('fleet/#', readers[1])
    await regions.pass(0.1)
    assert.deepEqual(later.received.sort(), ['fleet/kept=new', 'fleet/replaced=new'])
  })

  it('announce the interest of all workers through a reader, which keeps the order without a round trip per message', async () => {
    await link()
    const [subscriber, there] = [await eu.client('fleet/wanted/#', readers[0]), await us.client()]
    await regions.pass(2)
    there.publish('fleet/ignored', 1)
    for (let number = 0; number < 600; number++)
      there.publish(`fleet/wanted/${number}`, 'x'.repeat(1000), { retain: number % 5 > 0 })
    await regions.pass(0.4)
    assert.equal(subscriber.received.length, 600)
    assert.deepEqual(subscriber.received, there.acknowledged.slice(1))
    assert(!regions.traffic.includes('fleet/ignored'))
  })

  it('leave the workers that give up their index, with their backlog', async () => {
    const { there, restoreLink } = await withOwnIndexes(async () => {
      await regions.until(() =>
        eu.brokers.every(({ retainedReplication }) => retainedReplication.sharedIndex.role === undefined),
      )
      await regions.pass(0.1)
      const restore = regions.cut(us)
      const topics = [{ filter: 'fleet/#', direction: 'out' }]
      await eu.apply({ name: 'up', type: 'mqtt', urls: us.urls, topics, partitions: 6 })
      const [here, subscriber] = [await eu.client(), await us.client('fleet/#')]
      assert.equal(partitionsOnReaders(), 3)
      for (let number = 0; number < 40; number++) here.publish(`fleet/${number}`, 1)
      return { there: subscriber, restoreLink: restore }
    })
    await regions.until(isShared, 20)
    assert.equal(partitionsOnReaders(), 0)
    restoreLink()
    await regions.until(() => there.received.length === 40, 40)
  })
})

describe('a bridge of a cluster with dedicated index workers', () => {
  it('runs on them, and drains to them', async () => {
    const regions = new Regions()
    const [us, eu] = [await regions.add('us'), await regions.add('eu', 3, 1, 2, true)]
    await regions.until(
      () => eu.brokers.filter(each => each.retainedReplication.sharedIndex.role === 'reader').length === 3,
    )
    const topics = [{ filter: 'fleet/#', direction: 'out' }]
    await eu.apply({ name: 'up', type: 'mqtt', urls: us.urls, topics, partitions: 3 })
    const partitions = (): number[] => eu.brokers.map(({ features }) => features.connectors.here().length)
    assert.deepEqual(partitions(), [1, 0, 1, 0, 1, 0])
    let offersToReaders = 0
    for (const { retainedReplication, mqtt } of eu.brokers) {
      if (retainedReplication.sharedIndex.role !== 'reader') continue
      const { tails } = mqtt.sessions
      const adopt = tails.adopt.bind(tails)
      tails.adopt = (...offer) => {
        offersToReaders++
        return adopt(...offer)
      }
    }
    eu.world.node('node-0').drain()
    await regions.until(() => partitions()[2]! + partitions()[4]! === 3)
    assert.equal(offersToReaders, 0)
  })
})
