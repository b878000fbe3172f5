import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { TimelineMark, TimelineMemory } from '../../core/ports/storage/timeline-memory.ts'
import { WALL_CLOCK_GAP_MS_MAX, Timeline } from '../../core/timeline.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS

class Disk implements TimelineMemory {
  mark: TimelineMark | undefined

  load(): Promise<TimelineMark | undefined> {
    return Promise.resolve(this.mark)
  }

  save(mark: TimelineMark): void {
    this.mark = mark
  }
}

class Machine extends VirtualClock {
  sleptMs = 0

  override suspendedMs(): number {
    return this.sleptMs
  }
}

describe('Timeline', () => {
  let clock: Machine
  let disk: Disk

  beforeEach(() => {
    clock = new Machine()
    disk = new Disk()
  })

  async function start(): Promise<Timeline> {
    const timeline = new Timeline(clock)
    await timeline.resume(disk)
    return timeline
  }

  it('counts elapsed time regardless of wall clock changes', async () => {
    const timeline = await start()
    const beganMs = timeline.now()
    assert.equal(beganMs, clock.wallNow())
    for (const byMs of [14 * DAY_MS, -30 * DAY_MS, 16 * DAY_MS]) {
      clock.jumpWallClock(byMs)
      await clock.advance(10_000)
    }
    assert.equal(timeline.now(), beganMs + 30_000)
  })

  it('converts a timestamp to wall clock time using the current wall clock', async () => {
    const timeline = await start()
    const atMs = timeline.now()
    await clock.advance(10_000)
    clock.jumpWallClock(DAY_MS)
    assert.equal(timeline.wallAt(atMs), clock.wallNow() - 10_000)
  })

  it('clamps a wall clock time that is in the future or too far in the past when pastAt converts it', async () => {
    const timeline = await start()
    const nowMs = timeline.now()
    assert.equal(timeline.pastAt(clock.wallNow() - 5000), nowMs - 5000)
    assert.equal(timeline.pastAt(clock.wallNow() + DAY_MS), nowMs)
    assert.equal(timeline.pastAt(0), nowMs - WALL_CLOCK_GAP_MS_MAX)
  })

  it('includes time in system suspend, as reported by the machine', async () => {
    const timeline = await start()
    const beganMs = timeline.now()
    clock.sleptMs = HOUR_MS
    clock.jumpWallClock(HOUR_MS)
    await clock.advance(1000)
    assert.equal(timeline.now(), beganMs + HOUR_MS + 1000)
  })

  it('counts a suspend at the first reading after it, so that a new deadline does not pass early', async () => {
    const timeline = await start()
    clock.sleptMs = HOUR_MS
    clock.jumpWallClock(HOUR_MS)
    const deadlineMs = timeline.now() + 5000
    await clock.advance(1000)
    assert.equal(deadlineMs - timeline.now(), 4000)
  })

  describe('across a restart', () => {
    /** Stops `last`, calls `setClock`, starts a new timeline, and returns how many ms `now()` advanced across the restart. */
    async function restart(last: Timeline, setClock: () => void): Promise<number> {
      const endedMs = last.now()
      last.stop()
      setClock()
      return (await start()).now() - endedMs
    }

    it('includes the downtime', async () => {
      const timeline = await start()
      await clock.advance(90_000)
      assert.equal(await restart(timeline, () => clock.jumpWallClock(HOUR_MS)), HOUR_MS)
    })

    it('includes at most 30 days of downtime, but reports all of it in downtimeMs', async () => {
      const passedMs = await restart(await start(), () => clock.jumpWallClock(3650 * DAY_MS))
      assert.equal(passedMs, WALL_CLOCK_GAP_MS_MAX)
      const next = new Timeline(clock)
      disk.mark = { atMs: 0, wallMs: clock.wallNow() - 90 * DAY_MS }
      await next.resume(disk)
      assert.equal(next.downtimeMs, 90 * DAY_MS)
    })

    it('ignores a wall clock change made while the node was running', async () => {
      const timeline = await start()
      clock.jumpWallClock(14 * DAY_MS)
      await clock.advance(1000)
      assert.equal(await restart(timeline, () => clock.jumpWallClock(5000)), 5000)
    })

    it('ignores a wall clock change made just before the node stopped', async () => {
      const timeline = await start()
      clock.jumpWallClock(-8 * DAY_MS)
      await clock.advance(5000)
      clock.jumpWallClock(8 * DAY_MS)
      await clock.advance(300)
      timeline.stop()
      const stoppedAtMs = timeline.now()
      await clock.advance(2000)
      assert.equal((await start()).now(), stoppedAtMs + 2000)
    })

    it('never goes backward when the wall clock is reset to 1970, and does not count the later correction as downtime', async () => {
      const rightMs = clock.wallNow()
      let timeline = await start()
      assert.equal(await restart(timeline, () => clock.jumpWallClock(-rightMs)), 0)
      timeline = await start()
      await clock.advance(1000)
      // The node stops before the clock is corrected, so the correction happens during the downtime.
      assert.equal(await restart(timeline, () => clock.jumpWallClock(rightMs + 9000)), 9000)
    })
  })
})
