import assert from 'node:assert/strict'
import { covers, NO_COVERAGE, type RetainedCoverage } from '../../core/retained/retained-coverage.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CoverageTracker } from '../../src/mqtt/retained/coverage-tracker.ts'

describe('the retained coverage after a restart', () => {
  let clock: VirtualClock
  let saved: RetainedCoverage
  let isReceiving: boolean
  let tracker: CoverageTracker

  beforeEach(async () => {
    clock = new VirtualClock()
    saved = NO_COVERAGE
    isReceiving = true
    restart(0)
    tracker.start({ isReceiving: () => isReceiving, pauseMsMin: 3000 })
    tracker.current()
    await clock.advance(1000)
    tracker.changing()
  })

  function restart(newestMs: number): void {
    tracker = new CoverageTracker(clock, { saveCoverage: coverage => void (saved = coverage) })
    tracker.restore(saved, newestMs)
  }

  /** Returns the stamp time of a change that the node stores a second later. */
  async function changeLater(): Promise<number> {
    await clock.advance(1000)
    tracker.changing()
    return clock.wallNow()
  }

  const isCovered = (atMs: number): boolean => covers(tracker.current().periods, atMs)

  it('extends to the newest change of a growing period', async () => {
    const newestMs = await changeLater()
    restart(newestMs)
    assert.equal(isCovered(newestMs), true)
  })

  it('excludes the time of outstanding batches, however often the node restarts', async () => {
    tracker.limitTo(clock.wallNow())
    const newestMs = await changeLater()
    for (const count of [1, 2, 3]) {
      restart(newestMs)
      assert.equal(isCovered(newestMs), false, `restart ${count}`)
    }
  })

  it('excludes the time of batches that the node gave up on while it was cut off', async () => {
    tracker.limitTo(clock.wallNow())
    const newestMs = await changeLater()
    isReceiving = false
    tracker.skipTo(newestMs)
    tracker.limitTo(Infinity)
    restart(newestMs)
    assert.equal(isCovered(newestMs), false)
  })

  it('excludes a change that the node could not store, although it stored a later one', async () => {
    await clock.advance(500)
    const rejectedMs = clock.wallNow()
    tracker.rejected(rejectedMs)
    isReceiving = false
    restart(await changeLater())
    assert.equal(isCovered(rejectedMs), false)
  })
})
