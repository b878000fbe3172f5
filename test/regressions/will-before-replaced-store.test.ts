import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil } from './support.ts'

const PROFILE = { willDelaySeconds: 20 }

/** Returns a cluster in which Clean Start has replaced the session of `device`, whose owner node-0 and replica host are both down. */
async function startWithReplacedSession(): Promise<ClusterWorld> {
  const world = await ClusterWorld.start(2, { nodes: 4 })
  const down = [
    'node-0',
    ...world.node('node-0').broker!.coordinator.replication.records.inSyncHostsOf('node-0'),
  ]
  const survivors = world.nodes.map(({ nodeId }) => nodeId).filter(nodeId => !down.includes(nodeId))
  await world.subscribe('will-watch', survivors[0]!, 'w/+')
  const device = await world.connect('device', 'node-0', PROFILE)
  device.disableReconnect()
  for (const nodeId of down) {
    world.node(nodeId).shouldRestart = false
    world.node(nodeId).crash('killed by the test')
  }
  const returned = await world.connect('device', survivors[0]!, { cleanStart: true })
  await advanceUntil(world, () => returned.isConnected)
  returned.disableReconnect()
  assert.deepEqual(world.receivedBy('will-watch'), [])
  return world
}

async function returnToEmptiedStore(world: ClusterWorld): Promise<void> {
  world.replaceStore('empty')
  await world.clock.advance(2000)
  for (const node of world.nodes) if (node.broker === undefined) node.boot()
  await advanceUntil(world, () => world.node('node-0').isReady)
  await world.clock.advance(2000)
}

describe('The will of a replicated node whose session was taken before the store was emptied', () => {
  it('is published if there was no failover', async () => {
    const world = await startWithReplacedSession()
    await returnToEmptiedStore(world)
    assert.deepEqual(world.receivedBy('will-watch'), ['will:device:2'])
  })

  it('is not published if the client resumed the session after a failover', async () => {
    const world = await ClusterWorld.start(2)
    await world.subscribe('will-watch', 'node-1', 'w/+')
    const device = await world.connect('device', 'node-0', PROFILE)
    device.disableReconnect()
    world.node('node-0').shouldRestart = false
    world.node('node-0').crash('killed by the test')
    const returned = await world.connect('device', 'node-2')
    await advanceUntil(world, () => returned.isConnected)
    await world.clock.advance(5000)
    await returnToEmptiedStore(world)
    assert.deepEqual(world.receivedBy('will-watch'), [])
  })
})
