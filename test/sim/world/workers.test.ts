import assert from 'node:assert/strict'
import { machineOf } from '../../../core/ports/membership.ts'
import { FaultInjector } from '../../../sim/chaos/fault-injector.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'

describe('simulated machines with workers', () => {
  let world: ClusterWorld
  const down = (): string[] => world.nodes.filter(node => !node.isRunning).map(({ nodeId }) => nodeId)

  beforeEach(async () => {
    world = await ClusterWorld.start(2, { nodes: 2, workers: 2 })
  })

  it('register each worker with its machine, and replicate it on another machine', () => {
    const members = world.node('node-0').broker?.coordinator.members ?? []
    assert.deepEqual(
      members
        .map(member => [member.nodeId, machineOf(member), world.node(member.nodeId).broker?.replica?.at])
        .sort(),
      [
        ['node-0', 'node-0', 'node-1'],
        ['node-0.w1', 'node-0', 'node-1.w1'],
        ['node-1', 'node-1', 'node-0'],
        ['node-1.w1', 'node-1', 'node-0.w1'],
      ],
    )
  })

  it('lose one worker to a fault', async () => {
    new FaultInjector(world, [{ kind: 'kill', node: 'node-1.w1', atMs: 0, durationMs: 5000 }])
    await world.clock.advance(2000)
    assert.deepEqual(down(), ['node-1.w1'])
  })

  it('fail over every worker of a lost machine', async () => {
    const lost = ['node-1', 'node-1.w1']
    for (const nodeId of lost) await world.subscribe(`on-${nodeId}`, nodeId, 't')
    new FaultInjector(world, [
      { kind: 'burn', node: 'node-1', hitsAllWorkers: true, atMs: 0, durationMs: 60_000 },
    ])
    await world.clock.advance(15_000)
    assert.deepEqual(down(), lost)
    for (const nodeId of lost) assert.match(world.holdersOf(`on-${nodeId}`).join(), /^node-0(\.w1)?$/)
  })
})
