import assert from 'node:assert/strict'
import { World } from '../../sim/world/world.ts'

describe('A queue partition', function () {
  this.timeout(30_000)

  it('is reported as routed once all members have its routes, even if the first wait for them timed out', async () => {
    const latency = { baseMs: 0.2, jitterMs: 0.1, tailShare: 0, tailMs: 0, bytesPerMs: 100_000 }
    const gossip = { lost: 0, doubled: 0, delayMs: 1 }
    const sizes = { maxBytes: 1_000_000, inflightMax: 10, ackTimeoutMs: 30_000, attemptsMax: 5 }
    const queues = [{ name: 'jobs', filters: ['jobs/#'], ...sizes }]
    const world = new World({ seed: 1, nodes: 2, latency, gossip, isDetailed: false, queues })
    let isLagging = true
    world.onProcess = ({ interest }) => {
      const whenApplied = interest.whenApplied.bind(interest)
      interest.whenApplied = (level, timeoutMs, done) => {
        if (isLagging) world.clock.schedule(timeoutMs, () => done(false))
        else whenApplied(level, timeoutMs, done)
      }
    }
    const routed = (): boolean[] =>
      world.nodes
        .flatMap(({ broker }) => broker?.features.queues.here() ?? [])
        .map(({ isRouted }) => isRouted)
    for (const node of world.nodes) node.boot()
    await world.clock.advance(15_000)
    assert.deepEqual(routed(), [false])
    isLagging = false
    await world.clock.advance(12_000)
    assert.deepEqual(routed(), [true])
  })
})
