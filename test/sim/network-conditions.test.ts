import assert from 'node:assert/strict'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { NetworkConditions } from '../../sim/world/network-conditions.ts'
import { Pipe } from '../../sim/world/pipe.ts'

const PROFILE = { baseMs: 1, jitterMs: 0, tailShare: 0, tailMs: 0, bytesPerMs: 1000 }

describe('NetworkConditions', () => {
  it('counts a link as congested for as long as its queued data can still arrive', async () => {
    const clock = new VirtualClock()
    const conditions = new NetworkConditions(PROFILE, new SeededRandom(1), () => clock.now())
    const durationsMs = (): number[] => conditions.congestionPeriods.map(({ fromMs, toMs }) => toMs - fromMs)
    const first = new Pipe(clock, conditions, 'a', 'b')
    const second = new Pipe(clock, conditions, 'a', 'b')
    conditions.clog('a', 'b', 1)
    first.push(50_000, () => undefined)
    second.push(10_000, () => undefined)
    await clock.advance(1000)
    conditions.unclog('a', 'b')

    first.close()
    assert.deepEqual(durationsMs(), [60_000])
    await clock.advance(1000)
    second.close()
    assert.deepEqual(durationsMs(), [2000])
  })
})
