import assert from 'node:assert/strict'
import {
  arrivalsPerTurn,
  chunksPerSecond,
  settledChunks,
  type Forwarding,
} from '../../../sim/capacity/forward-chunks.ts'

/** A load in which every incoming message is forwarded to the only peer. */
const toOne: Forwarding = { perSecond: 5000, peers: 1, arrivals: 5000 }

function near(actual: number, expected: number, share: number): void {
  assert.ok(Math.abs(actual / expected - 1) < share, `${actual} is not about ${expected}`)
}

describe('arrivalsPerTurn, the mean number of messages handled per event loop turn', () => {
  it('is one on an idle core and grows with utilization', () => {
    near(arrivalsPerTurn(0), 1, 1e-9)
    // Real nodes woke 4,490 to 4,600 times per second for 5,000 messages/s of 84 µs each.
    near(arrivalsPerTurn(0.42), 1.1, 0.02)
    near(arrivalsPerTurn(0.8), 1.5, 0.02)
    assert.ok(arrivalsPerTurn(2) > 10)
  })
})

describe('chunksPerSecond, the rate of the encrypted chunks that carry forwarded messages to peers', () => {
  it('is one chunk per forward on an idle core, for one peer or many', () => {
    near(chunksPerSecond(toOne, 0), 5000, 1e-9)
    near(chunksPerSecond({ perSecond: 2500, peers: 19, arrivals: 10_000 }, 0), 2500, 1e-9)
  })

  it('is one chunk per event loop turn when every message is forwarded to a single peer', () => {
    near(chunksPerSecond(toOne, 0.8), 5000 / arrivalsPerTurn(0.8), 1e-9)
  })

  it('is almost one chunk per forward even on a busy core when forwards go to many peers', () => {
    assert.ok(chunksPerSecond({ perSecond: 2500, peers: 19, arrivals: 10_000 }, 0.8) > 2480)
  })

  it('falls with input coalescing for one peer, but hardly for many', () => {
    near(chunksPerSecond({ ...toOne, turnMs: 2 }, 0), 500, 0.001)
    near(chunksPerSecond({ perSecond: 2000, peers: 79, arrivals: 4000, turnMs: 2 }, 0), 2000, 0.03)
  })

  it('is zero without forwards', () => {
    assert.equal(chunksPerSecond({ perSecond: 0, peers: 19, arrivals: 0 }, 0.5), 0)
  })
})

describe('settledChunks', () => {
  it('finds the rate of encrypted chunks to peers that is consistent with the CPU load it causes', () => {
    const chunks = settledChunks(toOne, 80, 0.02)
    near(chunks, chunksPerSecond(toOne, 0.02 + (chunks * 80) / 1e6), 1e-6)
    assert.ok(chunks < 5000)
  })

  it('batches enough to fit one core when unbatched forwards would overload it', () => {
    const chunks = settledChunks({ perSecond: 100_000, peers: 1, arrivals: 100_000 }, 80, 0.1)
    near((chunks * 80) / 1e6, 0.9, 0.01)
  })
})
