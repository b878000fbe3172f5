import assert from 'node:assert/strict'
import { readPauses } from '../../../sim/calibrate/compare-gossip.ts'

const other = { p50: 3, p95: 500, cores: 0.1 }

describe('readPauses', () => {
  it('estimates the process pause per node as 2 × (p95 − p50) / nodes, from the first five-node gossip latency measurement only', () => {
    // The cases are 5 and 20 nodes, each at the higher and then the lower rate.
    const { runs } = readPauses([[{ p50: 3, p95: 5, cores: 0.1 }, other, other, other]])
    assert.deepEqual(runs, [0.8])
  })
})
