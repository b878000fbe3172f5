import assert from 'node:assert/strict'
import { NodeLease } from '../../coordination/members/node-lease.ts'
import type { LeaseRenewal, LeaseStandby } from '../../core/ports/lease-standby.ts'
import { SimCoordinationService } from '../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('NodeLease', () => {
  it('is not revived by a renewal that the standby thread reports after the lease was abandoned', async () => {
    const clock = new VirtualClock()
    let report: (renewal: LeaseRenewal) => void = () => assert.fail('no listener')
    const leaseStandby: LeaseStandby = { cover() {}, poll() {}, onRenewed: listener => (report = listener) }
    const lease = new NodeLease(
      { store: new SimCoordinationService(clock).connect(), clock, logger: silentLogger, leaseStandby },
      { leaseTtlMs: 3000, renewIntervalMs: 600, leaseMarginMs: 500, standbyMs: 7000 },
      { onExtended() {}, onExpired() {} },
    )
    await Promise.all([lease.grant(), clock.advance(100)])
    const { leaseId } = lease
    assert.ok(leaseId !== undefined && lease.isHeld())

    lease.abandon()
    report({ leaseId, sentMs: clock.now(), sentWallMs: clock.wallNow() })
    assert.equal(lease.isHeld(), false)
  })
})
