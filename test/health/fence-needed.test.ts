import assert from 'node:assert/strict'
import { fenceEarlierIncarnations } from '../../coordination/peer-leases/operator-fence.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { brokerOf, resultOf } from '../regressions/support.ts'

describe('The warning fence-needed', () => {
  let world: ClusterWorld

  beforeEach(async () => {
    world = await ClusterWorld.start(1, { nodes: 2 })
  })

  function warningNodes(): string[] {
    return world.nodes
      .filter(node =>
        brokerOf(node)
          .healthReport()
          .findings.some(({ kind }) => kind === 'fence-needed'),
      )
      .map(({ nodeId }) => nodeId)
  }

  it('appears before any client is refused when all nodes return on other disks, and ends with the fence', async () => {
    for (const node of world.nodes) node.loseMachine()
    await world.clock.advance(40_000)
    assert.deepEqual(warningNodes(), ['node-0', 'node-1'])
    const keys = coordinationKeys(world.cluster)
    await resultOf(world, fenceEarlierIncarnations(world.service.connect(), keys))
    await world.clock.advance(2000)
    assert.deepEqual(warningNodes(), [])
  })

  it('does not appear if a witness can fence the earlier process', async () => {
    world.node('node-0').loseMachine()
    await world.clock.advance(40_000)
    assert.deepEqual(warningNodes(), [])
  })
})
