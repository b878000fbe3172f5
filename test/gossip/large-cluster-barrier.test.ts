import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { exactDelta, InterestWorld } from './interest-harness.ts'
import type { InterestNode } from './interest-harness.ts'

/** Members that only send deltas. They have no links, so the `settled` barrier does not wait for them. */
const others = Array.from({ length: 318 }, (_, i) => ({
  nodeId: `other-${i}`,
  incarnation: 10 + i,
  peerId: `other-${i}`,
  addresses: [],
}))

describe('The SUBACK barrier with 320 members in a reconnect storm', () => {
  let world: InterestWorld
  let a: InterestNode
  let b: InterestNode

  beforeEach(async () => {
    world = new InterestWorld()
    a = world.join('a', 1)
    b = world.join('b', 2)
    a.exchange.setMembers([b.address, ...others])
    b.exchange.setMembers([a.address, ...others])
    await world.advance(100)
    for (const node of [a, b]) {
      for (const { nodeId, incarnation, peerId } of others)
        node.gossip.forge(exactDelta(nodeId, incarnation, 1, ['x']), peerId)
      for (let i = 0; i < 150; i++) node.subscribe(`migrated/${i}`)
    }
    // The next batch leaves after b's first acknowledgement, so b delays the second one for a whole interval.
    await world.advance(400)
    for (const node of [a, b]) node.gossip.forge(exactDelta('other-0', 10, 2, ['y']), 'other-0') // the storm goes on
  })

  async function subscribe() {
    const startMs = world.clock.now()
    const outcomes: boolean[] = []
    a.subscribe('reply')
    a.exchange.whenApplied('settled', limits.settledMs, isApplied => outcomes.push(isApplied))
    while (outcomes.length === 0) await world.advance(1)
    return { isApplied: outcomes[0], waitedMs: world.clock.now() - startMs }
  }

  it('waits for a healthy peer that batches its acknowledgements for longer than the timeout', async () => {
    const { isApplied, waitedMs } = await subscribe()
    assert.equal(isApplied, true)
    assert.ok(waitedMs > limits.settledMs)
    assert.ok(b.seen('a')?.includes('reply'))
  })

  it('gives up on an unresponsive peer after the longest acknowledgement delay and the timeout', async () => {
    b.transport.onFrame('interest', () => undefined)
    assert.deepEqual(await subscribe(), { isApplied: false, waitedMs: 319 + limits.settledMs })
  })
})
