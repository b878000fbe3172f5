import assert from 'node:assert/strict'
import { NodeLease } from '../../coordination/members/node-lease.ts'
import { PeerLeaseRequester } from '../../coordination/peer-leases/peer-lease-requester.ts'
import type { LeaseRenewal, LeaseStandby } from '../../core/ports/lease-standby.ts'
import { Timeline } from '../../core/timeline.ts'
import { SimCoordinationService } from '../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { ProcessClock } from '../../sim/world/process-clock.ts'
import { silentLogger } from '../support/silent-logger.ts'

const WITNESS = { nodeId: 'witness', incarnation: 1 }

describe('a wall clock that is set back while the machine is suspended', () => {
  let world: VirtualClock
  let clock: ProcessClock
  let reportRenewal: (renewal: LeaseRenewal) => void

  beforeEach(() => {
    world = new VirtualClock()
    clock = new ProcessClock(world, 0, error => assert.ifError(error))
  })

  async function suspend(forMs: number, setBackMs: number): Promise<void> {
    clock.stop()
    await world.advance(forMs)
    clock.jumpWallClock(-setBackMs)
    clock.continue(true)
  }

  /** Returns a lease that is valid for 2.5 seconds and is not renewed by the event loop. */
  async function grantedLease(): Promise<NodeLease> {
    const store = new SimCoordinationService(world).connect()
    const leaseStandby: LeaseStandby = { cover() {}, poll() {}, onRenewed: to => (reportRenewal = to) }
    const lease = new NodeLease(
      { store, clock, logger: silentLogger, leaseStandby },
      { leaseTtlMs: 3000, renewIntervalMs: 60_000, leaseMarginMs: 500, standbyMs: 7000 },
      { onExtended() {}, onExpired() {} },
    )
    await Promise.all([lease.grant(), world.advance(100)])
    assert.equal(lease.isHeld(), true)
    return lease
  }

  /** Returns a requester that has sent request 1, for a peer lease that is valid for 2.5 seconds. */
  function seekingRequester(): PeerLeaseRequester {
    const requester = new PeerLeaseRequester({
      clock,
      peerLeaseMs: 3000,
      marginMs: 500,
      send() {},
      onExtended() {},
    })
    requester.setWitnesses([WITNESS])
    requester.seek()
    return requester
  }

  for (const setBackMs of [9000, 26_000])
    it(`does not extend a lease (suspended for 10000 ms, set back by ${setBackMs} ms)`, async () => {
      const lease = await grantedLease()
      await suspend(10_000, setBackMs)
      assert.equal(lease.isHeld(), false)
    })

  it('does not revive a lease that the suspend has ended', async () => {
    const lease = await grantedLease()
    await suspend(10_000, 0)
    assert.equal(lease.isHeld(), false)
    clock.jumpWallClock(-10_000)
    assert.equal(lease.isHeld(), false)
  })

  it('does not validate a renewal that the standby thread sent before the suspend', async () => {
    const lease = await grantedLease()
    const renewal = { leaseId: lease.leaseId!, sentMs: clock.now(), sentWallMs: clock.wallNow() }
    await suspend(10_000, 26_000)
    reportRenewal(renewal)
    assert.equal(lease.isHeld(), false)
  })

  it('does not validate a peer lease that was requested before the suspend', async () => {
    const requester = seekingRequester()
    await suspend(10_000, 26_000)
    requester.onAnswer(WITNESS, 1, 3000)
    assert.equal(requester.isHeld(), false)
  })

  it('shortens a lease only by the length of the suspend', async () => {
    const lease = await grantedLease()
    await suspend(1000, 26_000)
    assert.equal(lease.isHeld(), true)
    await world.advance(1300)
    assert.equal(lease.isHeld(), true)
    await world.advance(200)
    assert.equal(lease.isHeld(), false)
  })

  it('does not shorten a peer lease that was requested after the suspend', async () => {
    await suspend(10_000, 26_000)
    const requester = seekingRequester()
    requester.onAnswer(WITNESS, 1, 3000)
    clock.jumpWallClock(-5000)
    await world.advance(2400)
    assert.equal(requester.isHeld(), true)
  })

  it('does not hide the suspend from the first reading of the timeline', async () => {
    const timeline = new Timeline(clock)
    const beforeMs = timeline.now()
    await suspend(10_000, 26_000)
    assert.equal(timeline.now() - beforeMs, 10_000)
  })
})
