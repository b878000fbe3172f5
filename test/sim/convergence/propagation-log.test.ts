import assert from 'node:assert/strict'
import { PropagationLog } from '../../../sim/convergence/propagation-log.ts'

/** Returns the log of three nodes, in which `a` made a change at 0 ms that only `b` has applied, at 5 ms. */
function halfApplied(): PropagationLog {
  const log = new PropagationLog()
  for (const nodeId of ['a', 'b', 'c']) log.joined(nodeId)
  log.changed('a', 0).sequence = 1
  log.applied('a', 'b', 1, 5)
  log.applied('a', 'c', 0, 6)
  return log
}

describe('PropagationLog', () => {
  it('counts a change that a node never applied as infinitely late', () => {
    const log = halfApplied()
    const { count, p50, p99 } = log.perNode()
    assert.deepEqual([count, p50, p99], [2, 5, Infinity])
    assert.equal(log.everywhere().p50, Infinity)
    assert.equal(log.curve()[0], Infinity)
  })

  it('waits for a receiver only until it stops', () => {
    const log = halfApplied()
    log.left('c', 8)
    log.joined('c')
    log.applied('a', 'c', 1, 2000)
    assert.deepEqual([log.missing, log.everywhere().max, log.perNode().count], [0, 8, 1])
  })

  it('keeps the change of a stopped origin pending until its next incarnation is acknowledged', () => {
    const log = halfApplied()
    log.left('a', 8)
    log.joined('a')
    assert.equal(log.missing, 1)
    log.applied('a', 'c', 0, 2000)
    assert.equal(log.everywhere().max, 2000)
  })
})
