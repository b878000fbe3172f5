import assert from 'node:assert/strict'
import type { SimNode } from '../../sim/world/sim-node.ts'
import type { WorldOptions } from '../../sim/world/environment.ts'
import { clusterWarnings } from '../../src/health/cluster-warnings.ts'
import { adminNodes } from '../../src/admin/ask-members.ts'
import { ClusterWorld } from './support/cluster-world.ts'

const OUTBOX_MESSAGES_MAX = 5

/** Starts two healthy machines, and then `node-2` behind a firewall that separates it from the `blocked` machines. */
async function withUnreachableNode(blocked = ['node-0', 'node-1'], options: Partial<WorldOptions> = {}) {
  const world = await ClusterWorld.start(2, { nodes: 2, outboxMessagesMax: OUTBOX_MESSAGES_MAX, ...options })
  const workers = world.addMachine()
  const pairs = blocked
    .flatMap(machine => world.workersOf(machine))
    .flatMap(peer => workers.map(worker => [peer.nodeId, worker.nodeId] as const))
  for (const [from, to] of pairs) world.conditions.block(from, to)
  for (const worker of workers) worker.boot()
  await world.clock.advance(3000)
  const openFirewall = (): void => pairs.forEach(([from, to]) => world.conditions.unblock(from, to))
  return { world, added: workers[0] as SimNode, openFirewall }
}

/** Publishes more retained messages than an outbox holds, and returns how many are not acknowledged. */
async function unacknowledged(world: ClusterWorld, nodeId = 'node-0'): Promise<number> {
  const publisher = await world.connect(`publisher-${world.clock.now()}`, nodeId)
  for (let count = 0; count < 2 * OUTBOX_MESSAGES_MAX; count++) {
    assert.ok(publisher.publish(`status/${count}`, 1, { retain: true }), 'the publisher is blocked')
    await world.clock.advance(100)
  }
  return publisher.outstanding
}

function outboxesOf(world: ClusterWorld, nodeId: string): string[] {
  const queues = world.node(nodeId).broker!.forwarder.peers.queues()
  return queues.filter(({ outboxMessages }) => outboxMessages > 0).map(queue => queue.nodeId)
}

function warningsOn({ broker }: SimNode, unresponsive: string[] = []): string[] {
  const observations = { cluster: broker!.clusterStatus(), reports: [broker!.healthReport()], unresponsive }
  return clusterWarnings(observations).map(({ kind, message }) => `${kind}: ${message}`)
}

describe('a new node that cannot reach the cluster', () => {
  for (const [description, blocked, options] of [
    ['all members', ['node-0', 'node-1'], {}],
    ['one member', ['node-0'], {}],
    ['all members, with workers', ['node-0', 'node-1'], { workers: 2 }],
  ] as const)
    it(`delays no publisher and no barrier while it cannot reach ${description}`, async () => {
      const { world, added } = await withUnreachableNode([...blocked], options)
      assert.ok((await world.subscribe('subscriber', 'node-0', 'other')).isSubscribed)
      assert.equal(await unacknowledged(world), 0)
      assert.deepEqual(outboxesOf(world, 'node-0'), [])
      assert.equal(added.isReady, false)
    })

  it('is named with its address in the health list, and is not asked for admin requests', async () => {
    const { world, added } = await withUnreachableNode(['node-0'])
    await world.clock.advance(5000)
    assert.match(
      warningsOn(world.node('node-0')).join(),
      /^link-down: node-0: no mesh link to node-2 \(\/sim\/node-2\)/,
    )
    assert.match(warningsOn(added).join(), /link-down: node-2: no mesh link to node-0 \(\/sim\/node-0\),/)
    assert.deepEqual(warningsOn(world.node('node-1')), [])
    const status = world.node('node-1').broker!.clusterStatus()
    assert.deepEqual(
      status.members.map(({ state }) => state),
      ['ready', 'ready', 'joining'],
    )
    assert.deepEqual(adminNodes(status), ['node-1', 'node-0'])
  })

  it('does not call its peers unresponsive, although it has no link to ask them', async () => {
    const { added } = await withUnreachableNode(['node-0'])
    assert.deepEqual(warningsOn(added, ['node-0', 'node-1']), warningsOn(added))
  })

  it('serves once the firewall is open, and misses no message', async () => {
    const { world, added, openFirewall } = await withUnreachableNode()
    await unacknowledged(world)
    openFirewall()
    await world.clock.advance(3000)
    assert.ok(added.isReady)
    await world.subscribe('subscriber', 'node-2', 'status/#')
    await unacknowledged(world)
    assert.equal(world.receivedBy('subscriber').length, 4 * OUTBOX_MESSAGES_MAX)
    assert.deepEqual(
      world.nodes.flatMap(node => warningsOn(node)),
      [],
    )
  })

  it('is expected back after a crash once it has served', async () => {
    const { world, added, openFirewall } = await withUnreachableNode(undefined, { replicationFactor: 1 })
    openFirewall()
    await world.clock.advance(3000)
    added.shouldRestart = false
    added.crash('killed')
    await world.clock.advance(12_000)
    world.node('node-0').crash('killed')
    await world.clock.advance(4000)
    assert.deepEqual(world.node('node-0').broker!.coordinator.absentNodes, ['node-2'])
  })

  it('does not delay a restart, a further new node or a mode switch', async () => {
    const { world } = await withUnreachableNode()
    world.node('node-0').crash('killed')
    const [further] = world.addMachine() as [SimNode]
    world.conditions.block('node-2', further.nodeId)
    further.boot()
    await world.clock.advance(5000)
    assert.deepEqual(
      world.nodes.map(({ isReady }) => isReady),
      [true, true, false, true],
    )
    assert.ok((await world.subscribe('subscriber', 'node-0', 'other')).isSubscribed)
    world.node('node-1').setMode('etcd')
    await world.clock.advance(10_000)
    const { mode, current } = world.node('node-1').broker!.control.mode()
    assert.deepEqual([mode, current], ['etcd', undefined])
  })

  it('does not delay a drain, and becomes neither leader nor replica host', async () => {
    const { world, added } = await withUnreachableNode()
    const leader = world.node(added.broker!.coordinator.leadership.leader!)
    const other = world.node(leader.nodeId === 'node-0' ? 'node-1' : 'node-0')
    ;(await world.subscribe('device', leader.nodeId, 'other')).disconnect()
    // The other healthy node is slower to campaign.
    world.conditions.slow(other.nodeId, 'store', 50)
    leader.drain()
    await world.clock.advance(5000)
    assert.equal(leader.broker!.control.drainStatus().state, 'drained')
    assert.equal(other.broker!.coordinator.leadership.leader, other.nodeId)
    assert.deepEqual(
      [leader.broker!.replica, other.broker!.replica],
      [{ at: other.nodeId }, { at: leader.nodeId }],
    )
  })

  it('does not keep the others from serving on peer leases', async () => {
    const { world } = await withUnreachableNode()
    world.availability.isDown = true
    await world.clock.advance(15_000)
    assert.ok(world.node('node-0').broker!.coordinator.mayAcknowledge())
  })

  it('is skipped again after its own restart, and not expected back after its crash', async () => {
    const { world, added } = await withUnreachableNode()
    added.crash('killed')
    await world.clock.advance(4000)
    assert.equal(await unacknowledged(world), 0)
    added.shouldRestart = false
    added.crash('killed')
    await world.clock.advance(5000)
    world.node('node-0').crash('killed')
    await world.clock.advance(4000)
    assert.equal(await unacknowledged(world), 0)
    assert.deepEqual(outboxesOf(world, 'node-0'), [])
    assert.deepEqual(world.node('node-0').broker!.coordinator.absentNodes, [])
  })

  it('does not join while the only member that it cannot reach restarts', async () => {
    const { world, added } = await withUnreachableNode(['node-0'])
    await world.clock.advance(15_000)
    world.node('node-0').restart()
    await world.clock.advance(8000)
    assert.deepEqual([world.node('node-0').isReady, added.isReady], [true, false])
  })

  it('joins two minutes after the only member that it cannot reach has left', async () => {
    const { world, added } = await withUnreachableNode(['node-0'], { replicationFactor: 1 })
    await world.clock.advance(15_000)
    world.node('node-0').shouldRestart = false
    world.node('node-0').restart()
    await world.clock.advance(115_000)
    assert.match(warningsOn(added).join(), /waiting up to 120 s for the return of node-0/)
    await world.clock.advance(10_000)
    assert.ok(added.isReady)
  })
})

describe('an unreachable joining node that holds sessions', () => {
  it('gets its messages later, and is named in the health list', async () => {
    const world = await ClusterWorld.start(1)
    const device = await world.subscribe('device', 'node-2', 'commands')
    device.disconnect()
    world.conditions.block('node-0', 'node-2')
    world.node('node-2').crash('killed')
    await world.clock.advance(18_000)
    ;(await world.connect('publisher', 'node-0')).publish('commands', 1)
    assert.match(warningsOn(world.node('node-0')).join(), /no mesh link to node-2 \(\/sim\/node-2\)/)
    await world.clock.advance(2000)
    world.conditions.unblock('node-0', 'node-2')
    await world.clock.advance(3000)
    device.connect()
    await world.clock.advance(1000)
    assert.equal(world.receivedBy('device').length, 1)
  })
})
