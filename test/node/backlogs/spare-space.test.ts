import assert from 'node:assert/strict'
import { DiskShare, type Backlog } from '../../../core/disk-share.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { SpareSpace } from '../../../src/node/backlogs/spare-space.ts'

const GIB = 2 ** 30
const DISK_BYTES = 100 * GIB
const STEP_BYTES = GIB / 16

/** A disk whose free space is used only by its backlogs. */
function disk() {
  const diskShare = new DiskShare(new VirtualClock())
  const room = { usableDiskBytes: DISK_BYTES }
  const spareSpace = new SpareSpace({ nodeId: 'a', room, diskShare, members: () => [], describe() {} })
  return {
    room,
    /** Grows a new backlog until it has reached its share, and returns its size. */
    fill(): number {
      const backlog = {
        backlogName: 'a backlog',
        backlogBytes: 0,
        get shareBytes() {
          return diskShare.bytesMax(0)
        },
      } satisfies Backlog
      diskShare.watch(backlog)
      for (spareSpace.update(); backlog.backlogBytes < backlog.shareBytes; spareSpace.update()) {
        backlog.backlogBytes += STEP_BYTES
        room.usableDiskBytes -= STEP_BYTES
      }
      return backlog.backlogBytes
    },
  }
}

describe('SpareSpace', () => {
  it('gives a single backlog a fifth of the disk', () => {
    assert.equal(Math.round(disk().fill() / GIB), 20)
  })

  it('always leaves room for another backlog, and for the failover of the largest', () => {
    const { room, fill } = disk()
    const sizes = Array.from({ length: 12 }, fill)
    assert.ok(sizes.every(size => size > 0))
    assert.ok(room.usableDiskBytes > Math.max(...sizes))
  })
})
