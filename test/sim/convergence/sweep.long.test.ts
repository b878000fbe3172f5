import assert from 'node:assert/strict'
import { RELAY_INTERVAL_MS } from '../../../gossip/relay/machine-relay.ts'
import type { PointCosts, PointResult, PointSettings } from '../../../sim/convergence/point.ts'
import { parseScenario, pointsOf, type Scenario } from '../../../sim/convergence/scenario.ts'
import { sweep, type PointRequest } from '../../../sim/convergence/sweep.ts'
import { SimulationPool } from '../../../sim/world/simulation-pool.ts'

const costs: PointCosts = {
  wakeMs: 0,
  idleMsPerSecond: 0,
  pauseMs: 0,
  gossipSendMs: 0.1,
  gossipReceiveMs: 0.1,
  gossipChangeMs: 0,
  gossipHopMsP50: 0,
  gossipHopMsP99: 0,
  streamFrameMs: 0.05,
  streamBytesPerMs: 300_000,
  packetMs: 0.01,
  etcdWriteMsP50: 4,
  etcdWriteMsP99: 4,
  etcdPutMs: 0.5,
}

const defaults = pointsOf(parseScenario({ nodes: 4, seconds: 3, filtersPerNode: 100 }) as Scenario)[0]!

describe('a simulation of subscription propagation', function () {
  this.timeout(30_000)
  const { signal } = new AbortController()
  // The tests share a thread, because loading gossipsub takes longer than most runs.
  const script = new URL('../../../sim/convergence/point-thread.ts', import.meta.url)
  let pool: SimulationPool<PointRequest, PointResult>
  before(() => void (pool = new SimulationPool(script, 1, signal)))
  after(() => pool.close())

  const resultOf = (
    settings: Partial<PointSettings>,
    differing: Partial<PointCosts> = {},
  ): Promise<PointResult> =>
    pool.run({ settings: { ...defaults, ...settings }, costs: { ...costs, ...differing } })

  for (const mode of ['gossip', 'etcd'] as const) {
    it(`converges repeatably in ${mode} mode despite loss, restarts and unsubscribes`, async () => {
      const settings = { mode, loss: 0.05, churnPerMinute: 40, unsubscribeShare: 0.3, seconds: 6 }
      const result = await resultOf(settings)
      assert.notDeepEqual((await resultOf({ ...settings, seed: 2 })).curve, result.curve)
      assert.deepEqual(await resultOf(settings), result)
      assert.deepEqual([result.converged, result.restarts, result.misses.all.missed], [true, 4, 0])
      assert.ok(result.misses.all.sent > 0)
      assert.ok(result.stream.repairs > 0, 'restarted nodes fetch their peers’ interest')
    })

    it(`converges in ${mode} mode when workers crash, and reports their catch-up time`, async () => {
      const settings = { mode, nodes: 2, nodeWorkers: 2, churnPerMinute: 40, latencyMs: 10 }
      const stopped = await resultOf(settings)
      const crashed = await resultOf({ ...settings, churnKind: 'crash' })
      assert.deepEqual([crashed.converged, crashed.catchUp.count, crashed.misses.all.missed], [true, 2, 0])
      assert.ok(crashed.catchUp.p50 > 150 && crashed.catchUp.max < 1000, JSON.stringify(crashed.catchUp))
      // A crashed member stays registered, so the barrier `all` waits for it.
      assert.ok(crashed.suback.all.max > 1500 && stopped.suback.all.max < 1000)
    })
  }

  describe('with a fixed latency and no loss', () => {
    const LATENCY_MS = 10
    const fixed = {
      profile: 'this-machine',
      latencyMs: LATENCY_MS,
      arrivals: 'even',
      filtersPerNode: 0,
    } as const

    /** The tolerance covers loopback's own latency, which is about 0.04 ms per hop. */
    function assertTakes(actualMs: number, expectedMs: number, toleranceMs = 0.2): void {
      assert.ok(
        actualMs >= expectedMs && actualMs < expectedMs + toleranceMs,
        `${actualMs} ms, expected ${expectedMs}`,
      )
    }

    it('takes one hop, a send per peer and one receive by gossip, and SUBACK takes a second hop', async () => {
      const { everywhere, settledBarrier } = await resultOf(fixed, { gossipSendMs: 1, gossipReceiveMs: 2 })
      assertTakes(everywhere.p50, LATENCY_MS + 3 * 1 + 2)
      assert.ok(settledBarrier.suback.p50 > everywhere.p50 + LATENCY_MS)
    })

    it('takes two hops and a commit through etcd', async () => {
      const { everywhere } = await resultOf({ ...fixed, mode: 'etcd' }, { streamFrameMs: 0 })
      assertTakes(everywhere.p50, 2 * LATENCY_MS + costs.etcdWriteMsP50)
    })

    it('takes one hop over direct streams, although their acknowledgements are batched', async () => {
      const busy = { nodes: 12, changesPerSecond: 200, warmUpSeconds: 2, seconds: 1 }
      const { everywhere, gossip } = await resultOf({ ...fixed, ...busy })
      assert.equal(gossip.published, 0)
      assertTakes(everywhere.p50, LATENCY_MS + (11 + 1) * costs.streamFrameMs)
    })

    it('adds up to one batch interval if a member’s changes follow each other closely', async () => {
      const busy = { nodes: 2, changesPerSecond: 4001, batchIntervalMs: 50, warmUpSeconds: 1, seconds: 1 }
      // A constant number of filters avoids a Bloom filter rebuild, which would send a batch early.
      const { everywhere } = await resultOf({
        ...fixed,
        ...busy,
        filtersPerNode: 1000,
        unsubscribeShare: 0.5,
      })
      assertTakes(everywhere.p50, LATENCY_MS + 50 / 2 - 0.5, 1)
      assertTakes(everywhere.max, LATENCY_MS + 50 - 0.5, 1)
    })

    it('takes one hop between machines and up to two relay intervals in a large, busy cluster', async () => {
      const large = { nodes: 4, nodeWorkers: 10, changesPerSecond: 400, warmUpSeconds: 1, seconds: 1 }
      const { everywhere, stream, gossip } = await resultOf({ ...fixed, ...large }, { streamFrameMs: 0 })
      assert.deepEqual([gossip.published, stream.deltas, stream.relayed > 0], [0, 0, true])
      assertTakes(everywhere.max, LATENCY_MS + RELAY_INTERVAL_MS.machines, RELAY_INTERVAL_MS.siblings + 0.5)
    }).timeout(120_000)

    it('reaches the workers of the same machine without the network, and partitions whole machines', async () => {
      const partition = { from: 0, to: 2, cut: 'one-node' } as const
      const result = await resultOf({ ...fixed, nodes: 2, nodeWorkers: 3, seconds: 2, partition })
      assert.equal(result.divergence.find(([at]) => at === 1)?.[1], 2 * 3 * 3)
      assert.equal(result.misses.settled.missed / result.misses.settled.sent, 3 / 5)
      assert.ok(result.partitionRecoveryMs! >= result.everywhere.max - 2000)
    })
  })

  it('reports a two-node delay equal to the CPU time at both ends plus the network latency', async () => {
    const { everywhere, changes } = await resultOf(
      { nodes: 2, profile: 'this-machine', changesPerSecond: 5, arrivals: 'even' },
      { gossipSendMs: 5, gossipReceiveMs: 3, gossipChangeMs: 0, packetMs: 1 },
    )
    assert.equal(changes, 15)
    assert.ok(everywhere.p50 > 9.02 && everywhere.p50 < 9.2, String(everywhere.p50))
  })

  it('reports a CPU utilization that matches the cost of all messages', async () => {
    const { gossip, stream, changes, cpu } = await resultOf({
      nodes: 10,
      nodesPerCore: 10,
      profile: 'this-machine',
      filtersPerNode: 0,
      arrivals: 'even',
    })
    const rpcs = gossip.copies + gossip.told + gossip.asked
    const frames = stream.applied + stream.digests + stream.repairs + stream.deltas
    // Each message costs CPU time at both ends, so the gossip and stream costs count twice.
    const workMs = rpcs * 0.2 + frames * 0.1 + changes * 0.01
    assert.ok(Math.abs(cpu.mean - workMs / 3000) < 0.02, `${cpu.mean} and ${workMs / 3000}`)
  })

  it('reports longer delays when the nodes are further apart', async () => {
    const profiles = ['one-rack', 'three-zones', 'three-regions'] as const
    const results = await Promise.all(profiles.map(profile => resultOf({ profile })))
    const medians = results.map(({ everywhere }) => everywhere.p50)
    assert.deepEqual(
      medians,
      medians.toSorted((a, b) => a - b),
    )
    // Two of the three regions are 110 ms apart, so a change from either needs at least that long to reach every node.
    assert.ok((medians[2] ?? 0) > 110)
  })

  it('takes one hop in gossip mode, and two hops and a commit in etcd mode', async () => {
    const settings = { latencyMs: 20, arrivals: 'even' } as const
    const byGossip = await resultOf(settings)
    const byEtcd = await resultOf({ ...settings, mode: 'etcd' })
    assert.deepEqual(
      [byGossip, byEtcd].map(({ perNode }) => Math.floor(perNode.p50)),
      [20, 44],
    )
    assert.deepEqual(byGossip.etcd, { writes: 0, bytes: 0, watchBytes: 0, deltasRead: 0, storedBytes: 0 })
    assert.equal(byEtcd.gossip.bytes + byEtcd.stream.deltas, 0)
    // The last change is written after the workload has ended.
    assert.equal(byEtcd.etcd.writes, byEtcd.changes - 1)
    assert.ok(byEtcd.etcd.bytes > 0 && byEtcd.etcd.watchBytes > byEtcd.etcd.bytes)
  })

  it('announces the initial filters', async () => {
    const none = await resultOf({ mode: 'etcd', filtersPerNode: 0 })
    const many = await resultOf({ mode: 'etcd', filtersPerNode: 5000 })
    assert.ok(many.etcd.storedBytes > none.etcd.storedBytes + 4 * 5000)
  })

  it('propagates unsubscribes, which have no SUBACK', async () => {
    const { converged, changes, everywhere, settledBarrier } = await resultOf({ unsubscribeShare: 1 })
    assert.deepEqual([converged, everywhere.count, settledBarrier.suback.count], [true, changes, 0])
  })

  it('converges if every unsubscribe follows its subscribe within a batch interval', async () => {
    const result = await resultOf({ unsubscribeShare: 1, filtersPerNode: 0, batchIntervalMs: 1000 })
    assert.equal(result.converged, true)
  })

  it('delays gossip on packet loss instead of losing it', async () => {
    const { everywhere, gaps, repairs } = await resultOf({
      nodes: 2,
      loss: 0.1,
      changesPerSecond: 3,
      seconds: 30,
    })
    assert.ok(everywhere.p50 < 1 && everywhere.max > 200, JSON.stringify(everywhere))
    assert.deepEqual([gaps, repairs], [0, 0])
  })

  it('reports changes that never arrive as infinitely late, and the misses of the barrier "settled"', async () => {
    const { converged, changes, everywhere, settledBarrier, refused } = await resultOf({ loss: 1 })
    assert.deepEqual([converged, everywhere.count, everywhere.p50], [false, changes, Infinity])
    const { suback, timedOut, misses } = settledBarrier
    assert.deepEqual([refused.all, timedOut, Math.floor(suback.p50)], [changes, changes, 200])
    assert.deepEqual(misses, { sent: 3 * changes, missed: 3 * changes })
  })

  it('relays at mesh degree 1, and more at a higher degree', async () => {
    const { gossip: thin } = await resultOf({ nodes: 8, seconds: 1, gossipDegree: 1 })
    const { gossip: dense } = await resultOf({ nodes: 8, seconds: 1, gossipDegree: 6 })
    assert.ok(thin.duplicates > 0 && dense.duplicates > thin.duplicates)
    assert.equal(thin.copies - thin.duplicates, 7 * thin.published)
  })

  it('uses IHAVE and IWANT where a mesh without flooding does not reach', async () => {
    const { gossip } = await resultOf({
      nodes: 8,
      seconds: 1,
      latencyMs: 20,
      gossipDegree: 1,
      floodPublish: false,
      gossipLazy: 3,
      heartbeatMs: 100,
    })
    assert.ok(gossip.told > 0 && gossip.asked > 0)
  })

  it('sends subscription changes over direct peer streams at a high change rate, but not at a low one', async () => {
    assert.equal((await resultOf({ changesPerSecond: 10 })).stream.deltas, 0)
    assert.ok((await resultOf({ changesPerSecond: 400 })).stream.deltas > 0)
  })

  it('counts at least 18 diverged node pairs once six nodes have been split in half for 5 s, and none after healing', async () => {
    const { divergence, neverApplied } = await resultOf({
      nodes: 6,
      seconds: 20,
      changesPerSecond: 40,
      profile: 'one-rack',
      partition: { from: 5, to: 15, cut: 'half' },
    })
    const during = divergence.filter(([at]) => at > 10 && at < 15).map(([, pairs]) => pairs)
    // Three nodes on each side: nine pairs across the partition, each counted in both directions.
    assert.equal(Math.min(...during), 18)
    assert.equal(divergence.at(-1)?.[1], 0)
    assert.equal(neverApplied, 0)
  })

  it('reports that the cluster did not form when the nodes overload their shared core', async () => {
    const { fault } = await resultOf(
      { nodes: 20, nodesPerCore: 20, profile: 'this-machine' },
      { streamFrameMs: 50 },
    )
    assert.match(fault ?? '', /did not form/)
  })

  it('returns the results of a sweep in the order of its parameter values', async () => {
    const points = [8, 2, 3].map(nodes => ({ ...defaults, nodes }))
    const results = await sweep(points, { costs, threads: 2, onProgress: () => {}, signal })
    assert.deepEqual(
      results.map(result => result?.settings.nodes),
      [8, 2, 3],
    )
  })
})
