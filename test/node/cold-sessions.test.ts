import assert from 'node:assert/strict'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { ClusterWorld } from './support/cluster-world.ts'

/** The number of sessions that a node loads before any stays cold. */
const LOADED_AT_START = 1000
/** Sorted after the other sessions. */
const DEVICES = ['device-1', 'device-2', 'device-3']
const EXPIRY_SECONDS = 700

describe('A node that serves while stored sessions are still cold', function () {
  this.timeout(180_000)
  let world: ClusterWorld
  let home: SimNode
  let backend: SimClient

  /** Leaves all sessions on node-0 and crashes it. Only the last device is connected at that time. */
  async function fill(replicationFactor: number): Promise<void> {
    world = await ClusterWorld.start(replicationFactor)
    home = world.node('node-0')
    home.shouldRestart = false
    const others = Array.from({ length: LOADED_AT_START }, (_, i) => `a-${i}`)
    const clients = [...others, ...DEVICES].map(clientId => {
      const client = world.client(clientId, 'node-0', { expirySeconds: EXPIRY_SECONDS })
      client.subscribe({ filter: `${clientId}/command`, qos: 1, barrier: 'all' })
      client.subscribe({ filter: `${clientId}/config/#`, qos: 1, barrier: 'all' })
      client.connect()
      return client
    })
    await world.clock.advance(3000)
    for (const client of clients.slice(0, -1)) client.disconnect()
    backend = await world.connect('backend', 'node-2')
    await world.clock.advance(2000)
    home.crash('killed by the test')
    clients.at(-1)?.dropConnection(false)
  }
  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  function held() {
    assert.ok(home.broker)
    return home.broker.mqtt.sessions.held
  }
  const wasPresent = (id: string) =>
    world.history.connections.findLast(({ clientId }) => clientId === id)?.sessionPresent

  async function start(expectedCold = DEVICES): Promise<void> {
    await world.clock.advance(500)
    home.boot()
    for (let step = 0; step < 2000 && !home.isReady; step++) await world.clock.advance(10)
    assert.deepEqual([home.isReady, held().cold.clientIds()], [true, expectedCold])
  }

  async function assertResumes(clientId: string, nodeId: string, payloads: readonly string[]): Promise<void> {
    await world.connect(clientId, nodeId)
    await world.clock.advance(3000)
    assert.deepEqual([wasPresent(clientId), world.holdersOf(clientId)], [true, [nodeId]])
    assert.deepEqual(world.receivedBy(clientId), payloads)
  }

  describe('after a restart', () => {
    beforeEach(() => fill(1))

    it('counts and lists them, and loads them in the background', async () => {
      await start()
      const total = LOADED_AT_START + DEVICES.length
      assert.deepEqual(
        [held().clientCount, home.broker?.parts.localIndex.subscriptionCount],
        [total, 2 * total],
      )
      await world.clock.advance(1000)
      const states = DEVICES.map(clientId => held().loaded.get(clientId)?.mayBeStale)
      assert.deepEqual([held().cold.size, states], [0, [false, false, false]])
      home.crash('killed by the test')
      await start()
      assert.equal(new Set(held().values()).size, total)
    })

    it('queues the messages that were published during the downtime and right after the start', async () => {
      backend.publish('device-1/command', 1)
      await world.clock.advance(200)
      await start(['device-2', 'device-3'])
      backend.publish('device-2/config/mode', 1)
      await world.clock.advance(20)
      assert.deepEqual(held().cold.clientIds(), ['device-3'])
      await assertResumes('device-1', 'node-0', ['backend-1'])
      await assertResumes('device-2', 'node-1', ['backend-2'])
    })

    for (const nodeId of ['node-0', 'node-1'])
      it(`resumes a cold session at ${nodeId}`, async () => {
        await start()
        await assertResumes('device-1', nodeId, [])
        backend.publish('device-1/command', 1)
        await world.clock.advance(200)
        assert.deepEqual(world.receivedBy('device-1'), ['backend-1'])
      })

    it('delivers to both when another client subscribes to the filter of a cold session', async () => {
      await start()
      const watcher = world.client('watcher', 'node-0')
      watcher.subscribe({ filter: 'device-1/command', qos: 1, barrier: 'all' })
      watcher.connect()
      await world.clock.advance(100)
      assert.deepEqual(held().cold.clientIds(), ['device-2', 'device-3'])
      backend.publish('device-1/command', 1)
      await assertResumes('device-1', 'node-0', ['backend-1'])
      assert.deepEqual(world.receivedBy('watcher'), ['backend-1'])
    })

    it('removes a cold session from the routes and the disk on a Clean Start', async () => {
      await start()
      await world.connect('device-1', 'node-0', { cleanStart: true, expirySeconds: 0 })
      backend.publish('device-1/command', 1)
      await world.clock.advance(1000)
      assert.deepEqual([wasPresent('device-1'), world.receivedBy('device-1')], [false, []])
      home.crash('killed by the test')
      await start(['device-2', 'device-3'])
    })

    it('discards a cold session that was replaced during the downtime', async () => {
      await world.clock.advance(15_000)
      const elsewhere = await world.subscribe('device-1', 'node-1', 'other', { cleanStart: true })
      await start()
      await world.clock.advance(1000)
      assert.deepEqual([world.holdersOf('device-1'), elsewhere.isConnected], [['node-1'], true])
    })

    it('keeps cold sessions through a second crash', async () => {
      await start()
      home.crash('killed by the test')
      await start()
      backend.publish('device-3/command', 1)
      await assertResumes('device-3', 'node-0', ['backend-1'])
    })

    it('expires each session on time, counting from the start for a client that was connected', async () => {
      await world.clock.advance(30_000)
      await start()
      await world.clock.advance((EXPIRY_SECONDS - 15) * 1000)
      assert.deepEqual(
        DEVICES.filter(clientId => held().has(clientId)),
        ['device-3'],
      )
      await world.clock.advance(20_000)
      assert.equal(held().size, 0)
    })

    it('migrates cold sessions in a drain', async () => {
      await start()
      home.drain()
      await world.clock.advance(20_000)
      assert.equal(held().size, 0)
      backend.publish('device-2/command', 1)
      await assertResumes('device-2', 'node-1', ['backend-1'])
    })
  })

  it('fails over with all of them, and with the messages published meanwhile', async () => {
    await fill(2)
    home.loseMachine()
    backend.publish('device-1/command', 1)
    await world.clock.advance(30_000)
    backend.publish('device-3/config/mode', 1)
    await assertResumes('device-1', 'node-1', ['backend-1'])
    await assertResumes('device-2', 'node-2', [])
    await assertResumes('device-3', 'node-1', ['backend-2'])
  })
})
