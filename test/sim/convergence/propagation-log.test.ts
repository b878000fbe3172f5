import assert from 'node:assert/strict'
import { PropagationLog } from '../../../sim/convergence/propagation-log.ts'

/** Returns the log of three nodes, in which `a` made a change at 0 ms that only `b` has applied, at 5 ms. */
function halfApplied(): PropagationLog {
  const log = new PropagationLog()
  for (const nodeId of ['a', 'b', 'c']) log.joined(nodeId, 0)
  for (const receiver of ['b', 'c']) log.applied('a', receiver, 0, 0)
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
    log.joined('c', 1990)
    log.applied('a', 'c', 1, 2000)
    assert.deepEqual([log.missing, log.everywhere().max, log.perNode().count], [0, 8, 1])
  })

  it('ends a catch-up with the last peer’s interest, and then awaits the changes that it did not include', () => {
    const log = halfApplied()
    log.left('c', 8)
    log.joined('c', 2000)
    log.changed('a', 2005).sequence = 2
    log.applied('a', 'b', 2, 2006)
    log.applied('a', 'c', 1, 2010)
    assert.equal(log.catchUp().max, Infinity)
    log.applied('b', 'c', 0, 2030)
    assert.deepEqual([log.catchUp().max, log.isConverged], [30, false])
    log.applied('a', 'c', 2, 2045)
    assert.deepEqual([log.everywhere().max, log.isConverged], [40, true])
  })

  it('ends a recovery with the last change made before healing, whatever is in flight then', () => {
    const log = halfApplied()
    log.changed('a', 110).sequence = 2
    assert.equal(log.recoveryMs(100), Infinity)
    log.applied('a', 'c', 1, 130)
    assert.deepEqual([log.recoveryMs(100), log.recoveryMs(0)], [30, 0])
  })

  it('extends a recovery until a member that returned during the partition has caught up', () => {
    const log = halfApplied()
    log.left('c', 8)
    log.joined('c', 2000)
    assert.deepEqual([log.recoveryMs(1000), log.recoveryMs(3000)], [0, Infinity])
    log.applied('b', 'c', 0, 2010)
    log.applied('a', 'c', 1, 3400)
    assert.deepEqual([log.recoveryMs(1000), log.recoveryMs(3000)], [0, 400])
  })

  it('keeps the change of a stopped origin pending until its next incarnation is known', () => {
    const log = halfApplied()
    log.left('a', 8)
    log.joined('a', 1990)
    assert.equal(log.missing, 1)
    log.applied('a', 'c', 0, 2000)
    assert.equal(log.everywhere().max, 2000)
  })
})
