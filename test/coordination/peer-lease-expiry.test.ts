import assert from 'node:assert/strict'
import { PeerLeaseGrantor } from '../../coordination/peer-leases/peer-lease-grantor.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'

describe('A granted peer lease', () => {
  it('is reported as lapsed once, even if its timer fires early', async () => {
    const clock = new VirtualClock()
    const schedule = clock.schedule.bind(clock)
    clock.schedule = (delayMs, task) => schedule(delayMs - 0.5, task)
    const holder = { nodeId: 'a', incarnation: 1 }
    const grantedAtLapse: boolean[] = []
    const grantor = new PeerLeaseGrantor(clock, 1000, () => grantedAtLapse.push(grantor.isGranted(holder)))

    grantor.grant(holder, 1000)
    await clock.advance(500)
    grantor.grant(holder, 1000)
    await clock.advance(1010)

    assert.deepEqual(grantedAtLapse, [false])
  })
})
