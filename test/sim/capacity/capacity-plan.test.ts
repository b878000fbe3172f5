import assert from 'node:assert/strict'
import { capacityPlan, nodeSubscriptions, workersPerIndex } from '../../../sim/capacity/capacity-plan.ts'

const plan = (flags: Readonly<Record<string, string>>) => capacityPlan(new Map(Object.entries(flags)))

describe('capacityPlan', () => {
  it('defaults to 20 nodes and 100 million subscriptions', () => {
    const { workload, limits, sizes } = plan({})
    assert.equal(workload.nodes, 20)
    assert.equal(workload.clients * workload.subscriptionsPerClient, 100_000_000)
    assert.equal(nodeSubscriptions(workload).all, 5_000_000)
    assert.equal(nodeSubscriptions(workload).device, 2_000_000)
    assert.equal(limits.etcdQuotaGb, 8)
    assert.deepEqual(sizes, [20_000_000, 50_000_000, 100_000_000])
  })

  it('forwards messages as if subscribers were on random members, unless the flags say otherwise', () => {
    const forwards = (flags: Record<string, string>) => {
      const { crossNodeShare, nodesPerForward } = plan(flags).workload
      return Number((crossNodeShare * nodesPerForward).toFixed(3))
    }
    assert.equal(forwards({}), 0.95)
    assert.equal(forwards({ nodes: '4', workers: '2' }), 0.875)
    assert.equal(forwards({ 'deliveries-per-publish': '0', workers: '2' }), 0)
    assert.equal(forwards({ 'deliveries-per-publish': '1000' }), 19)
    assert.equal(forwards({ 'cross-node-share': '0.3' }), 0.3)
  })

  it('shares the retained index from 200,000 messages, unless the flag says otherwise', () => {
    const sharers = (flags: Record<string, string>) => workersPerIndex(plan({ workers: '4', ...flags }))
    assert.deepEqual([sharers({ clients: '199999' }), sharers({ clients: '200000' })], [1, 4])
    assert.equal(sharers({ 'shared-retained-index': '0' }), 1)
    assert.equal(sharers({ 'shared-retained-index': '1', clients: '1000' }), 4)
  })

  it('limits per-device wildcards to the subscriptions left after the wildcard and shared shares', () => {
    const { device, exact } = nodeSubscriptions(
      plan({ 'wildcard-share': '0.95', 'shared-share': '0' }).workload,
    )
    assert.deepEqual([device, exact], [250_000, 0])
  })

  it('reports all invalid numbers at once, each with its flag', () => {
    const flags = {
      nodes: 'many',
      clients: '-3',
      'cross-node-share': '1.5',
      sizes: '1000,x',
      'etcd-quota-gb': '',
    }
    assert.throws(
      () => plan(flags),
      (error: Error) =>
        Object.keys(flags).every(flag => error.message.includes(`--${flag}:`)) &&
        error.message.includes('a whole number from 1 to 1,024'),
    )
  })

  it('reports all conflicts between parameters', () => {
    const flags = {
      nodes: '5',
      clients: '4',
      'nodes-per-forward': '5',
      'wildcard-share': '0.6',
      'shared-share': '0.6',
      'shared-groups': '0',
      'wildcard-filters': '50000',
    }
    assert.throws(
      () => plan(flags),
      (error: Error) =>
        error.message.includes('4 clients leave some of 5 nodes without any') &&
        error.message.includes('there are only 4 other nodes, not 5') &&
        error.message.includes('their sum exceeds 1') &&
        error.message.includes('--shared-groups: 0, though --shared-share is 0.6') &&
        error.message.includes('--wildcard-filters: 50000 exceeds the number of such subscriptions, 24'),
    )
  })

  it('lowers the default numbers of distinct filters to fit a small workload', () => {
    const { wildcardFilters, sharedGroups } = plan({
      clients: '100000',
      'subscriptions-per-client': '3',
    }).workload
    assert.deepEqual([wildcardFilters, sharedGroups], [3000, 300])
  })

  it('sorts the client counts in --sizes, and omits duplicates and the client count of the workload', () => {
    assert.deepEqual(
      plan({ sizes: '300000000,10000000,200000000,200000000' }).sizes,
      [200_000_000, 300_000_000],
    )
    assert.deepEqual(plan({ sizes: 'none' }).sizes, [])
  })
})
