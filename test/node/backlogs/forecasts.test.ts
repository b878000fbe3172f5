import assert from 'node:assert/strict'
import { DiskShare } from '../../../core/disk-share.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'

const MIB = 2 ** 20

describe('the forecast of a backlog', () => {
  it('does not count a migration as growth', async () => {
    const clock = new VirtualClock()
    const diskShare = new DiskShare(clock)
    const backlog = { backlogName: 'b', backlogBytes: 10 * MIB, shareBytes: 100 * MIB, isMigrating: true }
    diskShare.watch(backlog)
    const leftMsAfterGrowth = async (bytesPerSecond: number): Promise<number | undefined> => {
      for (let second = 0; second < 5; second++) {
        backlog.backlogBytes += bytesPerSecond
        await clock.advance(1000)
      }
      return diskShare.forecasts()[0]?.leftMs
    }
    assert.equal(await leftMsAfterGrowth(10 * MIB), Infinity)
    backlog.isMigrating = false
    assert.equal(Math.round((await leftMsAfterGrowth(MIB))!), 35_000)
  })
})
