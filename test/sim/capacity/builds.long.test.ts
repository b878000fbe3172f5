import assert from 'node:assert/strict'
import { falsePositiveRate } from '../../../gossip/bloom-sizing.ts'
import { buildPlan } from '../../../sim/capacity/build-plan.ts'
import type { Meter, RemoteTask } from '../../../sim/capacity/build-result.ts'
import { capacityPlan } from '../../../sim/capacity/capacity-plan.ts'
import { buildLocal } from '../../../sim/capacity/local-build.ts'
import { expectedStructures } from '../../../sim/capacity/node-load.ts'
import { buildFilter, buildRemote } from '../../../sim/capacity/remote-build.ts'
import { shippedConstants } from '../../../sim/constants/constants.ts'

const meter: Meter = { now: () => 0, heapBytes: () => 0 }
const remoteTask: RemoteTask = {
  kind: 'remote',
  lookups: 4,
  seed: 3,
  nodes: 5,
  exactFilters: 20_000,
  deviceWildcards: 0,
  deviceShapes: 0,
  wildcardSubscriptions: 300,
  sharedSubscriptions: 50,
  wildcardFilters: 50,
  sharedGroups: 10,
}

describe('buildRemote', () => {
  it('builds an index that matches a sample of the subscribed topics and whose digests equal those of the peers', () => {
    const result = buildRemote(remoteTask, meter, () => {})
    assert.equal(result.digestsEqual, 4)
    assert.equal(result.missed, 0)
    assert.equal(result.hits, 20_000)
    assert.ok(result.named >= result.hits)
    assert.equal(result.tableBytes, 4 * 2 ** (result.bits - 3))
    // At this size, each of the 60 wildcards and groups is on some node, and most are on all four.
    assert.equal(result.patterns, 60)
    assert.ok(result.patternsOfNodes > 220 && result.patternsOfNodes <= 240, `${result.patternsOfNodes}`)
  })

  it("matches the model's table size, pattern count and false positive rate with per-device wildcards", () => {
    const flags = {
      nodes: '3',
      clients: '5250',
      'shared-share': '0.01',
      'device-wildcards': '4',
      'wildcard-filters': '500',
      'shared-groups': '10',
    }
    const plan = capacityPlan(new Map(Object.entries(flags)))
    const task = buildPlan(plan, shippedConstants).threads[0]?.tasks[0] as RemoteTask
    const built = buildRemote(task, meter, () => {})
    const expected = expectedStructures(plan.workload)
    assert.deepEqual([built.bits, built.tableBytes], [expected.bits, expected.tableBytes])
    assert.equal(built.patternsOfNodes, 2 * (5 * 64 + 10))
    assert.equal(expected.patternsOfNodes, built.patternsOfNodes)
    assert.ok(Math.abs(built.wasted / built.strays / expected.wastedPerMessage - 1) < 0.25)
  })

  it('reports increasing progress', () => {
    const shares: number[] = []
    buildRemote({ ...remoteTask, exactFilters: 300_000 }, meter, (done, total) => shares.push(done / total))
    assert.ok(shares.length >= 8)
    assert.deepEqual(
      shares,
      [...shares].sort((a, b) => a - b),
    )
  })
})

describe('buildFilter', () => {
  it('has a false positive rate within 20 % of the calculated one', () => {
    // These filters are almost full, and yield about 200 false positives. Emptier ones yield too few to estimate a rate.
    for (const exactFilters of [275_000, 550_000]) {
      const { bits, wasted, strays, referenceRate } = buildFilter(
        { kind: 'filter', seed: 1, lookups: 1, exactFilters },
        meter,
        () => {},
      )
      const expected = falsePositiveRate(exactFilters, bits)
      assert.ok(Math.abs(wasted / strays / expected - 1) < 0.2, `${wasted / strays} is not about ${expected}`)
      assert.ok(
        referenceRate < expected && referenceRate > expected / 2,
        `the reference has ${referenceRate}`,
      )
    }
    assert.ok(falsePositiveRate(5_000_000, 26) < 0.003)
    assert.ok(falsePositiveRate(50_000_000, 26) > 0.9)
  })
})

describe('buildLocal', () => {
  it('indexes the subscriptions of all clients, and matches a sample of the exact filters', () => {
    const task = {
      kind: 'local',
      lookups: 4,
      seed: 1,
      clients: 1_000,
      subscriptionsPerClient: 10,
      distinctShare: 0.5,
      deviceWildcards: 1,
    } as const
    const patterns = { wildcardShare: 0.1, sharedShare: 0.01, wildcardFilters: 50, sharedGroups: 5 }
    const result = buildLocal({ ...task, ...patterns }, meter, () => {})
    assert.ok(result.subscriptions > 9_900 && result.subscriptions <= 10_000, `${result.subscriptions}`)
    assert.equal(result.filters, result.exactFilters + 1_055)
    // Eight in ten subscriptions are exact, with two per filter.
    assert.ok(Math.abs(result.exactFilters - 3_950) < 150, `${result.exactFilters}`)
    assert.equal(result.missed, 0)
  })
})
