import assert from 'node:assert/strict'
import { availableParallelism } from 'node:os'
import { chaos, chaosPool, describeFailure } from '../../sim/chaos/chaos-command.ts'

/** Short ranges of seeds. chaos.long.test.ts runs 1,000 seeds per configuration. */
const blocks = [
  { nodes: 3, isRoaming: false, from: 1, seeds: 8 },
  { nodes: 3, isRoaming: true, from: 1, seeds: 8 },
  { nodes: 3, isRoaming: true, from: 1, seeds: 3, keptFaults: [] },
  { nodes: 3, isRoaming: true, isOperated: true, from: 1, seeds: 8 },
  { nodes: 3, isRoaming: true, hasQueues: true, copies: 2, from: 1, seeds: 8 },
  { nodes: 3, isRoaming: true, hasPowerCuts: true, copies: 2, from: 1, seeds: 4 },
  { nodes: 3, isRoaming: true, hasRetained: true, minutes: 2, copies: 2, from: 1, seeds: 3 },
  { nodes: 3, isRoaming: true, isOperated: true, hasDevices: true, copies: 2, from: 1, seeds: 4 },
  // This seed loses two nodes at once, and a host right after its promotion.
  {
    nodes: 5,
    isRoaming: true,
    isOperated: true,
    hasQueues: true,
    copies: 3,
    copiesMin: 2,
    from: 3_100_000,
    seeds: 1,
  },
  // A seed reaches the case that it guards only while the simulation's order of events is unchanged.
  // Seed 132 guards against reordering when a publisher's node learns of a subscription late, and the session migrates to that node.
  { nodes: 5, isRoaming: true, from: 132, seeds: 1, keptFaults: [] },
  // Seed 1110005 guards against message loss when, after a resize and a failover, a QoS 2 retransmission maps to a different partition.
  {
    nodes: 3,
    isRoaming: true,
    isOperated: true,
    hasConnectors: true,
    hasPowerCuts: true,
    copies: 2,
    from: 1_110_005,
    seeds: 1,
    keptFaults: [0, 1, 2],
  },
  // Seed 2930159 guards against a renamed node that returns to its old id when the store is restored during a full shutdown.
  {
    nodes: 3,
    isRoaming: true,
    isOperated: true,
    hasRetained: true,
    hasPowerCuts: true,
    copies: 2,
    minutes: 2,
    from: 2_930_159,
    seeds: 1,
    keptFaults: [15, 18, 19],
  },
  // Seed 2950169 guards against a will that waits for the leader's scan of all sessions, because its client has connected again.
  {
    nodes: 3,
    isRoaming: true,
    isOperated: true,
    hasRetained: true,
    hasPowerCuts: true,
    copies: 2,
    minutes: 2,
    from: 2_950_169,
    seeds: 1,
    keptFaults: [0, 1, 2],
  },
  // Seed 1320161 guards against message loss when a previous owner restarts after withdrawing a session's routes, before the migration ends.
  {
    nodes: 3,
    isRoaming: true,
    isOperated: true,
    hasQueues: true,
    hasPowerCuts: true,
    copies: 2,
    from: 1_320_161,
    seeds: 1,
  },
]
/** A generous real-time limit, after which a hung simulation fails its test. It allows for running at a low priority. */
const TIMEOUT_MS = 1_490_000

describe('Chaos runs on simulated clusters', () => {
  const pool = chaosPool(availableParallelism())
  after(() => pool.close())

  for (const block of blocks) {
    const without = block.keptFaults?.length === 0 ? ', with no faults injected' : ''
    const nodeLoss = 'copies' in block ? ', with permanent node loss' : ''
    const operated = block.isOperated === true ? ', with operator actions' : ''
    const queues = block.hasQueues === true ? ', with durable queues' : ''
    const connectors = block.hasConnectors === true ? ', with connectors' : ''
    const retained = block.hasRetained === true ? ', with long-lived retained messages' : ''
    const devices = block.hasDevices === true ? ', with mostly offline devices' : ''
    const powerCuts = block.hasPowerCuts === true ? ' and power cuts' : ''
    it(`of ${block.nodes} nodes keep every invariant with clients that ${block.isRoaming ? 'roam between nodes' : 'stay on one node'}${without}${operated}${queues}${connectors}${retained}${devices}${nodeLoss}${powerCuts}`, async function () {
      this.timeout(TIMEOUT_MS)
      const plan = {
        minutes: 1,
        ...block,
        isShrinking: false,
        threads: availableParallelism(),
        commit: 'this one',
      }
      const { failed, seeds } = await chaos(plan, () => undefined, undefined, pool)
      assert.equal(failed.length, 0, failed.map(describeFailure).join('\n'))
      assert.equal(seeds, block.seeds)
    })
  }
})
