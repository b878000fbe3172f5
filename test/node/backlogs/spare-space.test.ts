import assert from 'node:assert/strict'
import { BACKLOG_FLOORS, DiskShare, type Backlog } from '../../../core/disk-share.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { SpareSpace } from '../../../src/node/backlogs/spare-space.ts'

const GIB = 2 ** 30
const DISK_BYTES = 100 * GIB
const STEP_BYTES = GIB / 256

/** A disk whose free space is used only by its backlogs. */
function disk(sizeBytes = DISK_BYTES) {
  const diskShare = new DiskShare(new VirtualClock())
  const room = { usableDiskBytes: sizeBytes }
  const spareSpace = new SpareSpace({ nodeId: 'a', room, diskShare, members: () => [], describe() {} })
  return {
    room,
    /** Grows a new backlog until it has reached its share, and returns its size. */
    fill(floorBytes = 0): number {
      const backlog = {
        backlogName: 'a backlog',
        backlogBytes: 0,
        get shareBytes() {
          return diskShare.bytesMax(floorBytes)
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

  it('gives a queue its floor, although that is more than its share', () => {
    assert.equal(disk(2.5 * GIB).fill(BACKLOG_FLOORS.queueBytes), GIB)
  })

  it('does not let the floors of queues fill a small disk', () => {
    const { room, fill } = disk(GIB)
    assert.equal(fill(BACKLOG_FLOORS.queueBytes), GIB / 2)
    fill(BACKLOG_FLOORS.queueBytes)
    assert.ok(room.usableDiskBytes > GIB / 8)
  })

  it('always leaves room for another backlog, and for the failover of the largest', () => {
    const { room, fill } = disk()
    const sizes = Array.from({ length: 12 }, () => fill())
    assert.ok(sizes.every(size => size > 0))
    assert.ok(room.usableDiskBytes > Math.max(...sizes))
  })
})
