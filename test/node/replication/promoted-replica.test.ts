import assert from 'node:assert/strict'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { DrainStatus } from '../../../src/schemas/admin/node-control.ts'
import { drainPromotedReplica } from '../../../src/node/replication/promoted-replica.ts'
import { idle } from '../../admin/fake-node.ts'
import { RecordingLogger } from '../../coordination/support/recording-logger.ts'

describe('A promoted replica', () => {
  it('logs its progress every ten seconds and stops once it is drained', async () => {
    const clock = new VirtualClock()
    const logger = new RecordingLogger()
    const waitingFor = 'c, which is gone'
    let status: DrainStatus = { ...idle, state: 'draining', sessions: 2, waitingFor }
    let hasStopped = false
    const broker = {
      whenServing: (listener: () => void) => listener(),
      stop: () => {
        hasStopped = true
        return Promise.resolve()
      },
      control: { drainWithin: () => Promise.resolve(status) },
      coordinator: { incarnation: 7 },
    }
    const last = drainPromotedReplica(broker, clock, logger)
    await clock.advance(60_500)
    assert.equal(logger.lines.length, 6)
    assert.match(logger.lines[0] ?? '', /failover in progress.*c, which is gone/)
    assert.equal(hasStopped, false)
    status = { ...idle, state: 'drained' }
    await clock.advance(1000)
    assert.equal(await last, 7)
    assert.equal(hasStopped, true)
  })
})
