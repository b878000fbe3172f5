import assert from 'node:assert/strict'
import { statusOf } from '../../../sim/checkers/device-status.ts'
import type { ClientProfile } from '../../../sim/clients/client-profile.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'

const DEVICE = { willDelaySeconds: 0, statusTopic: 'status' }
const CLEAN = { ...DEVICE, cleanStart: true, expirySeconds: 0 }
const SESSIONS: Record<string, Partial<ClientProfile>> = { clean: CLEAN, persistent: DEVICE }

describe('A late will', () => {
  let world: ClusterWorld

  const statusesSeenBy = (clientId: string) => world.receivedBy(clientId).map(statusOf)

  async function retainedStatuses() {
    for (const { nodeId } of world.nodes) await world.subscribe(nodeId, nodeId, 'status')
    return [...new Set(world.nodes.map(({ nodeId }) => statusesSeenBy(nodeId).join()))]
  }

  /** Takes node-1 out for 20 s. */
  function fail(fault: string): void {
    const node = world.node('node-1')
    node.shouldRestart = fault === 'pause'
    if (fault === 'pause') node.stop()
    else node.crash('killed')
    world.clock.schedule(20_000, () => (fault === 'pause' ? node.continue(false) : node.boot()))
  }

  for (const [session, profile] of Object.entries(SESSIONS)) {
    for (const replicationFactor of [1, 2]) {
      describe(`of a ${session} session at replication factor ${replicationFactor}`, () => {
        for (const fault of ['crash', 'pause']) {
          it(`is delivered after a ${fault}, but does not replace the status of a new client id`, async () => {
            world = await ClusterWorld.start(replicationFactor)
            await world.subscribe('watcher', 'node-0', 'status')
            const old = await world.connect('old', 'node-1', profile)
            fail(fault)
            old.dropConnection(false)
            await world.connect('new', 'node-2', profile)
            await world.clock.advance(30_000)
            assert.deepEqual(statusesSeenBy('watcher'), ['online', 'online', 'offline', 'online'])
            assert.deepEqual(await retainedStatuses(), ['online'])
          })
        }

        it('replaces a message that another client published while the node was alive', async () => {
          world = await ClusterWorld.start(replicationFactor)
          const device = await world.connect('device', 'node-1', profile)
          await world.connect('other', 'node-2', profile)
          await world.clock.advance(6000)
          fail('crash')
          device.dropConnection(false)
          await world.clock.advance(30_000)
          assert.deepEqual(await retainedStatuses(), ['offline'])
        })
      })
    }
  }

  it('is not delivered from an outbox after its own client’s newer status', async () => {
    world = await ClusterWorld.start(1)
    await world.subscribe('watcher', 'node-0', 'status')
    const device = await world.connect('device', 'node-1', CLEAN)
    world.conditions.block('node-1', 'node-0')
    device.dropConnection(false)
    await world.clock.advance(2000)
    await world.connect('device', 'node-2', CLEAN)
    world.conditions.unblock('node-1', 'node-0')
    await world.clock.advance(5000)
    assert.deepEqual(statusesSeenBy('watcher'), ['online', 'online'])
    assert.equal(world.node('node-0').broker?.forwarder.receiver.stats.willsSuperseded, 1)
  })
})
