import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { sumCounters } from '../../core/queues/queue-partitions.ts'
import { PartitionMonitor } from '../../src/queues/partition/partition-monitor.ts'
import { QueueSession } from '../../src/queues/partition/queue-session.ts'

describe('PartitionMonitor', () => {
  it("adds each drop to the node's totals once, even if the partition is closed and reopened", () => {
    const services = { clock: new VirtualClock() }
    const session = new QueueSession('q', { epoch: 1, revision: 1 }, true, services as never, {} as never)
    const totals = sumCounters([])
    session.droppedCount = 5
    new PartitionMonitor(session, totals, {} as never).countDrops()
    session.droppedCount += 2
    new PartitionMonitor(session, totals, {} as never).countDrops()
    assert.equal(totals.dropped, 7)
  })
})
