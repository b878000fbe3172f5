import assert from 'node:assert/strict'
import { ownFeatures, PeerCapabilities, supports } from '../../core/capabilities.ts'

/** The `features` in the hello of release 0.6.0. */
const RELEASED = 0x373ff

describe('capabilities', () => {
  it('of a peer follow from its latest hello, and are not used while its link is down', () => {
    const peers = new PeerCapabilities()
    const isSupported = () => peers.supports('a', 'releaseCheck')
    peers.onPeerUp({ nodeId: 'a' }, RELEASED)
    assert.equal(isSupported(), false)
    peers.onPeerUp({ nodeId: 'a' }, ownFeatures)
    assert.equal(isSupported(), true)
    peers.onPeerDown({ nodeId: 'a' })
    assert.equal(isSupported(), false)
  })

  it('of a member follow from the protocol level in its record', () => {
    const members = [{}, { protocolLevel: 3 }, { protocolLevel: 4 }]
    assert.deepEqual(
      members.map(member => supports(member, 'releaseCheck')),
      [false, false, true],
    )
  })
})
