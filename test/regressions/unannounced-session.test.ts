import assert from 'node:assert/strict'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil } from './support.ts'

/** Returns the Session Present flags of the successful CONNACKs that the device has received. */
function flagsOf({ history }: ClusterWorld): boolean[] {
  return history.connections
    .filter(({ clientId, reasonCode }) => clientId === 'device' && reasonCode === 0)
    .map(({ sessionPresent }) => sessionPresent)
}

/** Lets the device give up a CONNECT that node-0 and its replica have stored, because the replica's response is lost. */
async function abandonConnect(world: ClusterWorld): Promise<void> {
  for (const host of ['node-1', 'node-2']) world.conditions.block(host, 'node-0')
  const device = await world.connect('device', 'node-0')
  assert.deepEqual(world.holdersOf('device'), ['node-0'])
  assert.equal(device.isConnected, false)
  device.dropConnection(false)
  await world.clock.advance(10)
}

function heal({ conditions }: ClusterWorld): void {
  for (const host of ['node-1', 'node-2']) conditions.unblock(host, 'node-0')
}

async function crash(world: ClusterWorld, shouldRestart: boolean): Promise<void> {
  world.node('node-0').shouldRestart = shouldRestart
  world.node('node-0').crash('test')
  heal(world)
  await world.clock.advance(30_000)
}

async function visit(world: ClusterWorld, nodeId: string): Promise<void> {
  const device = await world.connect('device', nodeId)
  await advanceUntil(world, () => device.isConnected)
  device.dropConnection(false)
  await world.clock.advance(200)
}

describe('A session whose first CONNECT got no CONNACK', () => {
  const retries: Record<string, [nodeId: string, between: (world: ClusterWorld) => unknown]> = {
    'on the same node': ['node-0', heal],
    'on another node': ['node-1', heal],
    'after a restart': ['node-0', world => crash(world, true)],
    'after a failover': ['node-1', world => crash(world, false)],
  }
  for (const [where, [nodeId, between]] of Object.entries(retries))
    it(`is reported as new ${where}, and as present from then on`, async () => {
      const world = await ClusterWorld.start(2)
      await abandonConnect(world)
      await between(world)
      await visit(world, nodeId)
      await visit(world, 'node-2')
      assert.deepEqual(flagsOf(world), [false, true])
    })
})

describe('A session whose client has had a CONNACK', () => {
  it('stays present after a CONNECT that got none', async () => {
    const world = await ClusterWorld.start(2)
    await visit(world, 'node-0')
    await abandonConnect(world)
    heal(world)
    await visit(world, 'node-0')
    assert.deepEqual(flagsOf(world), [false, true])
  })

  it('is present after a failover, although the client has sent nothing else', async () => {
    const world = await ClusterWorld.start(2)
    const device = await world.connect('device', 'node-0')
    device.disableReconnect()
    await crash(world, false)
    await visit(world, 'node-1')
    assert.deepEqual(flagsOf(world), [false, true])
  })
})
