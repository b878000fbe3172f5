import assert from 'node:assert/strict'
import { RestartNotice } from '../../../coordination/replication/restart-notice.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { History } from '../../../sim/clients/history.ts'
import { SimClient } from '../../../sim/clients/sim-client.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { RESTART_GRACE_MS } from '../../../sim/world/node-options.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { World } from '../../../sim/world/world.ts'
import { silentLogger } from '../../support/silent-logger.ts'

/** Time until every node serves and has an in-sync replica. */
const READY_MS = 6000
/** Time allowed from the start of a failover until the promoted replica has migrated one session. */
const FAILOVER_MS = 5000

describe('A node with an offline session (replicated, unless stated otherwise)', function () {
  this.timeout(180_000)
  let world: World
  let history: History
  let home: SimNode

  async function begin(replicationFactor: number, nodes = 3): Promise<void> {
    const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    world = new World({ seed: 1, nodes, replicationFactor, latency, gossip, isDetailed: false })
    history = new History()
    home = world.node('node-0')
    for (const node of world.nodes) node.boot()
    await world.clock.advance(READY_MS)
    const device = await connect('device', 'node-0')
    device.subscribe({ filter: 'devices/7/#', qos: 1, barrier: 'all' })
    await world.clock.advance(500)
    device.disconnect()
    await world.clock.advance(200)
    home.shouldRestart = false
  }

  async function connect(clientId: string, nodeId: string): Promise<SimClient> {
    const { clock, trace } = world
    const client = new SimClient(
      { clock, trace, history, nodeIds: [nodeId], dial: (at, listener) => world.node(at).dial(listener) },
      { clientId, version: 5, cleanStart: false, expirySeconds: 3600, willDelaySeconds: undefined },
      new SeededRandom(1),
    )
    client.connect(nodeId)
    await clock.advance(200)
    return client
  }

  const holders = (): string[] =>
    world.nodes.filter(({ broker }) => broker?.mqtt.sessions.held.has('device')).map(({ name }) => name)

  /** Writes the restart notice, or deletes it if `disk` is a new one, as a process that starts on `disk` would. No process joins. */
  async function announceStart(progress: () => number, disk = home.diskId): Promise<RestartNotice> {
    const ports = { store: world.service.connect(), clock: world.clock, logger: silentLogger }
    const notice = new RestartNotice({ ...ports, keys: coordinationKeys('sim') }, RESTART_GRACE_MS)
    void notice.announceStart(home.nodeId, disk, progress)
    await world.clock.advance(100)
    return notice
  }

  beforeEach(() => begin(2))
  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  describe('that stops with onStop: keep', () => {
    it('returns under its own name with the session and what was published meanwhile', async () => {
      home.restart('keep')
      await world.clock.advance(500)
      assert.equal(home.isRunning, false)
      const publisher = await connect('backend', 'node-2')
      await world.clock.advance(2000) // node-2 has just lost its replica host
      publisher.publish('devices/7/command', 1)
      await world.clock.advance(RESTART_GRACE_MS - 4000)
      home.boot()
      await world.clock.advance(READY_MS)
      assert.deepEqual(holders(), ['node-0'])
      await connect('device', 'node-0')
      assert.equal(history.deliveries.length, 1)
      assert.deepEqual(world.service.state.range('/grapevine/sim/restarting/'), [])
    })

    it('fails over if it has not returned when the grace period ends', async () => {
      home.restart('keep')
      await world.clock.advance(RESTART_GRACE_MS - 1000)
      assert.deepEqual(holders(), [])
      await world.clock.advance(1000 + FAILOVER_MS)
      assert.equal(holders().length, 1)
    })

    it('has the grace period too if it is killed during a drain that an operator began', async () => {
      await connect('device', 'node-0')
      home.broker?.control.drain({ ratePerSecond: 1, isForced: false })
      assert.equal(await home.broker?.prepareRestart({ ratePerSecond: 1 }), false)
      await world.clock.advance(200)
      home.crash('killed by the test')
      await world.clock.advance(RESTART_GRACE_MS - 1000)
      assert.deepEqual(holders(), [])
      await world.clock.advance(1000 + FAILOVER_MS)
      assert.equal(holders().length, 1)
    })

    it('fails over early when a replacement machine starts', async () => {
      home.restart('keep')
      await world.clock.advance(500)
      await announceStart(() => 0, 'a new disk')
      await world.clock.advance(RESTART_GRACE_MS - 2000)
      assert.equal(holders().length, 1)
    })

    it('returns with the session although its replica host was lost meanwhile', async () => {
      home.restart('keep')
      await world.clock.advance(500)
      world.node('node-1').shouldRestart = false
      world.node('node-1').loseMachine()
      await world.clock.advance(RESTART_GRACE_MS + FAILOVER_MS)
      home.boot()
      await world.clock.advance(2 * READY_MS)
      assert.deepEqual(holders(), ['node-0'])
    })

    it('keeps its session and replica placement when the other node of a two-node cluster restarts at the same time', async () => {
      await begin(2, 2)
      const other = world.node('node-1')
      const publisher = await connect('backend', 'node-1')
      home.restart('keep')
      await world.clock.advance(500)
      publisher.publish('devices/7/command', 1)
      await world.clock.advance(3000)
      other.crash('killed by the test') // the published message is still in the outbox of node-1
      home.boot()
      await world.clock.advance(3 * READY_MS)
      assert.deepEqual(holders(), ['node-0'])
      assert.deepEqual([home.broker?.replica, other.broker?.replica], [{ at: 'node-1' }, { at: 'node-0' }])
      await connect('device', 'node-0')
      assert.equal(history.deliveries.length, 1)
    })

    it('drains instead if replication is turned off', async () => {
      await begin(1)
      home.restart('keep')
      await world.clock.advance(2000)
      assert.equal(home.isRunning, false)
      assert.equal(holders().length, 1)
    })

    it('is not ready while it waits for its replica, because other workers may already disconnect clients', async () => {
      const preparing = home.broker?.prepareRestart({ ratePerSecond: 100, timeoutMs: 1000 })
      assert.equal(home.broker?.control.drainStatus().state, 'idle')
      assert.equal(home.broker.readiness().find(({ name }) => name === 'drain')?.ok, false)
      await world.clock.advance(1000)
      assert.equal(await preparing, true)
    })

    it('drains instead if its replica host has crashed', async () => {
      world.node('node-1').shouldRestart = false
      world.node('node-1').crash('killed by the test')
      await world.clock.advance(500)
      home.restart('keep')
      await world.clock.advance(9000)
      assert.ok(holders().includes('node-2'))
    })
  })

  it('leaves the session with one owner and its queued message after a crash, whether the restart or the failover comes first', async () => {
    const winners = new Set<boolean>()
    for (const downMs of [2000, 2900, 3100, 3600]) {
      await begin(2)
      ;(await connect('backend', 'node-2')).publish('devices/7/command', 1)
      await world.clock.advance(100)
      home.crash('killed by the test')
      await world.clock.advance(downMs)
      home.shouldRestart = true
      home.boot()
      await world.clock.advance(2 * READY_MS)
      assert.equal(holders().length, 1, `down for ${downMs} ms`)
      winners.add(holders()[0] === 'node-0')
      await connect('device', 'node-2')
      await world.clock.advance(1000)
      assert.deepEqual([history.deliveries.length, world.uncaughtErrors], [1, []], `down for ${downMs} ms`)
    }
    assert.equal(winners.size, 2)
  })

  it('moves its replica to the next host when the disk of the first is full, and later fails over without losing a message', async () => {
    world.node('node-1').replicaDisks.setFull(true)
    const publisher = await connect('backend', 'node-0')
    await world.clock.advance(3000)
    publisher.publish('devices/7/command', 1)
    await world.clock.advance(90_000)
    assert.deepEqual(home.broker?.replica, { at: 'node-2' })
    home.loseMachine()
    await world.clock.advance(3000 + FAILOVER_MS)
    await connect('device', 'node-2')
    await world.clock.advance(3000)
    assert.equal(history.deliveries.length, 1)
  })

  describe('that crashes', () => {
    beforeEach(() => home.crash('killed by the test'))

    it('is not failed over while its restart makes progress loading, but is failed over once loading hangs', async () => {
      let isLoading = true
      let rows = 0
      await announceStart(() => (isLoading ? ++rows : rows))
      await world.clock.advance(3 * RESTART_GRACE_MS)
      assert.deepEqual(holders(), [])
      isLoading = false
      await world.clock.advance(RESTART_GRACE_MS + FAILOVER_MS)
      assert.equal(holders().length, 1)
    })

    it('is failed over in a crash loop, although every start makes progress', async () => {
      let rows = 0
      for (let start = 1; start <= 6; start++) {
        const notice = await announceStart(() => ++rows)
        await world.clock.advance(4000)
        notice.stopRenewing()
        if (start === 3) assert.deepEqual(holders(), [])
      }
      assert.equal(holders().length, 1)
    })
  })
})
