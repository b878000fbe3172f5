import assert from 'node:assert/strict'
import { AbsentIncarnations } from '../../coordination/peer-leases/absent-incarnations.ts'
import type { PeerLeaseGrantor } from '../../coordination/peer-leases/peer-lease-grantor.ts'
import { Claimant, keys, Rig } from './support/claims-rig.ts'

describe('AbsentIncarnations', () => {
  let rig: Rig
  let absent: AbsentIncarnations
  let isSuperseded: boolean
  const mayTake = (): boolean => absent.mayTakeFrom({ nodeId: 'a', incarnation: 100 })

  beforeEach(() => {
    rig = new Rig()
    isSuperseded = false
    const { clock } = rig
    const { store } = new Claimant(rig, 'b')
    absent = new AbsentIncarnations({
      clock,
      store,
      keys,
      peerLeaseMs: 1000,
      grantor: { isGranted: () => false } as unknown as PeerLeaseGrantor,
      self: () => ({ nodeId: 'b', incarnation: 101 }),
      isProvenDead: () => false,
      isSuperseded: () => isSuperseded,
      send: () => assert.fail('the incarnation has no witnesses'),
    })
  })

  it('trusts an old read only if the incarnation had a successor, and not after the store was replaced', async () => {
    for (isSuperseded of [false, true]) {
      mayTake()
      await rig.advance(2000)
      assert.equal(mayTake(), isSuperseded)
      await rig.advance(1000)
    }
    absent.reset()
    assert.equal(mayTake(), false)
  })

  it('allows takeovers from an unregistered incarnation without interruption, until it registers again', async () => {
    assert.equal(mayTake(), false)
    for (let i = 0; i < 20; i++) {
      await rig.advance(100)
      assert.equal(mayTake(), true)
    }
    await rig.enter(new Claimant(rig, 'a'), 'a', 100)
    await rig.advance(500)
    mayTake()
    await rig.advance(10)
    assert.equal(mayTake(), false)
  })
})
