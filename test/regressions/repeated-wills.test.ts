import assert from 'node:assert/strict'
import { STORE } from '../../sim/world/network-conditions.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

const WITH_WILL = { willDelaySeconds: 0 }

describe('A takeover of a client with a will', () => {
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(1)
    const device = await world.connect('device', 'node-0', WITH_WILL)
    device.disableReconnect()
  })

  /** A repeat of a retained will would overwrite the status that the client has published since. */
  async function assertStopRepeatsNothing(): Promise<void> {
    void brokerOf(world.node('node-0')).stop()
    await world.clock.advance(20_000)
    for (const node of world.nodes.slice(1)) assert.equal(brokerOf(node).mqtt.stats.willsPublished, 0)
  }

  for (const nodeId of ['node-0', 'node-1']) {
    it(`does not wait for a slow subscriber on ${nodeId}`, async () => {
      await world.subscribe('slow', nodeId, 'w/#', { answer: () => undefined })
      const { mqtt } = brokerOf(world.node(nodeId))
      const session = mqtt.sessions.held.get('slow') ?? assert.fail()
      Object.assign(session['services'].options, { queueMessagesMax: 1 })
      const publisher = await world.connect('publisher', nodeId)
      await advanceUntil(world, () => {
        publisher.publish('w/other', 1)
        return mqtt.slow.heldTotal > 0
      })
      const returned = await world.connect('device', 'node-2', WITH_WILL)
      assert.equal(returned.isConnected, true)
      await assertStopRepeatsNothing()
    })
  }

  it('leaves no will to the leader if the old owner then stops', async () => {
    await world.subscribe('observer', 'node-1', 'w/#')
    world.conditions.slow('node-1', 'node-0', 700)
    const returned = await world.connect('device', 'node-2', WITH_WILL)
    await advanceUntil(world, () => returned.isConnected)
    await assertStopRepeatsNothing()
  })

  it('changes nothing if it is refused during an outage of the store', async () => {
    const { coordinator, mqtt } = brokerOf(world.node('node-0'))
    for (const { nodeId } of world.nodes) world.conditions.block(nodeId, STORE)
    await advanceUntil(world, () => coordinator.presence.isOnPeerLeases, 500)
    await world.connect('device', 'node-0', { ...WITH_WILL, cleanStart: true })
    await advanceUntil(world, () => mqtt.stats.connectsRefused > 0, 500)
    assert.equal(mqtt.sessions.held.get('device')?.isConnected, true)
    assert.equal(mqtt.stats.willsPublished, 0)
  })
})

describe('A retained will that the leader repeats after its owner failed during a takeover', () => {
  for (const hasNewStatus of [true, false]) {
    it(hasNewStatus ? 'does not replace a newer status' : 'replaces an older status', async () => {
      const world = await ClusterWorld.start(1)
      await world.subscribe('observer', 'node-1', 'w/#')
      const device = await world.connect('device', 'node-0', { ...WITH_WILL, isWillRetained: true })
      device.disableReconnect()
      device.publish('w/device', 1, { retain: true })
      await world.clock.advance(200)
      for (const peer of ['node-1', 'node-2']) world.conditions.block('node-0', peer)
      const returned = await world.connect('device', 'node-0', { willDelaySeconds: 600 })
      returned.disableReconnect()
      world.node('node-0').shouldRestart = false
      world.node('node-0').crash('killed by the test')
      const publisher = await world.connect('publisher', 'node-2')
      if (hasNewStatus) publisher.publish('w/device', 1, { retain: true })

      const isWill = (payload: string): boolean => payload.startsWith('will:')
      await advanceUntil(world, () => world.receivedBy('observer').some(isWill), 500)
      await world.subscribe('late', 'node-1', 'w/#')
      await advanceUntil(world, () => world.receivedBy('late').length > 0, 500)
      assert.deepEqual(world.receivedBy('late').map(isWill), [!hasNewStatus])
    })
  }
})
