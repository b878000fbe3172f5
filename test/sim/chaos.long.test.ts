import assert from 'node:assert/strict'
import { availableParallelism } from 'node:os'
import { chaos, describeFailure } from '../../sim/chaos/chaos-command.ts'

const SEEDS = Number(process.env['SEEDS'] ?? 1000)

describe(`${SEEDS} simulated clusters under faults @soak`, () => {
  for (const [
    isRoaming,
    isOperated,
    hasQueues,
    copies,
    copiesMin = 1,
    hasConnectors = false,
    hasRetained = false,
    hasDevices = false,
  ] of [
    [true, false, false, 1],
    [false, false, false, 2],
    [true, false, false, 2],
    [true, true, false, 2],
    [true, false, true, 2],
    [true, true, true, 2],
    [true, true, false, 2, 2],
    [true, true, true, 3, 2],
    [true, true, false, 2, 1, true],
    [true, true, false, 2, 1, false, true],
    [true, true, false, 2, 1, false, false, true],
  ] as const) {
    const operated = isOperated ? ', with operator actions' : ''
    const queues = hasQueues ? ', with durable queues' : ''
    const connectors = hasConnectors ? ', with connectors' : ''
    const retained = hasRetained ? ', with long-lived retained messages' : ''
    const devices = hasDevices ? ', with mostly offline devices' : ''
    const nodeLoss = copies > 1 ? ', with permanent node loss and power cuts' : ''
    const factor = copies === 3 ? ', with a replication factor of 3' : ''
    const waiting = copiesMin > 1 ? ', with acknowledgements that require a replica' : ''
    it(`keep every invariant with clients that ${isRoaming ? 'roam between nodes' : 'stay on one node'}${operated}${queues}${connectors}${retained}${devices}${nodeLoss}${factor}${waiting}`, async function () {
      this.timeout(0)
      const plan = {
        from: 1,
        seeds: SEEDS,
        nodes: copies === 3 ? 5 : 3,
        minutes: hasRetained ? 2 : 1,
        isRoaming,
        isOperated,
        hasQueues,
        hasConnectors,
        hasRetained,
        hasDevices,
        hasPowerCuts: copies > 1,
        copies,
        copiesMin,
        isShrinking: false,
        threads: availableParallelism(),
        commit: 'this one',
      }
      const { failed } = await chaos(plan, () => undefined)
      assert.equal(failed.length, 0, failed.map(describeFailure).join('\n'))
    })
  }

  for (const copies of [2, 3])
    it(`keep every invariant with users, queues and machine faults at a replication factor of ${copies}`, async function () {
      this.timeout(0)
      const cluster = {
        nodes: copies + 1,
        copies,
        isRoaming: true,
        hasQueues: true,
        hasUsers: true,
        hasMachineFaults: true,
      }
      const run = {
        from: 1,
        seeds: SEEDS,
        minutes: 1,
        isShrinking: false,
        threads: availableParallelism(),
        commit: 'this one',
      }
      const { failed } = await chaos({ ...cluster, ...run }, () => undefined)
      assert.equal(failed.length, 0, failed.map(describeFailure).join('\n'))
    })
})
