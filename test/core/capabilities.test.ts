import assert from 'node:assert/strict'
import { ownFeatures, PeerCapabilities, supports } from '../../core/capabilities.ts'

/** The `features` in the hello of release 0.5.0. */
const RELEASED = 0x273ff

describe('capabilities', () => {
  it('are announced with the bits that release 0.5.0 checks, and no others', () => {
    assert.equal(ownFeatures & 0xffff, RELEASED & 0xffff)
  })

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
    const members = [{}, { protocolLevel: 2 }, { protocolLevel: 3 }]
    assert.deepEqual(
      members.map(member => supports(member, 'releaseCheck')),
      [false, false, true],
    )
  })
})
