import assert from 'node:assert/strict'
import { Regions } from '../mqtt/bridges/regions.ts'

describe('A two-way bridge', () => {
  it('imports a newer retained value, instead of overwriting it, after several connections ended during SUBSCRIBE', async () => {
    const regions = new Regions()
    const [plant, cloud] = [await regions.add('plant'), await regions.add('cloud')]
    const [here, there] = [await plant.client(), await cloud.client()]
    const topics = [{ filter: 'fleet/#', direction: 'both' }]
    await plant.apply({ name: 'up', type: 'mqtt', urls: cloud.urls, topics, sessionExpiryInterval: 0 })
    await regions.pass(3)
    here.publish('fleet/a', 'old', { retain: true })
    await regions.pass(1)

    regions.cut(cloud)()
    there.publish('fleet/a', 'new', { retain: true })
    for (let closes = 0; closes < 4; closes++) {
      regions.traffic = ''
      for (let i = 0; i < 1000 && !regions.traffic.includes('fleet/#'); i++) await regions.pass(0.02)
      regions.cut(cloud)()
    }
    await regions.until(() => plant.statuses[0]?.state === 'connected')
    assert.match(plant.statuses[0]?.lastError?.text ?? '', /by closing the connection/)
    await regions.pass(15)

    assert.deepEqual([plant.retained(), cloud.retained()], [[['fleet/a=new']], [['fleet/a=new']]])
  })
})
