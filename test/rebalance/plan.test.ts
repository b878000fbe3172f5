import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { planTransfers, sum, unevenKinds, type NodeLoad } from '../../cli/rebalance/plan.ts'

/** Builds a node from the offline session count of each worker. */
function node(nodeId: string, offline: readonly number[], connected = 0): NodeLoad {
  const workers = offline.map((count, index) => ({
    nodeId: index === 0 ? nodeId : `${nodeId}.w${index}`,
    offline: count,
    connected: index === 0 ? connected : 0,
  }))
  return { nodeId, connected, offline: sum(offline, count => count), workers }
}

const planned = (nodes: readonly NodeLoad[], limit?: number): string[] =>
  planTransfers(nodes, 'offline', limit).map(({ from, to, count }) => `${count} ${from} → ${to}`)

describe('the rebalance planner', () => {
  it('tolerates 10 % deviation from the mean, and more for offline sessions if the session totals are balanced', () => {
    assert.deepEqual(unevenKinds([node('a', [110], 90), node('b', [90], 110)]), [])
    assert.deepEqual(unevenKinds([node('a', [111], 100), node('b', [89], 100)]), [])
    assert.deepEqual(unevenKinds([node('a', [111]), node('b', [89])]), ['offline'])
    assert.deepEqual(unevenKinds([node('a', [0], 111), node('b', [0], 89)]), ['connected'])
  })

  it('accepts counts that cannot be divided evenly, and an empty cluster', () => {
    assert.deepEqual(unevenKinds([node('a', [1], 2), node('b', [0], 1), node('c', [0], 1)]), [])
    assert.deepEqual(unevenKinds([node('a', [0]), node('b', [0])]), [])
    assert.deepEqual(unevenKinds([]), [])
  })

  it('does not let offline sessions make up for missing connections', () => {
    assert.deepEqual(unevenKinds([node('a', [0], 100), node('b', [100], 0)]), ['connected'])
  })

  it('fills an empty node from all fuller ones, and scales the transfers down to a limit on their total', () => {
    const nodes = [node('a', [400]), node('b', [400]), node('c', [400]), node('d', [0])]
    assert.deepEqual(planned(nodes), ['100 a → d', '100 b → d', '100 c → d'])
    assert.deepEqual(planned(nodes, 30), ['10 a → d', '10 b → d', '10 c → d'])
  })

  it('weights a node’s share by its number of workers, and takes from workers in proportion to their load', () => {
    assert.deepEqual(planned([node('a', [300, 100, 0]), node('b', [0])]), ['75 a → b', '25 a.w1 → b'])
  })

  it('plans transfers that balance the offline sessions of any cluster, and takes nothing from an empty worker', async () => {
    const workerCounts = fc.array(fc.nat(1000), { minLength: 1, maxLength: 4 })
    await fc.assert(
      fc.property(fc.array(workerCounts, { minLength: 1, maxLength: 20 }), counts => {
        const nodes = counts.map((offline, index) => node(`n${index}`, offline))
        const plan = planTransfers(nodes, 'offline')
        const after = nodes.map(before => {
          const taken = plan.filter(({ from }) => before.workers.some(({ nodeId }) => nodeId === from))
          const given = plan.filter(({ to }) => to === before.nodeId)
          assert.ok(taken.length === 0 || given.length === 0)
          for (const { from } of taken)
            assert.ok(before.workers.some(w => w.nodeId === from && w.offline > 0))
          const change = sum(given, ({ count }) => count) - sum(taken, ({ count }) => count)
          return { ...before, offline: before.offline + change }
        })
        assert.deepEqual(unevenKinds(after), [])
      }),
    )
  })
})
