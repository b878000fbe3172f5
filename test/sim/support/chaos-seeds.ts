import assert from 'node:assert/strict'
import { availableParallelism } from 'node:os'
import { chaos, chaosPool, describeFailure } from '../../../sim/chaos/chaos-command.ts'

/**
 * Short ranges of seeds. chaos.long.test.ts runs 1,000 seeds per configuration. Do not add a seed that found a bug: any change in the
 * order of events makes it miss that bug. Script the scenario in test/regressions instead.
 */
const blocks = [
  { nodes: 3, isRoaming: false, from: 1, seeds: 8 },
  { nodes: 3, isRoaming: true, from: 1, seeds: 8 },
  { nodes: 3, isRoaming: true, from: 1, seeds: 3, keptFaults: [] },
  { nodes: 3, isRoaming: true, isOperated: true, from: 1, seeds: 8 },
  { nodes: 3, isRoaming: true, hasQueues: true, replicationFactor: 2, from: 1, seeds: 8 },
  { nodes: 3, isRoaming: true, hasPowerCuts: true, replicationFactor: 2, from: 1, seeds: 4 },
  {
    nodes: 3,
    isRoaming: true,
    hasPowerCuts: true,
    storageSync: 'batch' as const,
    replicationFactor: 2,
    from: 1,
    seeds: 4,
  },
  { nodes: 3, isRoaming: true, hasRetained: true, minutes: 2, replicationFactor: 2, from: 1, seeds: 3 },
  { nodes: 3, isRoaming: true, isOperated: true, hasDevices: true, replicationFactor: 2, from: 1, seeds: 4 },
  {
    nodes: 5,
    isRoaming: true,
    isOperated: true,
    hasQueues: true,
    replicationFactor: 3,
    inSyncReplicasMin: 2,
    from: 3_100_000,
    seeds: 1,
  },
  {
    nodes: 3,
    isRoaming: true,
    isOperated: true,
    hasConnectors: true,
    replicationFactor: 2,
    from: 1,
    seeds: 1,
  },
  { nodes: 3, isRoaming: true, hasDeviceStatus: true, replicationFactor: 2, from: 4, seeds: 3 },
  // Seed 31 has a shortage with small outboxes, and seed 32 a hung disk. Both faults outlast every deadline.
  { nodes: 3, isRoaming: true, diskFaults: 'only' as const, replicationFactor: 2, from: 31, seeds: 2 },
  {
    nodes: 3,
    workers: 2,
    isRoaming: true,
    hasSharedIndex: true,
    hasDeviceStatus: true,
    hasRetained: true,
    replicationFactor: 2,
    from: 1,
    seeds: 1,
  },
]
/** A generous real-time limit, after which a hung simulation fails its test. It allows for running at a low priority. */
const TIMEOUT_MS = 1_490_000

/** Declares a test per configuration: for its first seed (with disk faults, every seed), or for the remaining ones. */
export function testChaosSeeds(part: 'first' | 'remaining'): void {
  const pool = chaosPool(availableParallelism())
  after(() => pool.close())

  for (const block of blocks) {
    const firstCount = 'diskFaults' in block ? block.seeds : 1
    const range =
      part === 'first'
        ? { from: block.from, seeds: firstCount }
        : { from: block.from + firstCount, seeds: block.seeds - firstCount }
    if (range.seeds === 0) continue
    const without = block.keptFaults?.length === 0 ? ', with no faults injected' : ''
    const disks = 'diskFaults' in block ? ', with full and hung disks' : ''
    const nodeLoss = 'replicationFactor' in block && disks === '' ? ', with permanent node loss' : ''
    const operated = block.isOperated === true ? ', with operator actions' : ''
    const queues = block.hasQueues === true ? ', with durable queues' : ''
    const connectors = block.hasConnectors === true ? ', with connectors' : ''
    const retained = block.hasRetained === true ? ', with long-lived retained messages' : ''
    const devices = block.hasDevices === true ? ', with mostly offline devices' : ''
    const status = block.hasDeviceStatus === true ? ', with devices that report their status' : ''
    const workers = 'workers' in block ? ', with workers that share a retained index' : ''
    const powerCuts = block.hasPowerCuts === true ? ' and power cuts' : ''
    const unsynced = 'storageSync' in block ? ' that lose unsynced commits' : ''
    it(`of ${block.nodes} nodes keep every invariant with clients that ${block.isRoaming ? 'roam between nodes' : 'stay on one node'}${without}${operated}${queues}${connectors}${retained}${devices}${status}${workers}${disks}${nodeLoss}${powerCuts}${unsynced}`, async function () {
      this.timeout(TIMEOUT_MS)
      const plan = {
        minutes: 1,
        ...block,
        ...range,
        isShrinking: false,
        threads: availableParallelism(),
        commit: 'this one',
      }
      const { failed, seeds, sharing } = await chaos(plan, () => undefined, undefined, pool)
      assert.equal(failed.length, 0, failed.map(describeFailure).join('\n'))
      assert.equal(seeds, range.seeds)
      for (const [name, count] of Object.entries(sharing ?? {})) assert.notEqual(count, 0, name)
    })
  }
}
