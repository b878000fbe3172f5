import assert from 'node:assert/strict'
import type { SimCapacity } from '../../../sim/world/sim-capacity.ts'
import { assertDeliveredInOrder, Regions, type Client, type Region } from '../../mqtt/bridges/regions.ts'

const PERSISTENT = { clientId: 'kept', sessionExpirySeconds: 3600 }

for (const route of ['an inbound bridge', 'an outbound bridge', 'a cluster link'])
  describe(`a node that is low on space and receives through ${route}`, () => {
    let regions: Regions
    let full: Region
    let capacity: SimCapacity
    let publisher: Client
    let live: Client

    beforeEach(async () => {
      regions = new Regions()
      full = await regions.add('full')
      const source = await regions.add('source')
      const offline = await full.client('fleet/stored', undefined, PERSISTENT)
      offline.mqtt.close()
      live = await full.client('fleet/live')
      const bridgeTo = ({ urls }: Region, direction: string): object => ({
        name: 'bridge',
        type: 'mqtt',
        urls,
        topics: [{ filter: 'fleet/#', direction }],
      })
      if (route === 'a cluster link') await regions.link()
      else if (route === 'an inbound bridge') await full.apply(bridgeTo(source, 'in'))
      else await source.apply(bridgeTo(full, 'out'))
      await regions.pass(3)
      publisher = await source.client()
      capacity = full.world.capacityOf('node-0')
      capacity.level = 'low'
    })

    it('stores the refused messages in order once it has space', async () => {
      for (const number of [1, 2, 3]) publisher.publish('fleet/stored', number)
      publisher.publish('fleet/state', 'on', { retain: true })
      await regions.pass(120)
      assert.deepEqual([publisher.acknowledged.length, full.retained()], [4, [[]]])
      capacity.level = 'ample'
      await regions.until(() => full.retained().flat().includes('fleet/state=on'))
      const returned = await full.client(undefined, undefined, PERSISTENT)
      await regions.until(() => returned.messages.length >= 3)
      assertDeliveredInOrder(publisher.acknowledged.slice(0, 3), returned.received)
    })

    it('does not repeat the messages around a refused one with every attempt', async () => {
      for (const number of [1, 2, 3]) publisher.publish('fleet/live', number)
      publisher.publish('fleet/stored', 4)
      publisher.publish('fleet/live', 5)
      await regions.pass(30)
      capacity.level = 'ample'
      await regions.pass(60)
      assert.deepEqual(
        live.received,
        [1, 2, 3, 5].map(number => `fleet/live=${number}`),
      )
    })
  })
