import assert from 'node:assert/strict'
import { simulate } from './support/test-simulations.ts'

describe('20 simulated machines with 4 workers each @soak', () => {
  it('keep every invariant through a reconnect storm, the loss of a machine, mode switches and over 256 incarnations', async function () {
    this.timeout(0)
    const workloads = { hasQueues: true, hasConnectors: true, hasUsers: true, hasRetained: true }
    const options = { seed: 3, nodes: 20, workers: 4, incarnations: 256, ...workloads }
    const { violations } = await simulate({ kind: 'topology', options }, undefined, share =>
      console.log(`      ${Math.round(100 * share)} %`),
    )
    assert.deepEqual(violations, [])
  })
})
