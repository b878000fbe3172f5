import assert from 'node:assert/strict'
import { SimClient } from '../../../sim/clients/sim-client.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { RESTART_GRACE_MS } from '../../../sim/world/node-options.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import type { BrokerNode } from '../../../src/node/broker-node.ts'
import { defaults } from '../../sim/support/queue-stage.ts'
import { ClusterWorld, READY_MS } from '../support/cluster-world.ts'

const FAST = { ratePerSecond: 10_000, isForced: false }
const SLOW = { ratePerSecond: 1, isForced: false }

describe('A node that disconnects its clients for planned work', function () {
  this.timeout(180_000)
  let world: ClusterWorld
  let home: SimNode
  let broker: BrokerNode
  let isPeerReachable: boolean

  beforeEach(async () => {
    world = await ClusterWorld.start(2)
    home = world.node('node-0')
    home.shouldRestart = false
    broker = home.broker as BrokerNode
    isPeerReachable = true
  })
  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  /** Connects devices to node-0. They reconnect to node-1. */
  async function connectFleet(count: number, expirySeconds = 3600): Promise<SimClient[]> {
    const { clock, trace, history } = world
    const fleet = Array.from(
      { length: count },
      (_, index) =>
        new SimClient(
          {
            clock,
            trace,
            history,
            nodeIds: ['node-1'],
            dial: (at, listener) => (isPeerReachable ? world.node(at).dial(listener) : undefined),
          },
          {
            clientId: `device-${index}`,
            version: 5,
            cleanStart: false,
            expirySeconds,
            willDelaySeconds: undefined,
          },
          new SeededRandom(index),
        ),
    )
    for (const device of fleet) device.connect('node-0')
    await clock.advance(1000)
    return fleet
  }

  const connections = (): number => broker.control.drainStatus().connections
  const notices = (): number => world.service.state.range('/grapevine/sim/restarting/').length

  for (const [kind, expirySeconds] of [
    ['persistent', 3600],
    ['clean', 0],
  ] as const)
    it(`disconnects further clients when earlier ones have returned (${kind} sessions)`, async () => {
      const fleet = await connectFleet(400, expirySeconds)
      isPeerReachable = false
      broker.control.drain(FAST)
      await world.clock.advance(1000)
      assert.equal(connections(), 100)
      isPeerReachable = true
      await world.clock.advance(1500)
      assert.equal(connections(), 0)
      await world.clock.advance(3000)
      const { state, sessionsMoved } = broker.control.drainStatus()
      assert.deepEqual([state, sessionsMoved], ['drained', 0])
      assert.ok(fleet.every(({ isConnected }) => isConnected))
    })

  it('paces a rebalance, whose steps still make progress', async () => {
    await connectFleet(400)
    isPeerReachable = false
    for (const [count, done] of [
      [400, 300],
      [1, 1],
    ] as const) {
      const step = broker.control.rebalancing.step({ kind: 'connected', count, to: 'node-1' })
      await world.clock.advance(2000)
      assert.deepEqual(await step, { done })
    }
  })

  it('completes a drain although no client returns', async () => {
    for (const device of await connectFleet(400)) device.disableReconnect()
    const draining = broker.control.drainWithin(FAST, undefined)
    await world.clock.advance(10_000)
    assert.equal(broker.control.drainStatus().state, 'drained')
    assert.equal((await draining).sessionsMoved, 400)
  })

  it('exceeds the window to meet a configured timeout', async () => {
    await connectFleet(400)
    isPeerReachable = false
    void broker.control.drainWithin(FAST, 2000)
    await world.clock.advance(1100)
    assert.equal(connections(), 0)
  })

  it('does not extend a configured timeout', async () => {
    await connectFleet(20)
    const draining = broker.control.drainWithin(SLOW, 5050)
    await world.clock.advance(25_000)
    assert.equal((await draining).connections, 15)
  })

  it('continues without a timeout while clients move, and reports the time left', async () => {
    await connectFleet(50)
    const draining = broker.control.drainWithin(SLOW, undefined)
    await world.clock.advance(40_900)
    assert.equal(broker.control.drainStatus().timeLeftMs, 544_100)
    await world.clock.advance(15_000)
    assert.equal((await draining).state, 'drained')
  })

  it('is not failed over if it is killed during a long stop with keep, and restarts in time', async () => {
    const fleet = await connectFleet(50)
    void broker.prepareRestart(SLOW)
    await world.clock.advance(2 * RESTART_GRACE_MS)
    for (const device of fleet) device.disableReconnect()
    home.crash('SIGKILL from the supervisor')
    await world.clock.advance(RESTART_GRACE_MS - 2000)
    home.boot()
    await world.clock.advance(READY_MS)
    const holders = fleet.flatMap(({ profile }) => world.holdersOf(profile.clientId))
    assert.deepEqual([home.name, holders.length], ['node-0', 50])
    assert.ok(holders.filter(nodeId => nodeId === 'node-0').length >= 20)
  })

  /** The devices reconnect to node-1 once, after `delayMs(index)` from now. */
  function returnAfter(fleet: readonly SimClient[], delayMs: (index: number) => number): void {
    for (const [index, device] of fleet.entries()) {
      device.disableReconnect()
      world.clock.schedule(delayMs(index), () => world.client(device.profile.clientId, 'node-1').connect())
    }
  }

  for (const [when, delayMs] of [
    ['after one to five seconds', (index: number) => 1000 + index * 200],
    ['after five seconds', () => 5000],
    ['at once, except one that takes eight seconds', (index: number) => (index === 0 ? 8000 : 500)],
  ] as const)
    it(`waits in a stop with keep for clients that return ${when}`, async () => {
      returnAfter(await connectFleet(20), delayMs)
      let sessionsLeft: number | undefined
      void broker.prepareRestart(FAST).then(() => (sessionsLeft = broker.control.drainStatus().sessions))
      await world.clock.advance(9500)
      assert.equal(sessionsLeft, 0)
    })

  it('ends a stop with keep although no client returns', async () => {
    for (const device of await connectFleet(5)) device.disableReconnect()
    let isPrepared = false
    void broker.prepareRestart(FAST).then(result => (isPrepared = result))
    await world.clock.advance(11_000)
    assert.ok(isPrepared)
  })

  it('migrates the session of a client that does not return before a configured timeout', async () => {
    const [absent, ...others] = await connectFleet(10)
    absent?.disableReconnect()
    returnAfter(others, index => 2500 + index * 500)
    const draining = broker.control.drainWithin(FAST, 10_000)
    await world.clock.advance(10_000)
    assert.equal((await draining).state, 'drained')
  })

  it('serves its queue partitions during a stop with keep', async () => {
    void broker.features.queues.declare({ ...defaults, name: 'jobs', partitions: 6 })
    await world.clock.advance(3000)
    assert.ok(broker.features.queues.here().length > 0)
    await connectFleet(20)
    void broker.prepareRestart(SLOW)
    await world.clock.advance(2000)
    await world.subscribe('consumer', 'node-1', '$queue/jobs')
    const publisher = await world.connect('publisher', 'node-2')
    for (let index = 0; index < 30; index++) {
      publisher.publish(`$queue/jobs/${index}`, 1)
      await world.clock.advance(100)
    }
    assert.equal(world.receivedBy('consumer').length, 30)
  })

  it('withdraws the restart notice if the drain is cancelled', async () => {
    await connectFleet(10)
    void broker.prepareRestart(SLOW)
    await world.clock.advance(500)
    assert.equal(notices(), 1)
    broker.control.cancelDrain()
    await world.clock.advance(1500)
    assert.equal(notices(), 0)
  })

  it('does not wait for clients to return while all nodes stop', async () => {
    await connectFleet(400)
    for (const node of world.nodes) void node.broker?.prepareRestart(FAST)
    await world.clock.advance(500)
    assert.equal(connections(), 0)
  })
})
