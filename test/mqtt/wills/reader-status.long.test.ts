import assert from 'node:assert/strict'
import { generate } from 'mqtt-packet'
import { ClusterWorld } from '../../node/support/cluster-world.ts'

const READER = 'node-0.w1'

describe('Device status on a worker without a retained index', () => {
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(1, { workers: 2 })
    await world.clock.advance(30_000)
    assert.equal(world.node(READER).broker?.retainedReplication.sharedIndex.role, 'reader')
    await world.subscribe('watcher', READER, 'status')
  })

  /** Unlike a `SimClient`, this device has the same will on every connection. */
  async function connect(nodeId: string, clientId = 'device', qos: 1 | 2 = 1) {
    const socket = world.node(nodeId).dial({ onData() {}, onClose() {} }) ?? assert.fail()
    const message = { topic: 'status', retain: true, qos }
    const will = { ...message, payload: Buffer.from('offline') }
    socket.send(generate({ cmd: 'connect', clientId, keepalive: 0, will }))
    socket.send(generate({ cmd: 'publish', ...message, payload: 'online', messageId: 1, dup: false }))
    await world.clock.advance(2000)
    return socket
  }

  /** Leaves a will in the node's outbox for the reader. */
  async function delayWill(nodeId: string): Promise<void> {
    const socket = await connect(nodeId)
    world.conditions.block(nodeId, READER)
    socket.reset()
    await world.clock.advance(2000)
  }

  async function unblock(nodeId: string): Promise<void> {
    world.conditions.unblock(nodeId, READER)
    await world.clock.advance(12_000)
  }

  function assertLastSeen(status: string): void {
    const seen = world.receivedBy('watcher')
    assert.equal(seen.at(-1), status, `received ${seen.join(', ')}`)
  }

  it('stays online if two old wills arrive in reverse order @ci', async () => {
    await delayWill('node-1')
    await delayWill('node-2')
    await connect('node-0')
    await world.clock.advance(40_000)
    await unblock('node-2')
    await unblock('node-1')
    assertLastSeen('online')
  })

  it('stays online if a burst of retained messages precedes a recent will', async () => {
    await delayWill('node-1')
    await world.subscribe('other', READER, 'burst/#')
    const socket = await connect('node-2')
    // Long topics fill the worker's memory of recent messages with few packets.
    for (let i = 0; i < 300; i++) {
      const topic = `burst/${i}`.padEnd(60_000, 'x')
      socket.send(generate({ cmd: 'publish', topic, payload: 'x', qos: 0, retain: true, dup: false }))
      await world.clock.advance(5)
    }
    await unblock('node-1')
    assertLastSeen('online')
  })

  for (const [outcome, clientId, qos] of [
    ['has returned with a new client id', 'new', 1],
    ['has returned at QoS 2', 'device', 2],
    ['has not returned', undefined, 1],
  ] as const)
    it(`is correct after an old status of a device that ${outcome}`, async () => {
      world.conditions.block('node-1', READER)
      const first = await world.connect('device', 'node-1', { statusTopic: 'status', expirySeconds: 0 })
      first.disableReconnect()
      await world.clock.advance(2000)
      const second = await connect('node-2')
      second.reset()
      await world.clock.advance(2000)
      if (clientId !== undefined) await connect('node-2', clientId, qos)
      await world.clock.advance(40_000)
      const count = world.receivedBy('watcher').length
      await unblock('node-1')
      const expected = ['device-1', clientId === undefined ? 'offline' : 'online']
      assert.deepEqual(world.receivedBy('watcher').slice(count), expected)
    })
})
