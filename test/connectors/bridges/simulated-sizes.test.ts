import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { reason } from '../../../src/mqtt/reason-codes.ts'
import { Regions, type Client, type Region } from '../../mqtt/bridges/regions.ts'

const MIB = 2 ** 20
const TOPIC = 'fleet/a'
/** The fixed header, the topic, the packet identifier and an empty property block of a PUBLISH of about 1 MiB. */
const HEADER_BYTES = 4 + 2 + TOPIC.length + 2 + 1

describe('large messages on bridges and links', () => {
  let regions: Regions
  let plant: Region
  let cloud: Region

  beforeEach(async () => {
    regions = new Regions()
    ;[plant, cloud] = [await regions.add('plant'), await regions.add('cloud')]
  })

  async function bridge(from: Region, to: Region, direction: string): Promise<void> {
    await from.apply({
      name: to.name,
      type: 'mqtt',
      urls: to.urls,
      topics: [{ filter: 'fleet/#', direction }],
    })
    await regions.pass(2)
  }

  /** Returns a client of the cloud, which from now on accepts even larger packets than Grapevine can be configured for. */
  async function generousPublisher(): Promise<Client> {
    await cloud.client()
    const [connection] = cloud.brokers[0]?.mqtt.sessions.connections ?? []
    const options = connection?.services.options ?? assert.fail('no client')
    Object.assign(options, { packetBytesMax: 2 * limits.packetBytesMax })
    // The cached CONNACK of MQTT 5 still announces the former limit.
    return await cloud.client(undefined, undefined, { version: 4 })
  }

  /** Returns the payload sizes that reach the plant. */
  async function arrivalsOf(publisher: Client, size: number, seconds = 3): Promise<number[]> {
    const reader = await plant.client('fleet/#')
    await regions.pass(2)
    publisher.publish(TOPIC, '', { payload: Buffer.alloc(size), retain: true })
    await regions.pass(seconds)
    assert.equal(publisher.acknowledged.length, 1)
    return reader.messages.map(({ payload }) => payload.length)
  }

  it("a bridge imports a packet of 16 MiB, whatever its own cluster's limit", async () => {
    await bridge(plant, cloud, 'in')
    const size = limits.packetBytesMax - HEADER_BYTES - 1
    assert.deepEqual(await arrivalsOf(await generousPublisher(), size), [size])
  })

  it('a bridge refuses a larger message with a reason code, and imports the next', async () => {
    await bridge(plant, cloud, 'in')
    const publisher = await generousPublisher()
    publisher.publish(TOPIC, '', { payload: Buffer.alloc(limits.packetBytesMax + 1) })
    await regions.until(() => plant.statuses[0]?.importsDropped === 1, 5)
    await regions.pass(1)
    const puback = Buffer.from([0x40, 3, 0, 1, reason.implementationSpecificError])
    assert.ok(regions.traffic.includes(puback.toString('latin1')))
    assert.deepEqual(await arrivalsOf(await cloud.client(), 10), [10])
  })

  it("a link passes a packet of 16 MiB, whatever the other cluster's limit", async () => {
    await regions.link()
    const size = limits.packetBytesMax - HEADER_BYTES - 1
    assert.deepEqual(await arrivalsOf(await generousPublisher(), size), [size])
  })

  it('a bridge leaves out its markers if a message fits the remote limit only without them', async () => {
    await bridge(cloud, plant, 'out')
    const size = MIB - HEADER_BYTES
    assert.deepEqual(await arrivalsOf(await cloud.client(), size), [size])
  })

  it('a message without room for markers does not loop endlessly', async () => {
    await bridge(cloud, plant, 'out')
    await bridge(plant, cloud, 'out')
    const { length } = await arrivalsOf(await cloud.client(), MIB - HEADER_BYTES, 15)
    assert.ok(length > 0 && length < 10, `${length} copies`)
  })
})
