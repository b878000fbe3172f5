import assert from 'node:assert/strict'
import { ownFeatures, PeerCapabilities, supports } from '../../core/capabilities.ts'

/** The `features` in the hello of release 0.5.0. */
const RELEASED = 0x273ff

describe('capabilities', () => {
  it('are announced with the bits that release 0.5.0 checks, and no others', () => {
    assert.equal(ownFeatures & 0xffff, RELEASED & 0xffff)
  })

  it('of a peer are unknown until its link is up, and are remembered but not used while it is down', () => {
    const peers = new PeerCapabilities()
    const view = () => [
      peers.lastKnown('a', 'releaseCheck'),
      peers.supports('a', 'releaseCheck'),
      peers.outdated('releaseCheck'),
    ]
    assert.deepEqual(view(), ['unknown', false, []])
    peers.onPeerUp({ nodeId: 'a' }, RELEASED)
    assert.deepEqual(view(), ['no', false, ['a']])
    peers.onPeerDown({ nodeId: 'a' })
    assert.deepEqual(view(), ['no', false, []])
    peers.onPeerUp({ nodeId: 'a' }, ownFeatures)
    assert.deepEqual(view(), ['yes', true, []])
  })

  it('of a member follow from the protocol level in its record', () => {
    const members = [{}, { protocolLevel: 2 }, { protocolLevel: 3 }]
    assert.deepEqual(
      members.map(member => supports(member, 'releaseCheck')),
      [false, false, true],
    )
  })
})
