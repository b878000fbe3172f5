import assert from 'node:assert/strict'
import { isAbsent } from '../../core/retained/retained-entry.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from './support.ts'

describe('A large retained payload whose second holder has failed but is still a member', () => {
  it('is stored by the third node before PUBACK, and released once both holders have it', async () => {
    const world = await ClusterWorld.start(1, { retained: {} })
    await world.clock.advance(20_000)
    const [first = '', second = ''] = brokerOf(world.node('node-0')).retainedReplication.placement.holdersOf(
      'map',
    )
    const third = world.nodes.find(({ nodeId }) => nodeId !== first && nodeId !== second) ?? assert.fail()
    const isOnThird = (): boolean => !isAbsent(brokerOf(third).mqtt.retained.entryOf('map') ?? assert.fail())
    const publisher = await world.connect('publisher', first)

    world.node(second).crash('killed by the test')
    await world.clock.advance(100)
    publisher.publish('map', 1, { retain: true, isLarge: true })
    await advanceUntil(world, () => world.history.publishes[0]?.acknowledgedMs !== undefined)
    assert.ok(isOnThird())

    await advanceUntil(world, () => !isOnThird(), 500)
    assert.ok(!isAbsent(brokerOf(world.node(second)).mqtt.retained.entryOf('map') ?? assert.fail()))
  })
})
