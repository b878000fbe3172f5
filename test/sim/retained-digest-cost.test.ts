import assert from 'node:assert/strict'
import { RetainedStage } from './support/retained-stage.ts'

/** Returns how often a node determines its coverage, per peer, in two rounds of digests. Each time, it checks its links to all peers. */
async function coverageReadsPerPeer(nodes: number): Promise<number> {
  const stage = await new RetainedStage({ nodes }).boot()
  const { coverage } = stage.broker(0).mqtt.retained
  const current = coverage.current.bind(coverage)
  let reads = 0
  coverage.current = () => {
    reads++
    return current()
  }
  await stage.pass(10_000)
  return reads / (nodes - 1)
}

describe('a digest of retained messages', () => {
  it('does not make its receiver determine its coverage more often in a larger cluster', async () => {
    const [small, large] = [await coverageReadsPerPeer(3), await coverageReadsPerPeer(8)]
    assert(large > 0 && large <= small, `${small} with 3 nodes, ${large} with 8`)
  })
})
