import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { isAbsent } from '../../../core/retained/retained-entry.ts'
import type { SimNode } from '../../../sim/world/sim-node.ts'
import { ClusterWorld } from '../support/cluster-world.ts'

const TOPICS = Array.from({ length: 12 }, (_, index) => `config/${index}`)

async function publishRetained(world: ClusterWorld, nodeId: string, isLarge: boolean): Promise<void> {
  const publisher = await world.connect('publisher', nodeId, { cleanStart: true, expirySeconds: 0 })
  for (const topic of TOPICS) {
    assert.ok(publisher.publish(topic, 1, { retain: true, isLarge }))
    await world.clock.advance(20)
  }
  assert.equal(publisher.outstanding, 0)
  publisher.disconnect()
}

function crash(node: SimNode): void {
  node.shouldRestart = false
  node.crash('killed')
}

async function until(world: ClusterWorld, isDone: () => boolean): Promise<void> {
  for (let waitedMs = 0; !isDone(); waitedMs += 20) {
    assert.ok(waitedMs < 30_000, 'timed out')
    await world.clock.advance(20)
  }
}

async function drain(world: ClusterWorld, node: SimNode): Promise<void> {
  node.drain()
  await until(world, () => node.broker!.control.drainStatus().state === 'drained')
}

/** Returns the topics whose message the node stores with its payload. */
function storedOn({ broker }: SimNode): string[] {
  return TOPICS.filter(topic => {
    const entry = broker!.mqtt.retained.entryOf(topic)
    return entry !== undefined && !isAbsent(entry)
  })
}

describe('a drain just after the crash of another node', () => {
  async function afterCrashWithLargePayloads(workers: number): Promise<ClusterWorld> {
    const world = await ClusterWorld.start(2, { workers })
    await publishRetained(world, 'node-1', true)
    // A new holder would fetch recent payloads without waiting for the drain.
    await world.clock.advance(limits.retainedRecentMs)
    world.workersOf('node-1').forEach(crash)
    const { coordinator } = world.node('node-0').broker!
    await until(world, () => coordinator.knownNodes.retired.size === workers)
    return world
  }
  const storedOnLastMachine = (world: ClusterWorld): number =>
    new Set(world.workersOf('node-2').flatMap(storedOn)).size

  for (const workers of [1, 2])
    it(`waits until the last machine has the large retained payloads (workers: ${workers})`, async () => {
      const world = await afterCrashWithLargePayloads(workers)
      assert.ok(storedOnLastMachine(world) < TOPICS.length)
      const draining = world.workersOf('node-0')
      for (const worker of draining) worker.drain()
      await until(world, () =>
        draining.every(({ broker }) => broker!.control.drainStatus().state === 'drained'),
      )
      assert.equal(storedOnLastMachine(world), TOPICS.length)
    })

  it('waits for those payloads in a shutdown too', async () => {
    const world = await afterCrashWithLargePayloads(1)
    const node = world.node('node-0')
    node.restart()
    await until(world, () => !node.isRunning)
    assert.equal(storedOnLastMachine(world), TOPICS.length)
  })

  it('waits until the last machine has the retained messages that the crashed node had not sent to it', async () => {
    const world = await ClusterWorld.start(2)
    // Only the first messages reach every node at once. The others wait for a batch, which the crash prevents.
    await publishRetained(world, 'node-1', false)
    assert.notDeepEqual(storedOn(world.node('node-2')), TOPICS)
    // The last machine needs a few seconds for a comparison, which takes several round trips.
    world.conditions.slow('node-0', 'node-2', 300)
    crash(world.node('node-1'))
    await drain(world, world.node('node-0'))
    assert.deepEqual(storedOn(world.node('node-2')), TOPICS)
  })

  for (const role of ['replica host', 'sender'] as const)
    it(`waits for a postponed failover on the ${role}`, async () => {
      const world = await ClusterWorld.start(2)
      const failed = world.node('node-1')
      const host = failed.broker!.replica!.at!
      const sender = host === 'node-0' ? 'node-2' : 'node-0'
      ;(await world.subscribe('device', 'node-1', 'commands')).disconnect()
      failed.shouldRestart = false
      failed.restart('keep')
      await until(world, () => !failed.isRunning)
      const publisher = await world.connect('publisher', sender, { cleanStart: true, expirySeconds: 0 })
      publisher.publish('commands', 1)
      await world.clock.advance(200)
      publisher.disconnect()

      const node = world.node(role === 'sender' ? sender : host)
      node.drain()
      await world.clock.advance(8000)
      const { state, waitingFor = '' } = node.broker!.control.drainStatus()
      assert.equal(state, 'draining')
      assert.match(waitingFor, /offline nodes \(node-1\) to return or fail over/)
      failed.boot()
      await drain(world, node)
    })
})
