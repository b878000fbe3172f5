import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

/** Backs up the store, fails node-0 over, and restores the backup during a full shutdown. The node has returned as node-0.2 by then. */
async function restoreAfterRename(
  disk: 'kept' | 'lost',
  failover: 'complete' | 'unfinished',
): Promise<ClusterWorld> {
  const world = await ClusterWorld.start(2)
  const node = world.node('node-0')
  const offline = await world.subscribe('offline', 'node-0', 'news')
  offline.disconnect()
  world.backUpStore()

  // Full peers adopt no sessions, so the failover is still running when the node returns.
  const peers = ['node-1', 'node-2'].map(nodeId => world.capacityOf(nodeId))
  for (const capacity of peers) capacity.level = 'low'
  node.shouldRestart = false
  if (disk === 'lost') node.loseMachine()
  else node.crash('killed by the test')
  await advanceUntil(world, () => world.permanentEnds.length > 0)
  if (failover === 'unfinished') world.capacityOf('node-0').level = 'low'
  node.shouldRestart = true
  node.boot()
  await advanceUntil(world, () => node.isReady)
  assert.equal(node.name, 'node-0.2')
  if (failover === 'complete') {
    for (const capacity of peers) capacity.level = 'ample'
    await advanceUntil(world, () => brokerOf(node).coordinator.knownNodes.retired.has('node-0'))
  }
  await world.clock.advance(1000)

  for (const each of world.nodes) each.crash('killed by the test')
  world.replaceStore('backup')
  await world.clock.advance(20_000)
  return world
}

for (const disk of ['kept', 'lost'] as const)
  describe(`A renamed node whose disk was ${disk}, after a backup from before its failover was restored during a full shutdown`, () => {
    let world: ClusterWorld

    before(async () => {
      world = await restoreAfterRename(disk, 'complete')
    })

    it('keeps its new id, so that its peers stop waiting for it and accept new sessions', async () => {
      const client = await world.connect('new', 'node-1')
      assert.deepEqual([client.isConnected, world.node('node-0').name], [true, 'node-0.2'])
    })

    it('retires its former id, so that no node spools messages for it', () => {
      assert.deepEqual(
        world.nodes.flatMap(node => brokerOf(node).coordinator.absentNodes),
        [],
      )
    })

    it('does not retire its former id if the failover was unfinished', async () => {
      const other = await restoreAfterRename(disk, 'unfinished')
      assert.equal(brokerOf(other.node('node-0')).coordinator.knownNodes.isRetired('node-0'), false)
    })
  })
