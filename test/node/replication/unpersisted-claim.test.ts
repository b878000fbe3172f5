import assert from 'node:assert/strict'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { ClusterWorld, READY_MS } from '../support/cluster-world.ts'

/** Time allowed from the loss of a machine until its promoted replica has migrated one session. */
const FAILOVER_MS = 10_000
/** Shorter than the network latency, so that the store's response to a claim is still in transit after a step. */
const STEP_MS = 0.05

describe('A session whose claim reached the coordination store, but neither the disk nor the replica of its lost node', function () {
  this.timeout(180_000)
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(2)
    const home = world.node('node-0')
    const device = await world.subscribe('device', 'node-0', 'devices/7/#')
    device.disconnect()
    const publisher = await world.connect('backend', 'node-2')
    publisher.publish('devices/7/command', 1)
    publisher.publish('devices/7/command', 1)
    await world.clock.advance(200)
    // The restart makes the next CONNECT write a new claim, although the node already owns the session.
    home.restart('keep')
    await world.clock.advance(2 * READY_MS)
    assert.deepEqual([world.holdersOf('device'), home.broker?.replica], [['node-0'], { at: 'node-1' }])

    const key = coordinationKeys(world.cluster).session('device')
    const revision = (): number => world.service.state.get(key)?.modRevision ?? 0
    const storedRevision = revision()
    device.connect()
    for (let step = 0; step < 2000 && revision() === storedRevision; step++)
      await world.clock.advance(STEP_MS)
    assert.ok(revision() > storedRevision, 'the claim did not reach the coordination store')
    assert.equal(home.broker?.mqtt.sessions.held.get('device')?.token.revision, storedRevision)
    home.shouldRestart = false
    home.loseMachine()
    device.dropConnection(false)
  })
  afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

  async function assertResumed(): Promise<void> {
    assert.equal(
      world.history.connections.findLast(({ clientId }) => clientId === 'device')?.sessionPresent,
      true,
    )
    assert.deepEqual(world.holdersOf('device'), ['node-2'])
    const publisher = await world.connect('other', 'node-1')
    publisher.publish('devices/7/command', 1)
    await world.clock.advance(1000)
    assert.deepEqual(world.receivedBy('device'), ['backend-1', 'backend-2', 'other-1'])
  }

  it('is resumed with its messages and subscription by a client that reconnects during the failover', async () => {
    await world.connect('device', 'node-2')
    await world.clock.advance(FAILOVER_MS)
    await assertResumed()
  })

  it('is resumed with its messages and subscription by a client that reconnects after the failover', async () => {
    await world.clock.advance(FAILOVER_MS)
    assert.equal(world.holdersOf('device').length, 1)
    await world.connect('device', 'node-2')
    await world.clock.advance(1000)
    await assertResumed()
  })
})
