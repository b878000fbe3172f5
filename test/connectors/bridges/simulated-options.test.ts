import assert from 'node:assert/strict'
import { wholeOf } from '../../../core/retained/retained-entry.ts'
import { Regions, type Region } from '../../mqtt/bridges/regions.ts'

const OUT = [{ filter: 'fleet/#' }]
const IN = [{ filter: 'fleet/#', direction: 'in' }]

describe('the options of a bridge in a simulated cluster', () => {
  let regions: Regions
  let plant: Region
  let cloud: Region

  async function start(nodes = 1, replicationFactor = 1): Promise<void> {
    regions = new Regions()
    plant = await regions.add('plant', nodes, replicationFactor)
    cloud = await regions.add('cloud')
  }

  async function bridge(from: Region, to: Region, options: object): Promise<void> {
    await from.apply({ name: to.name, type: 'mqtt', urls: to.urls, topics: OUT, ...options })
    await regions.pass(3)
  }

  it('stops unsubscribing from a removed topic if the connection ends at every attempt', async () => {
    await start()
    await bridge(plant, cloud, { topics: [...IN, { filter: 'removed', direction: 'in' }] })
    let attempts = 0
    regions.traffic = ''
    regions.clock.repeat(10, () => {
      if (!regions.traffic.includes('removed')) return
      regions.traffic = ''
      attempts++
      regions.cut(cloud)()
    })
    await bridge(plant, cloud, { topics: IN })
    await regions.pass(60)
    assert.deepEqual([attempts, plant.statuses[0]?.state], [3, 'connected'])
  })

  describe('relay', () => {
    for (const relay of [true, false])
      it(`${relay} ${relay ? 'sends' : 'skips'} the messages that another bridge has imported`, async () => {
        await start()
        const field = await regions.add('field')
        await bridge(plant, field, { topics: IN })
        await bridge(plant, cloud, { relay })
        const subscriber = await cloud.client('fleet/#')
        ;(await field.client()).publish('fleet/a', 1)
        await regions.pass(2)
        assert.deepEqual(subscriber.received, relay ? ['fleet/a=1'] : [])
      })

    it('ends a cycle of bridges that change the topic', async () => {
      await start()
      const topics = [{ filter: '#', localPrefix: 'fleet/', remotePrefix: 'fleet/x/' }]
      await bridge(plant, cloud, { name: 'same', relay: true, topics })
      await bridge(cloud, plant, { name: 'same', relay: true, topics })
      const client = await plant.client('fleet/#')
      client.publish('fleet/a', 1)
      await regions.pass(3)
      assert.deepEqual(client.received, ['fleet/a=1', 'fleet/x/x/a=1'])
    })

    it('does not send a message back through the bridge that imported it', async () => {
      await start()
      await bridge(plant, cloud, { relay: true, topics: [...IN, ...OUT] })
      const client = await cloud.client('fleet/#')
      client.publish('fleet/a', 1)
      await regions.pass(2)
      assert.deepEqual(client.received, ['fleet/a=1'])
    })
  })

  for (const [queueWhileOffline, kept] of Object.entries({ all: [0, 1], qos1: [1], none: [] }))
    it(`queueWhileOffline: ${queueWhileOffline} keeps QoS [${kept.join()}] and the retained value`, async () => {
      await start()
      await bridge(plant, cloud, { queueWhileOffline })
      const [here, there] = [await plant.client(), await cloud.client('fleet/#')]
      const heal = regions.cut(cloud)
      for (const qos of [0, 1] as const) here.publish('fleet/command', qos, { qos })
      here.publish('fleet/state', 'on', { qos: 0, retain: true })
      await regions.pass(0.3)
      heal()
      await regions.pass(5)
      here.publish('fleet/command', 'live', { qos: 0 })
      await regions.pass(1)
      assert.deepEqual(there.received, [
        ...kept.map(qos => `fleet/command=${qos}`),
        'fleet/state=on',
        'fleet/command=live',
      ])
      assert.equal(plant.statuses[0]?.queue.expired, 2 - kept.length)
    })

  for (const preferFirstUrl of [true, undefined])
    it(`preferFirstUrl ${preferFirstUrl ? 'returns' : 'is needed to return'} to the first URL`, async () => {
      await start()
      const backup = await regions.add('backup')
      const heal = regions.cut(cloud)
      await bridge(plant, cloud, { urls: [...cloud.urls, ...backup.urls], preferFirstUrl })
      const [here, first, second] = [
        await plant.client(),
        await cloud.client('fleet/#'),
        await backup.client('fleet/#'),
      ]
      const failures = plant.statuses[0]?.failures
      await regions.pass(12)
      assert.equal(plant.statuses[0]?.failures, failures)
      here.publish('fleet/a', 1)
      heal()
      await regions.pass(8)
      here.publish('fleet/a', 2)
      await regions.pass(1)
      assert.deepEqual(
        [first.received, second.received],
        preferFirstUrl ? [['fleet/a=2'], ['fleet/a=1']] : [[], ['fleet/a=1', 'fleet/a=2']],
      )
    })

  describe('notifications', () => {
    const statesOf = (topic: string): (string | undefined)[] =>
      [plant, cloud].map(({ brokers }) => {
        const entry = brokers[0]?.mqtt.retained.entryOf(topic)
        return entry && Buffer.from(wholeOf(entry)?.payload ?? []).toString()
      })

    it('follow the connection on both brokers, until the bridge is deleted', async () => {
      const topic = '$SYS/broker/connection/plant-7/state'
      await start()
      await bridge(plant, cloud, { clientId: 'plant-7', notifications: {} })
      assert.deepEqual(statesOf(topic), ['1', '1'])
      const heal = regions.cut(cloud)
      await regions.pass(1)
      assert.deepEqual(statesOf(topic), ['0', '0'])
      heal()
      await regions.pass(5)
      assert.deepEqual(statesOf(topic), ['1', '1'])
      await regions.settled(plant.brokers[0]?.features.queues.delete('cloud') ?? assert.fail('no node runs'))
      await regions.pass(2)
      assert.deepEqual(statesOf(topic), ['0', '0'])
    })

    for (const localOnly of [true, false])
      it(`do not cross the bridge as messages, with localOnly: ${localOnly}`, async () => {
        await start()
        const here = await plant.client('fleet/state')
        const notifications = { topic: 'fleet/state', localOnly }
        await bridge(plant, cloud, { notifications, topics: [...IN, ...OUT], protocolVersion: '3.1.1' })
        regions.cut(cloud)()
        await regions.pass(8)
        assert.deepEqual(
          here.received,
          [0, 1, 0, 1].map(state => `fleet/state=${state}`),
        )
        assert.deepEqual(statesOf('fleet/state'), ['1', localOnly ? undefined : '1'])
      })

    it('end at 1 after the bridge has moved to another node', async () => {
      await start(3, 2)
      await bridge(plant, cloud, { notifications: { topic: 'state' } })
      const { owner } = plant.roles
      owner.drain()
      await regions.until(() => plant.roles.owner !== owner && plant.statuses[0]?.state === 'connected')
      await regions.pass(3)
      assert.deepEqual(statesOf('state'), ['1', '1'])
    })
  })

  it('sends topics that begin with $', async () => {
    await start(2)
    await bridge(plant, cloud, { topics: [{ filter: '$iothub/twin/#' }] })
    const there = await cloud.client('$iothub/#')
    ;(await plant.client(undefined, plant.roles.other)).publish('$iothub/twin/GET', 1)
    await regions.until(() => there.received.includes('$iothub/twin/GET=1'), 2)
  })

  it('[MQTT-3.8.3-4] subscribes to a shared filter without No Local', async () => {
    await start()
    await bridge(plant, cloud, { topics: [{ filter: '$share/plants/fleet/#', direction: 'in' }] })
    const here = await plant.client('fleet/#')
    ;(await cloud.client()).publish('fleet/a', 1)
    await regions.until(() => here.received.includes('fleet/a=1'), 2)
  })
})
