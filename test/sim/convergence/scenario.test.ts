import assert from 'node:assert/strict'
import {
  parseScenario,
  pointsOf,
  runsOf,
  type Scenario,
  type ScenarioFault,
} from '../../../sim/convergence/scenario.ts'

function faultsOf(input: Record<string, unknown>): readonly string[] {
  const parsed = parseScenario(input)
  assert.ok(Array.isArray(parsed), 'the scenario was accepted')
  return (parsed as readonly ScenarioFault[]).map(({ field, reason }) => `${field}: ${reason}`)
}

function taken(input: Record<string, unknown>): Scenario {
  const parsed = parseScenario(input)
  assert.ok(!Array.isArray(parsed), JSON.stringify(parsed))
  return parsed as Scenario
}

describe('parseScenario', () => {
  it('accepts a single value in place of a list, and applies defaults', () => {
    const scenario = taken({ nodes: 5, loss: [0, 0.01] })
    assert.deepEqual(scenario.nodes, [5])
    assert.deepEqual(scenario.profile, ['one-rack'])
    assert.deepEqual(
      pointsOf(scenario).map(({ nodes, loss }) => [nodes, loss]),
      [
        [5, 0],
        [5, 0.01],
      ],
    )
  })

  it('runs each point once by default, and otherwise with the same consecutive seeds', () => {
    const runs = (input: Record<string, unknown>): string[] =>
      runsOf(taken({ mode: ['gossip', 'etcd'], ...input })).map(({ mode, seed }) => `${mode} ${seed}`)
    assert.deepEqual(runs({}), ['gossip 1', 'etcd 1'])
    assert.deepEqual(runs({ seed: 7, seeds: 2 }), ['gossip 7', 'gossip 8', 'etcd 7', 'etcd 8'])
  })

  it('accepts its own output, so that a result can be reproduced from its JSON', () => {
    const scenario = taken({ nodes: 2, seeds: 3 })
    assert.deepEqual(taken(scenario), scenario)
  })

  it('rejects billions of combinations without expanding them', () => {
    const values = Array.from({ length: 30 }, (_, index) => 50 + index)
    const fields = [
      'nodes',
      'changesPerSecond',
      'churnPerMinute',
      'batchIntervalMs',
      'gossipDegree',
      'gossipLazy',
      'latencyMs',
    ]
    assert.match(
      faultsOf(Object.fromEntries(fields.map(field => [field, values]))).join(),
      /21870000000 runs/,
    )
  })

  it('reports all errors at once, each with its field', () => {
    const faults = faultsOf({
      nodes: [3, 500],
      profile: 'moon',
      seconds: 'long',
      colour: 'red',
      partition: { from: 30, to: 10, cut: 'half', why: 1 },
    })
    assert.deepEqual(faults.map(fault => fault.split(':')[0]).sort(), [
      'colour',
      'nodes.1',
      'partition',
      'profile',
      'seconds',
    ])
  })

  const contradictory: readonly [what: string, input: Record<string, unknown>, expected: RegExp][] = [
    [
      'a gossip degree too large for every cluster size',
      { nodes: [3, 5], gossipDegree: 9 },
      /^gossipDegree: 9 .* 5$/,
    ],
    [
      'more nodes per core than the cluster has',
      { nodes: 4, nodesPerCore: 5 },
      /^nodesPerCore: 5 .* cluster size of 4/,
    ],
    [
      'nodes of several zones on one core',
      { profile: 'three-zones', nodesPerCore: 2 },
      /^nodesPerCore: .*zones/,
    ],
    [
      'too few changes for a percentile',
      { changesPerSecond: 0.1 },
      /^changesPerSecond: 30 s give only 3 changes/,
    ],
    ['too many members', { nodes: 20, nodeWorkers: [1, 17] }, /^nodeWorkers: .* 340 members/],
    ['crashes without restarts', { churnKind: 'crash' }, /^churnKind: .*churnPerMinute/],
    ['batches longer than the run', { seconds: 2, batchIntervalMs: 5000 }, /^batchIntervalMs: 5000 ms/],
    [
      'a partition that ends before it begins',
      { partition: { from: 9, to: 3, cut: 'half' } },
      /^partition.to: ends at 3/,
    ],
    [
      'a partition that begins after the subscription changes have ended',
      { seconds: 10, partition: { from: 20, to: 9, cut: 'half' } },
      /^partition.from: begins at 20 s/m,
    ],
    [
      'a zone partition in a single-zone profile',
      { partition: { from: 1, to: 3, cut: 'zone' } },
      /^partition.cut: profile one-rack/,
    ],
    ['too many runs, counting seeds', { nodes: [2, 3], seeds: 251 }, /^seeds: the sweep has 502 runs/],
    [
      'too many events, counting seeds',
      { nodes: 100, seconds: 60, seeds: 500 },
      /^seconds: .*fewer values, seeds/,
    ],
    ['seeds beyond 32 bits', { seed: 2 ** 32 - 1, seeds: 2 }, /^seeds: the last seed/],
    [
      'churn too slow to restart a node',
      { churnPerMinute: [0, 1] },
      /^churnPerMinute: .* at least 60 seconds/,
    ],
    ['routing tables above 2 GiB', { nodes: 100, filtersPerNode: 1_000_000 }, /^filtersPerNode: .*GiB/],
    [
      'a sweep with too many events',
      { seconds: 3600, nodes: 100, changesPerSecond: 10, heartbeatMs: [100, 200, 500, 1000] },
      /^seconds: .*million events/m,
    ],
    [
      'a run with too many changes to apply',
      { seconds: 3600, nodes: 20, changesPerSecond: 1000 },
      /^changesPerSecond: one run/m,
    ],
  ]
  for (const [what, input, expected] of contradictory) {
    it(`rejects ${what}`, () => assert.match(faultsOf(input).join('\n'), expected))
  }

  it('accepts the default gossip degree for a cluster too small for it', () => {
    assert.deepEqual(taken({ nodes: 2 }).gossipDegree, [2])
  })
})
