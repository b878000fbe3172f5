import assert from 'node:assert/strict'
import { chaos, describeFailure } from '../../sim/chaos/chaos-command.ts'

describe('A short chaos run', () => {
  it('keeps every invariant with queues, users, failovers and faulty machines', async function () {
    this.timeout(600_000)
    const cluster = {
      nodes: 3,
      replicationFactor: 2,
      isRoaming: true,
      hasQueues: true,
      hasUsers: true,
      hasMachineFaults: true,
    }
    const run = { from: 1, seeds: 2, minutes: 1, threads: 1, isShrinking: false, commit: 'this one' }
    const { failed, deliveries } = await chaos({ ...cluster, ...run }, () => undefined)
    assert.deepEqual(failed.map(describeFailure), [])
    assert(deliveries > 0)
  })
})
