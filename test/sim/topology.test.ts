import assert from 'node:assert/strict'
import { simulate } from './support/test-simulations.ts'

describe('2 simulated machines with 2 workers each', () => {
  it('keep every invariant through a reconnect storm, the loss of a machine, mode switches and restarts', async function () {
    this.timeout(600_000)
    const options = { seed: 3, nodes: 2, workers: 2, incarnations: 10 }
    const { violations } = await simulate({ kind: 'topology', options })
    assert.deepEqual(violations, [])
  })
})
