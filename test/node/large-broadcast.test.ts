import assert from 'node:assert/strict'
import { payloadOf } from '../../sim/clients/history.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import type { CrashDisk } from '../../sim/world/crash-disk.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { encodeUserProperty } from '../../src/mqtt/wire/properties.ts'
import { ClusterWorld } from './support/cluster-world.ts'

const DEVICES = Array.from({ length: 8 }, (_, index) => `device-${index}`)
const IMAGE = { isLarge: true, isImage: true }
const IMAGE_BYTES_MIN = 60_000

const imageKeysOn = (disk: CrashDisk | undefined): string[] =>
  [...(disk?.entries ?? [])].filter(([, value]) => value.length > IMAGE_BYTES_MIN).map(([key]) => key)

describe('a large broadcast to offline devices', function () {
  this.timeout(120_000)
  let world: ClusterWorld
  let backend: SimClient

  async function start(
    replicationFactor: number,
    options: Parameters<typeof ClusterWorld.start>[1] = {},
  ): Promise<void> {
    world = await ClusterWorld.start(replicationFactor, options)
    const devices = DEVICES.map(id => world.client(id, 'node-0'))
    for (const device of devices) {
      device.subscribe({ filter: 'firmware', qos: 2, barrier: 'all' })
      device.connect()
    }
    await world.clock.advance(1000)
    for (const device of devices) device.disconnect()
    backend = await world.connect('backend', 'node-1')
  }

  async function publish(qos: 1 | 2, more: { expirySeconds?: number } = {}): Promise<void> {
    backend.publish('firmware', qos, { ...IMAGE, ...more })
    await world.clock.advance(500)
  }

  /** The most copies that any store or replica has. */
  function copiesMax(): number {
    const running = world.nodes.filter(node => node.isRunning)
    const disks = running.flatMap(node => [
      node.disk,
      ...running.map(({ name }) => node.replicaDisks.of(name)),
    ])
    return Math.max(...disks.map(disk => imageKeysOn(disk).length))
  }

  async function assertDelivered(nodeId: string, sequences = [1]): Promise<void> {
    for (const id of DEVICES) world.client(id, nodeId).connect()
    await world.clock.advance(10_000)
    const expected = sequences.map(sequence => payloadOf('backend', sequence))
    for (const id of DEVICES) assert.deepEqual(world.receivedBy(id), expected)
    assert.equal(copiesMax(), 0)
  }

  function damageImage(): void {
    const { disk } = world.node('node-0')
    disk.rot(imageKeysOn(disk)[0]!, 'value')
  }

  const events: Record<string, () => void> = {
    'a crash': () => {
      world.node('node-0').crash('test')
      world.node('node-0').boot()
    },
    'a drain': () => world.node('node-0').drain(),
    'a failover': () => world.node('node-0').loseMachine(),
    'damage to the payload': damageImage,
  }
  for (const [name, happen] of Object.entries(events))
    it(`is stored once per member through ${name}, and freed after the last delivery`, async () => {
      await start(2)
      await publish(2)
      assert.equal(copiesMax(), 1)
      happen()
      await world.clock.advance(40_000)
      assert.equal(copiesMax(), 1)
      await assertDelivered('node-2')
    })

  describe('whose size is in its properties', () => {
    async function publishProperties(): Promise<void> {
      const properties = Buffer.concat(['a', 'b'].map(name => encodeUserProperty(name, 'x'.repeat(40_000))))
      const message = { ...brokerMessage('firmware', payloadOf('backend', 1), 1, false), properties }
      world.node('node-0').broker!.mqtt.publications.publish(message)
      await world.clock.advance(500)
    }

    it('is stored once per member through a failover', async () => {
      await start(2)
      await publishProperties()
      assert.equal(copiesMax(), 1)
      world.node('node-0').loseMachine()
      await world.clock.advance(40_000)
      assert.equal(copiesMax(), 1)
      await assertDelivered('node-2')
    })
  })

  it('crosses a link once when the sessions migrate, in snapshots and in tails', async () => {
    await start(1, { isDetailed: true })
    const sequences = [1, 2, 3, 4, 5, 6]
    for (const _ of sequences) await publish(1)
    let bytes = 0
    world.trace.detail = (_nodeId, text) => void (bytes += Number(/ session (\d+) B/.exec(text)?.[1] ?? 0))
    await assertDelivered('node-2', sequences)
    assert.equal(Math.floor(bytes / IMAGE_BYTES_MIN), sequences.length)
  })

  it('is freed when it expires, although the devices stay offline', async () => {
    await start(2)
    await publish(1, { expirySeconds: 3 })
    await publish(1, { expirySeconds: 600 })
    assert.equal(copiesMax(), 2)
    await world.clock.advance(10_000)
    assert.equal(copiesMax(), 1)
    await assertDelivered('node-0', [2])
  })

  for (const name of ['a crash', 'a failover'])
    it(`is freed, and not delivered, when it expires after ${name}`, async () => {
      await start(2)
      await publish(1, { expirySeconds: 30 })
      events[name]!()
      await world.clock.advance(50_000)
      assert.equal(copiesMax(), 0)
      await assertDelivered('node-2', [])
    })

  it('does not block later messages if its payload is lost', async () => {
    await start(1)
    await publish(1)
    damageImage()
    await publish(1)
    await assertDelivered('node-0', [2])
  })

  it('is stored again if it is republished after its payload was lost', async () => {
    await start(1)
    await publish(1)
    backend.disconnect()
    damageImage()
    await world.clock.advance(40_000)
    assert.equal(copiesMax(), 0)
    backend = await world.connect('backend', 'node-1') // numbers its messages from 1 again
    await publish(1)
    await assertDelivered('node-0', [1, 1])
  })
})
