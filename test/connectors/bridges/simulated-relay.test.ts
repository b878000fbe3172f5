import assert from 'node:assert/strict'
import { property } from '../../../src/mqtt/wire/properties.ts'
import { Regions, type Client, type Region } from '../../mqtt/bridges/regions.ts'

const OUT = [{ filter: 'fleet/#' }]
const IN = [{ filter: 'fleet/#', direction: 'in' }]
const BOTH = [{ filter: 'fleet/#', direction: 'both' }]
/** A bridge of this version strips the loop markers. */
const MQTT3 = { protocolVersion: '3.1.1' }

describe('bridges with default options', () => {
  let regions: Regions
  let site: Region
  let hub: Region
  let cloud: Region

  beforeEach(async () => {
    regions = new Regions()
    ;[site, hub, cloud] = [await regions.add('site'), await regions.add('hub'), await regions.add('cloud')]
  })

  async function bridge(from: Region, to: Region, options: object = {}): Promise<void> {
    await from.apply({ name: to.name, type: 'mqtt', urls: to.urls, topics: OUT, ...options })
    await regions.pass(3)
  }

  /** Publishes one message, and returns how often it has arrived at the site, the hub and the cloud once the bridges are silent. */
  async function copiesOf(origin: Region, payload = 'on', settleSeconds = 2): Promise<number[]> {
    const readers = [await site.client('fleet/#'), await hub.client('fleet/#'), await cloud.client('fleet/#')]
    const counts = (): number[] => readers.map(({ messages }) => messages.length)
    ;(await origin.client()).publish('fleet/a', payload)
    await regions.pass(settleSeconds)
    const settled = counts()
    await regions.pass(5)
    assert.deepEqual(counts(), settled, 'the message still circulates')
    return settled
  }

  describe('in a chain', () => {
    it('relay what a site sends', async () => {
      await bridge(hub, cloud)
      await bridge(site, hub)
      assert.deepEqual(await copiesOf(site), [1, 1, 1])
    })

    it('relay in both directions, without an echo', async () => {
      await bridge(hub, cloud, { topics: BOTH })
      await bridge(site, hub, { topics: BOTH })
      assert.deepEqual(await copiesOf(site), [1, 1, 1])
      assert.deepEqual(await copiesOf(cloud, 'off'), [1, 1, 1])
    })

    for (const intervalMs of [0, 30, 210, 1000])
      it(`relay every one of identical messages that are ${intervalMs} ms apart, in order`, async () => {
        await bridge(hub, cloud, MQTT3)
        await bridge(hub, site, { topics: IN, ...MQTT3 })
        const [sensor, reader] = [await site.client(), await cloud.client('fleet/#')]
        for (let i = 0; i < 40; i++) {
          sensor.publish('fleet/a', i % 10 === 9 ? i : 'on')
          if (intervalMs > 0) await regions.pass(intervalMs / 1000)
        }
        await regions.pass(5)
        assert.equal(reader.received.length, 40)
        assert.deepEqual(reader.received, sensor.acknowledged)
      })
  })

  describe('between a client that polls and its responder', () => {
    const REQUESTS = 10

    /** Repeats a request as soon as its response arrives. Returns the number of responses after five seconds, which allows no delay. */
    async function poll(more: Parameters<Client['publish']>[2] = {}): Promise<number> {
      const [poller, responder] = [await site.client('fleet/response'), await cloud.client('fleet/request')]
      for (let sent = 0, answered = 0, step = 0; step < 100; step++) {
        if (sent === poller.messages.length && sent++ < REQUESTS)
          poller.publish('fleet/request', 'status?', more)
        for (; answered < responder.messages.length; answered++)
          responder.publish('fleet/response', 'ok', more)
        await regions.pass(0.05)
      }
      return poller.messages.length
    }

    it('pass every identical request and response at once', async () => {
      await bridge(hub, cloud, { topics: BOTH })
      await bridge(hub, site, { topics: BOTH })
      assert.equal(await poll(), REQUESTS)
    })

    it('pass every request with Correlation Data, also if the response takes another bridge', async () => {
      await bridge(hub, cloud, { topics: [{ filter: 'fleet/request' }] })
      await bridge(site, hub, { topics: [{ filter: 'fleet/request' }] })
      await bridge(cloud, site, { topics: [{ filter: 'fleet/response' }] })
      assert.equal(await poll({ properties: Uint8Array.of(property.correlationData, 0, 1, 7) }), REQUESTS)
    })
  })

  describe('in a cycle', () => {
    it('deliver a message once to each cluster of a ring', async () => {
      await bridge(site, hub)
      await bridge(hub, cloud)
      await bridge(cloud, site)
      assert.deepEqual(await copiesOf(site), [1, 1, 1])
    })

    it('end the loop of two brokers that import from each other', async () => {
      await bridge(site, hub, { topics: IN })
      await bridge(hub, site, { topics: IN })
      assert.deepEqual(await copiesOf(site), [2, 1, 0])
    })

    it('do not send a message back to the broker from which another bridge has imported it', async () => {
      await bridge(hub, site, { name: 'in', topics: IN, ...MQTT3 })
      await bridge(hub, site, MQTT3)
      assert.deepEqual(await copiesOf(site), [1, 1, 0])
    })

    it('do not relay the echoes of MQTT 3.1.1', async () => {
      await bridge(hub, site, { topics: BOTH, ...MQTT3 })
      await bridge(hub, cloud, { topics: BOTH, ...MQTT3 })
      assert.deepEqual(await copiesOf(hub), [1, 3, 1])
      assert.deepEqual(await copiesOf(site), [1, 2, 1])
    })

    describe('that strips properties', () => {
      beforeEach(async () => {
        await bridge(site, hub)
        await bridge(hub, site, MQTT3)
      })

      it('end the first loop of a topic after six rounds, and later ones after one', async () => {
        assert.deepEqual(await copiesOf(site, 'on', 10), [7, 7, 0])
        assert.match(hub.statuses[0]?.lastError?.text ?? '', /cycle of bridges/)
        assert.deepEqual(await copiesOf(site, 'off'), [2, 2, 0])
      })

      it('end the loops of several messages at once, some of them identical', async () => {
        const [sensor, reader] = [await site.client(), await hub.client('fleet/#')]
        for (const payload of ['on', 'on', 'off', 'on', 'off']) {
          sensor.publish('fleet/a', payload)
          await regions.pass(0.03)
        }
        await regions.pass(40)
        const { length } = reader.messages
        await regions.pass(5)
        assert.equal(reader.messages.length, length)
      })

      it('do not take the echoes of a looping message for responses', async () => {
        await bridge(hub, site, { topics: BOTH, ...MQTT3 })
        assert.equal((await copiesOf(site, 'on', 10))[0], 7)
      })

      it('end a loop while the bridge imports other messages', async () => {
        await bridge(hub, site, { topics: [...OUT, { filter: 'other/#', direction: 'in' }], ...MQTT3 })
        const [sensor, reader] = [await site.client(), await hub.client('fleet/#')]
        sensor.publish('fleet/a', 'on')
        for (let i = 0; i < 200; i++) {
          sensor.publish(`other/${i % 20}`, i)
          await regions.pass(0.05)
        }
        assert(reader.messages.length <= 8, `the message has circled ${reader.messages.length} times`)
      })

      it('relay repeated messages again once the cycle is gone', async () => {
        await copiesOf(site, 'on', 10)
        await bridge(site, hub, { topics: [{ filter: 'a', localPrefix: 'local/', remotePrefix: 'fleet/' }] })
        const [sensor, reader] = [await site.client(), await site.client('fleet/#')]
        sensor.publish('local/a', 'first')
        await regions.pass(5)
        sensor.publish('local/a', 'same')
        sensor.publish('local/a', 'same')
        await regions.pass(2)
        assert.deepEqual(reader.received, ['fleet/a=first', 'fleet/a=same', 'fleet/a=same'])
      })
    })
  })
})
