import assert from 'node:assert/strict'
import { ForwardPeer } from '../../routing/forward/forward-peer.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'

describe('ForwardPeer', () => {
  it('detects a lagging peer even when the time left until its deadline is below the resolution of the clock', async () => {
    const clock = new VirtualClock(undefined, 100)
    await clock.advance(1e9)
    const dueMs = clock.now() + 1000
    const queue = {
      get msUntilLagging() {
        return clock.now() > dueMs ? 0 : Math.max(1e-8, dueMs - clock.now())
      },
    }
    const ignore = (): void => undefined
    const peer = new ForwardPeer('b', 1, queue as never, ignore, ignore)
    let isLate = false
    peer.watchLag(clock, () => {
      isLate = true
    })
    await clock.advance(2000)
    assert(isLate)
  })
})
