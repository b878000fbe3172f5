import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { brokerOf } from '../regressions/support.ts'
import { RetainedStage } from '../sim/support/retained-stage.ts'
import { ClusterWorld } from './support/cluster-world.ts'

const CLEAN = { cleanStart: true, expirySeconds: 0 }

const routesOf = (world: ClusterWorld, topic: string): readonly string[] =>
  brokerOf(world.node('node-0')).parts.remoteIndex.match(topic)

describe('the filters of an ended session', function () {
  this.timeout(120_000)

  for (const [mode, filter] of [
    ['gossip', 'device/7'],
    ['etcd', 'device/7/#'],
  ] as const)
    it(`need no announcement when the client returns, and get the latest retained message (${filter}, ${mode} mode)`, async () => {
      const stage = await new RetainedStage({ mode }).boot()
      const visit = async (): Promise<string[]> => {
        const client = await stage.connect(2, 'device')
        client.subscribe({ filter, qos: 1, barrier: 'settled' })
        await stage.pass(200)
        client.dropConnection(false)
        await stage.pass(200)
        return stage.received(client, 'device/7')
      }
      await stage.publish(0, 'device/7', 'old')
      await visit()
      const { sequence } = stage.broker(2).interest
      await stage.beginBatching()
      await stage.publish(0, 'device/7', 'new')
      assert.deepEqual(await visit(), ['stored old', 'stored new'])
      assert.equal(stage.broker(2).interest.sequence, sequence)
      await stage.pass(limits.filterLingerMs + 1500)
      assert.deepEqual(stage.broker(0).parts.remoteIndex.match('device/7'), [])
    })

  it('need no announcement when Clean Start replaces a persistent session on its node', async () => {
    const world = await ClusterWorld.start(1)
    const client = await world.subscribe('device', 'node-1', 'commands')
    client.dropConnection(false)
    const { interest } = brokerOf(world.node('node-1'))
    const { sequence } = interest
    await world.subscribe('device', 'node-1', 'commands', { cleanStart: true })
    assert.equal(interest.sequence, sequence)
  })

  it('are withdrawn at once if they are shared, or the client is on another node', async () => {
    const world = await ClusterWorld.start(1)
    for (const [name, profile] of Object.entries({ migrated: {}, replaced: { cleanStart: true } })) {
      const client = await world.subscribe(name, 'node-1', name)
      client.dropConnection(false)
      await world.subscribe(name, 'node-2', name, profile)
      await world.clock.advance(2000)
      assert.deepEqual(routesOf(world, name), ['node-2'])
    }
    const member = await world.subscribe('member', 'node-1', '$share/group/jobs', CLEAN)
    member.dropConnection(false)
    await world.clock.advance(500)
    assert.deepEqual(brokerOf(world.node('node-0')).parts.remoteIndex.matchShared('jobs'), [])
  })

  it('are withdrawn by a drain, and linger again once it is cancelled', async () => {
    const world = await ClusterWorld.start(1)
    const visit = async (name: string): Promise<void> => {
      const client = await world.subscribe(name, 'node-1', name, CLEAN)
      client.dropConnection(false)
      await world.clock.advance(500)
      assert.deepEqual(routesOf(world, name), ['node-1'])
    }
    await visit('before')
    await world.subscribe('during', 'node-1', 'during', CLEAN)
    const { control } = brokerOf(world.node('node-1'))
    void control.drainWithin({ ratePerSecond: 100, isForced: true, offlineSessions: 'keep' }, 3000)
    await world.clock.advance(3000)
    assert.deepEqual([routesOf(world, 'before'), routesOf(world, 'during')], [[], []])
    control.cancelDrain()
    await visit('after')
  })
})
